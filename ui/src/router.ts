/* Client-side routing. The URL holds the navigation state: pages read it and change it by
 * navigating. For compatibility with existing links, Alertmanager pages are addressed by
 * fragment and Prometheus pages by a single path segment. */
import { useEffect, useState } from "preact/hooks";
import { fromLabels, quoteRegex, showFilter } from "./matchers";
import type { Labels } from "./types";

export interface Place {
  page: string;
  arg: string; // the ID in silences/<id>
  query: string; // without "?"
  params: URLSearchParams;
}

const PATHS: Record<string, string> = {
  query: "query",
  graph: "query",
  alerts: "rules",
  rules: "rules",
  targets: "targets",
  "service-discovery": "discovery",
  config: "config",
  flags: "flags",
  status: "status",
  "tsdb-status": "tsdb",
  "alertmanager-discovery": "alertmanagers",
};

export function placeOf(path: string, search: string, hash: string): Place {
  const at = hash.lastIndexOf("#/");
  const nested = hash.lastIndexOf("/#/");
  const fragment = at >= 0 ? hash.slice((nested > 0 ? nested + 1 : at) + 2) : null;
  const [where, query] =
    fragment === null
      ? [path.slice(path.lastIndexOf("/") + 1), search.replace(/^\?/, "")]
      : [fragment.split("?")[0], fragment.slice(fragment.split("?")[0].length + 1)];
  const params = new URLSearchParams(query.replace(/&amp;/g, "&"));
  if (fragment === null) {
    const karma = params.getAll("q");
    if (!where && karma.length) return karmaPlace(karma);
    return { page: PATHS[where] ?? "", arg: "", query, params };
  }
  const [first, second, third] = where.replace(/\/$/, "").split("/");
  const page =
    first === "silences" && second
      ? second === "new"
        ? "silence-new"
        : third === "edit"
          ? "silence-edit"
          : "silence"
      : first === "settings"
        ? "status"
        : first || "alerts";
  return { page, arg: second ?? "", query, params };
}

/* Converts a karma link, such as /?q=alertname=X&q=@receiver=Y. */
function karmaPlace(parts: string[]): Place {
  const filter = parts
    .filter((p) => !p.startsWith("@"))
    .map((p) =>
      p.replace(
        /^([^=!~]+)(=~|!~|!=|=)(.*)$/,
        (_, n: string, o: string, v: string) => n + o + JSON.stringify(v),
      ),
    );
  const receiver = parts.find((p) => p.startsWith("@receiver="))?.slice(10);
  const params = new URLSearchParams();
  if (filter.length) params.set("filter", `{${filter.join(", ")}}`);
  if (receiver) params.set("receiver", quoteRegex(receiver));
  if (parts.includes("@state=suppressed"))
    for (const s of ["active", "silenced", "inhibited", "muted"])
      params.set(s, String(s !== "active"));
  return { page: "alerts", arg: "", query: params.toString().replace(/\+/g, "%20"), params };
}

const here = () => placeOf(location.pathname, location.search, location.hash);

/* Navigates to `href`, which is a relative URL ("query?g0.expr=up") or a fragment ("#/alerts"). */
export function go(href: string, replace = false): void {
  const url = new URL(href, location.href);
  if (href.startsWith("#")) url.search = "";
  history[replace ? "replaceState" : "pushState"](null, "", url);
  dispatchEvent(new Event("place"));
}

export function usePlace(): Place {
  const [place, set] = useState(here);
  useEffect(() => {
    const changed = () => set(here());
    const clicked = (e: MouseEvent) => {
      const a = (e.target as Element).closest?.("a[href]") as HTMLAnchorElement | null;
      const href = a?.getAttribute("href") ?? "";
      const ours =
        a && !a.target && !a.hasAttribute("download") && !/^[a-z]+:|^\/|^api\/|^metrics/.test(href);
      if (
        !ours ||
        e.defaultPrevented ||
        e.button ||
        e.metaKey ||
        e.ctrlKey ||
        e.shiftKey ||
        e.altKey
      )
        return;
      e.preventDefault();
      go(href);
      scrollTo(0, 0);
    };
    for (const name of ["popstate", "hashchange", "place"]) addEventListener(name, changed);
    document.addEventListener("click", clicked);
    return () => {
      for (const name of ["popstate", "hashchange", "place"]) removeEventListener(name, changed);
      document.removeEventListener("click", clicked);
    };
  }, []);
  return place;
}

/* Returns the URL of the current page with changed parameters. An empty value removes a
 * parameter. */
export function withParams(place: Place, change: Record<string, string | string[] | null>): string {
  const params = new URLSearchParams(place.params);
  for (const [name, value] of Object.entries(change)) {
    params.delete(name);
    for (const v of Array.isArray(value) ? value : [value]) if (v) params.append(name, v);
  }
  const query = params.toString().replace(/\+/g, "%20");
  const base = location.hash.includes("#/")
    ? "#/" + location.hash.slice(location.hash.lastIndexOf("#/") + 2).split("?")[0]
    : location.pathname.slice(location.pathname.lastIndexOf("/") + 1) || "#/alerts";
  return base + (query ? "?" + query : "");
}

export const alertsLink = (filter: string, more = "") =>
  `#/alerts?filter=${encodeURIComponent(filter)}${more}`;
export const queryLink = (expr: string, more = "") =>
  `query?g0.expr=${encodeURIComponent(expr)}&g0.tab=graph${more}`;
export const labelsLink = (page: string, labels: Labels) =>
  `#/${page}?filter=${encodeURIComponent(showFilter(fromLabels(labels)))}`;
export const ALL_STATES = "&silenced=true&inhibited=true&muted=true";
