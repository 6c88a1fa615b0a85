/* The Routes page. It shows the routing tree with each route's current alert count, and
 * highlights the routes that match the entered labels. */
import { useState } from "preact/hooks";
import { useTocsinApi } from "../api";
import { filterOf, filterParams, quoteRegex, formatFilter } from "../matchers";
import { Loaded, Paged, alertsCount } from "../parts";
import { ALL_STATES, type Place, navigate, withParams } from "../router";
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
  children: Branch[];
  leadsToMatch: boolean;
}

/* Builds the tree from the API's list of routes, which is in preorder. */
function treeOf(routes: Route[]): Branch {
  const all = routes.map((route, index): Branch => ({
    ...route,
    index,
    children: [],
    leadsToMatch: route.matched,
  }));
  for (const branch of all.slice(1)) all[branch.parent!].children.push(branch);
  for (const branch of all.slice(1).reverse())
    all[branch.parent!].leadsToMatch ||= branch.leadsToMatch;
  return all[0];
}

export function RoutesPage({ place }: { place: Place }) {
  const filter = filterOf(place.query);
  const live = useTocsinApi<{ routes: Route[] }>("routes?" + filterParams(filter.matchers));
  const matchedReceivers =
    live.data?.routes.filter((route) => route.matched).map((route) => route.receiver) ?? [];
  return (
    <>
      <h1>Routes</h1>
      <p>
        <a href="#/receivers">Test a receiver</a>
      </p>
      <FilterBox
        matchers={filter.matchers}
        rest={filter.rest}
        setMatchers={(matchers) => navigate(withParams(place, { filter: formatFilter(matchers) }))}
      />
      <p aria-live="polite">
        {matchedReceivers.length ? (
          <>
            These labels go to <b>{matchedReceivers.join(", ")}</b>.{" "}
            <a href={"#/why?" + place.query}>Would they be muted?</a>
          </>
        ) : (
          "Enter labels to test routing."
        )}
      </p>
      <Loaded live={live}>
        {(data) => (
          <div class="routes">
            <RouteRow branch={treeOf(data.routes)} parentFilters="" />
          </div>
        )}
      </Loaded>
    </>
  );
}

function RouteRow({ branch, parentFilters }: { branch: Branch; parentFilters: string }) {
  const [chosen, setChosen] = useState<boolean | null>(null);
  const open =
    chosen ??
    (branch.parent === undefined || branch.leadsToMatch || branch.subtreeAlerts > branch.alerts);
  const filters = `${parentFilters}&filter=${encodeURIComponent(branch.matchers)}`;
  const name = <code>{branch.matchers.slice(1, -1) || "all alerts"}</code>;
  return (
    <div>
      <div class={branch.matched ? "head taken" : "head"}>
        {branch.children.length ? (
          <button class="name" aria-expanded={open} onClick={() => setChosen(!open)}>
            <span aria-hidden="true">{open ? "▾" : "▸"}</span>
            {name}
          </button>
        ) : (
          name
        )}
        <span>
          →{" "}
          <a href={"config?route=" + branch.index} title="Show configuration">
            <b>{branch.receiver}</b>
          </a>
        </span>
        {branch.alerts ? (
          <a
            href={`#/alerts?receiver=${encodeURIComponent(quoteRegex(branch.receiver))}${filters}${ALL_STATES}`}
          >
            {alertsCount(branch.alerts)}
          </a>
        ) : (
          <span class="dim">no alerts</span>
        )}
        {branch.subtreeAlerts > branch.alerts && (
          <span class="dim">{branch.subtreeAlerts - branch.alerts} in child routes</span>
        )}
        {branch.continue && <span class="dim">continue</span>}
        {branch.matched && <b class="held">✓ matched</b>}
      </div>
      {open && branch.children.length > 0 && (
        <div class="inside">
          <Paged items={branch.children} as="div">
            {(child) => <RouteRow branch={child} parentFilters={filters} />}
          </Paged>
        </div>
      )}
    </div>
  );
}
