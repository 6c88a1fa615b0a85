/* Components and hooks that several pages share. */
import type { ComponentChildren, ComponentType } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Live, SESSION_EXPIRED, retryFailures, useLive, useTocsinApi } from "./api";
import { type Place, logIn, navigate, withParams } from "./router";
import type { Labels, Mutes } from "./types";
import { formatFullTime, formatTime, formatIso, formatRelative } from "./time";
import { withDestinationNames } from "./words";

export const LogInButton = () => (
  <button type="button" class="primary" onClick={logIn}>
    Log in
  </button>
);

/* Repeats all requests that have failed, since they often share their cause. */
export const RetryButton = ({ error }: { error: Error }) =>
  error.message === SESSION_EXPIRED ? (
    <LogInButton />
  ) : (
    <button type="button" onClick={retryFailures}>
      Retry
    </button>
  );

/* Renders the result of useLive(): a loading indicator, the data, or an error above any stale
 * data. */
export function Loaded<T>({
  live,
  children,
}: {
  live: Live<T>;
  children: (data: T) => ComponentChildren;
}) {
  const { data, error, at } = live;
  return (
    <>
      {error && (
        <p class="trouble" role="alert">
          {data === undefined ? error.message : `As of ${formatTime(at, true)}: ${error.message}`}{" "}
          <RetryButton error={error} />
        </p>
      )}
      {data === undefined ? (
        !error && <Loading />
      ) : (
        <div class={error ? "stale" : undefined}>{children(data)}</div>
      )}
    </>
  );
}

/* A placeholder for content that is being loaded. It appears after a short delay. */
export const Loading = () => (
  <div class="bars" role="status" aria-busy="true" aria-label="Loading">
    <i />
    <i />
    <i />
  </div>
);

/* Takes the place of content that does not exist. The children say what to do next. */
export const Empty = ({ title, children }: { title?: string; children: ComponentChildren }) => (
  <p class="empty">
    {title && <b>{title}</b>}
    {children}
  </p>
);

/* Downloads a page, or a part of one, and renders it. The state wraps the component in an object,
 * because a state setter would call a function. A `quiet` part has no loading indicator. */
export function LazyPage<P extends object>({
  load,
  quiet,
  ...rest
}: { load: () => Promise<{ default: ComponentType<P> }>; quiet?: boolean } & P) {
  const [Page, setPage] = useState<{ Component: ComponentType<P> } | null>(null);
  useEffect(
    () =>
      void load().then(
        (module) => setPage({ Component: module.default }),
        () =>
          setPage({
            Component: () => <Empty>This page could not be loaded. Reload to try again.</Empty>,
          }),
      ),
    [],
  );
  if (Page) return <Page.Component {...(rest as unknown as P)} />;
  return quiet ? null : <Loading />;
}

/* A search field whose text is stored in a URL parameter. */
export const Search = ({
  place,
  hint,
  name = "search",
}: {
  place: Place;
  hint: string;
  name?: string;
}) => (
  <input
    type="search"
    aria-label="Search"
    placeholder={hint}
    value={place.params.get(name) ?? ""}
    onInput={(e) => navigate(withParams(place, { [name]: e.currentTarget.value }), true)}
  />
);

/* A phone has no tooltips, so a tap shows the date and the zone, unless it operates a control. */
export function Time({
  at,
  ago,
  seconds,
  full,
}: {
  at: string | number;
  ago?: boolean;
  seconds?: boolean;
  full?: boolean;
}) {
  const [isTapped, setIsTapped] = useState(false);
  const brief = ago ? formatRelative(at) : formatTime(at, seconds);
  return (
    <time
      dateTime={formatIso(at)}
      title={`${new Date(at).toString()}\n${formatIso(at)}`}
      onClick={(e) => e.currentTarget.closest("a, button, summary") || setIsTapped(!isTapped)}
    >
      {full || isTapped ? formatFullTime(at, seconds) : brief}
    </time>
  );
}

/* An external link. Only http and https URLs are linked, because labels and annotations are
 * untrusted. */
export function ExternalLink({ href, children }: { href: string; children: ComponentChildren }) {
  return /^https?:\/\//i.test(href) ? (
    <a href={href} rel="noopener noreferrer" target="_blank">
      {children}
      <span aria-hidden="true">↗</span>
    </a>
  ) : (
    <>{children}</>
  );
}

