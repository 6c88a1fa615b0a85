/* The Routes page. It shows the routing tree with each route's current alert count, and
 * highlights the routes that match the entered labels. */
import { useState } from "preact/hooks";
import { useOwn } from "../api";
import { filterOf, filterParams, quoteRegex, showFilter } from "../matchers";
import { Loaded, Paged, alertsCount } from "../parts";
import { ALL_STATES, type Place, go, withParams } from "../router";
import { FilterBox } from "./alerts";

interface Route {
  parent?: number;
  matchers: string;
  receiver: string;
  continue: boolean;
  alerts: number;
  subtreeAlerts: number;
  matched: boolean;
}
interface Branch extends Route {
  index: number;
  below: Branch[];
  onTheWay: boolean;
}

/* Builds the tree from the API's list of routes, which is in preorder. */
function treeOf(routes: Route[]): Branch {
  const all = routes.map((r, index): Branch => ({ ...r, index, below: [], onTheWay: r.matched }));
  for (const b of all.slice(1)) all[b.parent!].below.push(b);
  for (const b of all.slice(1).reverse()) all[b.parent!].onTheWay ||= b.onTheWay;
  return all[0];
}

export function RoutesPage({ place }: { place: Place }) {
  const filter = filterOf(place.query);
  const live = useOwn<{ routes: Route[] }>("routes?" + filterParams(filter.matchers));
  const takers = live.data?.routes.filter((r) => r.matched).map((r) => r.receiver) ?? [];
  return (
    <>
      <h1>Routes</h1>
      <p>
        <a href="#/receivers">Test a receiver</a>
      </p>
      <FilterBox
        matchers={filter.matchers}
        rest={filter.rest}
        set={(ms) => go(withParams(place, { filter: showFilter(ms) }))}
      />
      <p aria-live="polite">
        {takers.length ? (
          <>
            These labels go to <b>{takers.join(", ")}</b>.{" "}
            <a href={"#/why?" + place.query}>Would they be muted?</a>
          </>
        ) : (
          "Enter labels to test routing."
        )}
      </p>
      <Loaded live={live}>
        {(d) => (
          <div class="routes">
            <RouteRow b={treeOf(d.routes)} above="" />
          </div>
        )}
      </Loaded>
    </>
  );
}

function RouteRow({ b, above }: { b: Branch; above: string }) {
  const [chosen, choose] = useState<boolean | null>(null);
  const open = chosen ?? (b.parent === undefined || b.onTheWay || b.subtreeAlerts > b.alerts);
  const filters = `${above}&filter=${encodeURIComponent(b.matchers)}`;
  const name = <code>{b.matchers.slice(1, -1) || "all alerts"}</code>;
  return (
    <div>
      <div class={b.matched ? "head taken" : "head"}>
        {b.below.length ? (
          <button class="name" aria-expanded={open} onClick={() => choose(!open)}>
            <span aria-hidden="true">{open ? "▾" : "▸"}</span>
            {name}
          </button>
        ) : (
          name
        )}
        <span>
          →{" "}
          <a href={"config?route=" + b.index} title="Show configuration">
            <b>{b.receiver}</b>
          </a>
        </span>
        {b.alerts ? (
          <a
            href={`#/alerts?receiver=${encodeURIComponent(quoteRegex(b.receiver))}${filters}${ALL_STATES}`}
          >
            {alertsCount(b.alerts)}
          </a>
        ) : (
          <span class="dim">no alerts</span>
        )}
        {b.subtreeAlerts > b.alerts && (
          <span class="dim">{b.subtreeAlerts - b.alerts} in child routes</span>
        )}
        {b.continue && <span class="dim">continue</span>}
        {b.matched && <b class="held">✓ matched</b>}
      </div>
      {open && b.below.length > 0 && (
        <div class="inside">
          <Paged items={b.below} as="div">
            {(c) => <RouteRow b={c} above={filters} />}
          </Paged>
        </div>
      )}
    </div>
  );
}
