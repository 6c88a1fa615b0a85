/* The routing tree: how many alerts each route has now, and the way that typed labels would take. */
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
  own: number;
  all: number;
  taken: boolean;
}
interface Branch extends Route {
  index: number;
  below: Branch[];
  onTheWay: boolean;
}

/* Routes come in preorder. */
function treeOf(routes: Route[]): Branch {
  const all = routes.map((r, index): Branch => ({ ...r, index, below: [], onTheWay: r.taken }));
  for (const b of all.slice(1)) all[b.parent!].below.push(b);
  for (const b of all.slice(1).reverse()) all[b.parent!].onTheWay ||= b.onTheWay;
  return all[0];
}

export function RoutesPage({ place }: { place: Place }) {
  const filter = filterOf(place.query);
  const live = useOwn<{ routes: Route[] }>("routes?" + filterParams(filter.matchers));
  const takers = live.data?.routes.filter((r) => r.taken).map((r) => r.receiver) ?? [];
  return (
    <>
      <h1>Routes</h1>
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
          "Type labels to see where they go."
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
  const open = chosen ?? (b.parent === undefined || b.onTheWay || b.all > b.own);
  const filters = `${above}&filter=${encodeURIComponent(b.matchers)}`;
  const name = <code>{b.matchers.slice(1, -1) || "everything"}</code>;
  return (
    <div>
      <div class={b.taken ? "head taken" : "head"}>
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
          <a href={"config?route=" + b.index} title="In the configuration">
            <b>{b.receiver}</b>
          </a>
        </span>
        {b.own ? (
          <a
            href={`#/alerts?receiver=${encodeURIComponent(quoteRegex(b.receiver))}${filters}${ALL_STATES}`}
          >
            {alertsCount(b.own)}
          </a>
        ) : (
          <span class="dim">no alerts</span>
        )}
        {b.all > b.own && <span class="dim">{b.all - b.own} below</span>}
        {b.continue && <span class="dim">and goes on</span>}
        {b.taken && <b class="held">✓ taken</b>}
      </div>
      {open && b.below.length > 0 && (
        <div class="inside">
          <Paged items={b.below}>{(c) => <RouteRow b={c} above={filters} />}</Paged>
        </div>
      )}
    </div>
  );
}