/* A URL may contain pairs of parentheses or brackets, and does not end with a punctuation mark. */
const URL_IN_TEXT =
  /(https?:\/\/(?:[^\s<>"'()[\]]|\([^\s<>"()]*\)|\[[^\s<>"[\]]*\])+(?<![.,;:!?…]))/;

/* Renders plain text and links the URLs in it. */
export function LinkedText({ text }: { text: string }) {
  const parts = text.split(URL_IN_TEXT);
  return (
    <>{parts.map((part, i) => (i % 2 ? <ExternalLink href={part}>{part}</ExternalLink> : part))}</>
  );
}

/* Renders text from the server, formatting its timestamps and linking its silence IDs. Only the
 * preceding text tells those from other UUIDs, such as the uid of a pod. */
export function ServerText({ text }: { text: string }) {
  const parts = withDestinationNames(text).split(
    /(\d{4}-\d\d-\d\dT[\d:.]+Z|(?<=silence |\()[\da-f]{8}-[\da-f]{4}-[\da-f-]{22}\b)/,
  );
  return (
    <>
      {parts.map((part, i) => {
        // split() puts the matches at the odd indexes.
        if (i % 2 === 0) return part;
        if (!part.includes("T")) return <a href={`#/silences/${part}`}>{part.slice(0, 8)}</a>;
        return Date.parse(part) ? <Time at={part} seconds /> : part;
      })}
    </>
  );
}

export function LabelList({
  labels,
  pick,
  skip,
}: {
  labels: Labels;
  pick?: (name: string, value: string, negated: boolean) => void;
  skip?: string[];
}) {
  const shown = Object.entries(labels).filter(([n]) => !skip?.includes(n));
  return (
    <span class="labels">
      {shown.map(([name, value]) =>
        pick ? (
          <button
            class="label"
            title="Click to filter by this label; Alt-click to exclude it"
            onClick={(e) => pick(name, value, e.altKey)}
          >
            {name}=<b>{value}</b>
          </button>
        ) : (
          <span class="label">
            {name}=<b>{value}</b>
          </span>
        ),
      )}
    </span>
  );
}

const LINKS: [RegExp, string][] = [
  [/runbook/i, "runbook"],
  [/dashboard/i, "dashboard"],
  [/graph|link|url/i, "link"],
];
/* Renders annotations whose values are URLs as links, labelled by their kind. */
export function AnnotationLinks({ annotations }: { annotations: Labels }) {
  const links = Object.entries(annotations).filter(isLink);
  return (
    <>
      {links.map(([name, value]) => (
        <ExternalLink href={value.trim()}>
          {LINKS.find(([pattern]) => pattern.test(name))?.[1] ?? name}
        </ExternalLink>
      ))}
    </>
  );
}

/* Returns whether an annotation is a URL. One that is named as a link may have spaces in its path. */
export const isLink = ([name, value]: [string, string]) =>
  (/url$|book$/i.test(name) ? /^https?:\/\/[^\s/]+(\/.*)?$/i : /^https?:\/\/\S+$/i).test(
    value.trim(),
  );

export const summaryOf = (annotations: Labels) =>
  annotations.summary ?? annotations.message ?? annotations.description ?? annotations.title ?? "";

/* Returns the summary and the description, as far as they exist and differ. */
export const textsOf = (annotations: Labels) =>
  [...new Set([summaryOf(annotations), annotations.description ?? annotations.message])].filter(
    Boolean,
  );

export const runbookOf = (annotations: Labels) =>
  Object.entries(annotations).find(
    ([name, value]) => /runbook|playbook/i.test(name) && isLink([name, value]),
  )?.[1];

/* Maps the value of a severity label to one of three styles. */
export function severityStyle(severity: string) {
  if (/crit|page|error|emerg|high/i.test(severity)) return "critical";
  return /warn|medium/i.test(severity) ? "warning" : "info";
}

const SEVERITY_SHAPES = { critical: "▲", warning: "◆", info: "●" };

/* Shows the severity as text, a shape and a color, so that it does not depend on color alone. */
export function Severity({ labels }: { labels: Labels }) {
  const severity = labels.severity ?? "";
  const kind = severityStyle(severity);
  return (
    <span class={`severity ${kind}`}>
      <span aria-hidden="true">{SEVERITY_SHAPES[kind]}</span>
      {severity && " " + severity}
    </span>
  );
}

/* `text` is a function, so that it returns what applies at the time of the click. */
export function Copy({ text, children }: { text: () => string; children: ComponentChildren }) {
  const [done, setDone] = useState(false);
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text());
    } catch {
      return void prompt("Copy this:", text()); // the clipboard API requires HTTPS
    }
    setDone(true);
    setTimeout(() => setDone(false), 2000);
  };
  return (
    <button type="button" onClick={() => void copy()}>
      {done ? "Copied" : children}
    </button>
  );
}

/* Renders a long list in increments of `size` items to keep the DOM small. */
export function Paged<T>({
  items,
  size = 100,
  as: Item = "li",
  children,
}: {
  items: T[];
  size?: number;
  as?: "li" | "div" | "tr" /* The element around the button, which must suit the list. */;
  children: (item: T, i: number) => ComponentChildren;
}) {
  const [shown, setShown] = useState(size);
  const more = (
    <button class="more" onClick={() => setShown(shown + size)}>
      {Math.min(size, items.length - shown)} more of {items.length}
    </button>
  );
  return (
    <>
      {items.slice(0, shown).map(children)}
      {items.length > shown && <Item>{Item === "tr" ? <td colSpan={9}>{more}</td> : more}</Item>}
    </>
  );
}

export const ErrorMessage = ({ text }: { text: string }) =>
  text ? (
    <span class="trouble" role="alert">
      {text} {text === SESSION_EXPIRED && <LogInButton />}
    </span>
  ) : null;
export const groupsCount = (n: number) => `${n} group${n === 1 ? "" : "s"}`;
export const alertsCount = (n: number) => `${n} alert${n === 1 ? "" : "s"}`;

/* Returns, for each group ID or fingerprint, the number of alerts that fired in each of the last
 * 24 hours. */
export const useHourlyActivity = (ids: string[]) =>
  useTocsinApi<Record<string, number[] | undefined>>(
    ids.length ? "activity?ids=" + ids.slice(0, 200).sort().join(",") : null,
    60_000,
  ).data ?? {};

/* Returns how many alerts each of these silences or inhibiting alerts mutes. If the IDs are too many
 * for a URL, it loads all counts. */
export const useMutes = (ids: string[]) =>
  useTocsinApi<Mutes>(ids.length ? "mutes?causes=" + (ids.length > 100 ? "" : ids.join(",")) : null)
    .data;

/* Draws one bar for each of the last 24 hours. A bar is 3 units wide and up to 14 units high. */
export function ActivityBars({ hours }: { hours: number[] | undefined }) {
  if (!hours) return <span class="day" />;
  const maxCount = Math.max(1, ...hours),
    description = `fired in ${hours.filter(Boolean).length} of the last 24 hours`;
  return (
    <svg class="day" viewBox="0 0 72 14" role="img" aria-label={description}>
      <title>{description}</title>
      <path
        d={hours
          .map((n, i) => `M${i * 3 + 1} 14v-${n ? 4 + Math.round((10 * n) / maxCount) : 1}`)
          .join("")}
      />
    </svg>
  );
}

/* Graphs an expression. `fired` is the time to mark, in Unix milliseconds, or Infinity for none.
 * If `alerts` is given, only the series of the alerts with these labels are drawn. */
export function Graph({
  expression,
  fired,
  alerts,
}: {
  expression: string;
  fired: number;
  alerts?: Labels[];
}) {
  const host = useRef<HTMLDivElement>(null);

  // There may be no samples shortly after startup, so an empty graph is requested again.
  const [attempts, setAttempts] = useState(0);
  const key = JSON.stringify([expression, fired, alerts]);
  const { data: draw, error } = useLive(
    async (signal) => (await import("./alert_graph")).loadGraph(expression, fired, signal, alerts),
    key,
    0,
    String(attempts),
  );
  useEffect(() => {
    if (draw !== null) return;
    const timer = setTimeout(() => setAttempts(attempts + 1), 3000 * 3 ** Math.min(attempts, 6));
    return () => clearTimeout(timer);
  }, [draw, attempts]);
  useEffect(() => draw?.(host.current!), [draw]);
  return (
    <>
      {error && (
        <p class="trouble" role="alert">
          The graph could not be loaded: {error.message} <RetryButton error={error} />
        </p>
      )}
      <div ref={host} class="chart small" />
    </>
  );
}
