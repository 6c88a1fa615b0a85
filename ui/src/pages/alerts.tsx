/* The alert list, to which notifications link. It has the filters and one of three views: a card for
 * each group (group.tsx), a grid, or an overview by label (overview.tsx). The server filters, sorts
 * and counts, and returns one page of groups. */
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { type Live, get, useLive, useTocsinApi } from "../api";
import { authorOf } from "../author";
import { HiddenLabels, HiddenLabelsMenu, useHiddenLabels } from "../hidden_labels";
import { Icon, type IconName } from "../icons";
import {
  equals,
  filterOf,
  filterParams,
  fromLabels,
  quoteRegex,
  isSameMatcher,
  formatFilter,
  formatMatcher,
  selectionOf,
} from "../matchers";
import {
  Empty,
  LabelList,
  LazyPage,
  Loaded,
  Time,
  alertsCount,
  groupsCount,
  useHourlyActivity,
} from "../parts";
import { type Place, navigate, withParams } from "../router";
import { useSteadyRows } from "../steady_rows";
import { DAY_MS, now } from "../time";
import type {
  HistoryEvent,
  Group,
  Groups,
  LabelCounts,
  Matcher,
  Session,
  SilenceTarget,
  States,
  Totals,
} from "../types";
import { destinationName } from "../words";
import { FilterBox } from "./filter_box";
import { GroupRow } from "./group";
import { OnDuty } from "./on_duty";

const STATES: [state: keyof States, label: string][] = [
  ["active", "firing"],
  ["acknowledged", "acknowledged"],
  ["silenced", "silenced"],
  ["inhibited", "inhibited"],
  ["muted", "muted"],
];
const isStateShown = (place: Place, state: keyof States) =>
  place.params.has(state)
    ? place.params.get(state) !== "false"
    : place.page === "group" || state === "active" || state === "acknowledged";

const DELIVERY_FILTERS: [parameter: "undelivered" | IconName, label: string][] = [
  ["undelivered", "not delivered"],
  ["escalated", "escalated"],
  ["fallback", "fell back"],
];

/* The titles of the values of the `sort` and `view` parameters. */
const ORDERS = {
  severity: "Severity",
  newest: "Newest",
  oldest: "Oldest",
  count: "Most alerts",
  name: "Name",
  notified: "Last notified",
};
const VIEWS = { list: "List", grid: "Grid", labels: "Labels" };
const GRID_PAGE = 120;

/* Loads a page. If other groups have displaced the expanded one, it is loaded too, so that it does
 * not disappear while the user reads it. */
async function loadPage(query: string, offset: number, openId: string | null, signal: AbortSignal) {
  const load = (rest: string) => get<Groups>(`api/v2/tocsin/groups?${query}&${rest}`, signal);
  const page = await load("offset=" + offset);
  if (!openId || page.groups.some((group) => group.id === openId))
    return { ...page, displaced: [] };
  const { groups, acks } = await load("group=" + openId);
  return { ...page, displaced: groups, acks: { ...page.acks, ...acks } };
}

/* Returns the matchers to suggest in the filter, ordered by their number of alerts. */
function hintsOf(groups: Group[]): string[] {
  const counts = new Map<string, number>();
  for (const group of groups)
    for (const m of fromLabels({ ...group.labels, ...group.common }).map(formatMatcher))
      counts.set(m, (counts.get(m) ?? 0) + group.count);
  return [...counts].sort((a, b) => b[1] - a[1]).map(([m]) => m);
}

/* Shows the firing count in the tab's title and icon, because a narrow tab shows only the icon.
 * Returns a function that restores the icon. */
function showInTab(firing: number): () => void {
  const icon = document.querySelector<HTMLLinkElement>("link[rel=icon]")!,
    defaultIcon = icon.href;
  document.title = (firing ? `(${firing}) ` : "") + "Alerts · tocsin";
  if (firing)
    icon.href =
      "data:image/svg+xml," +
      encodeURIComponent(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><rect width="32" height="32" rx="8" fill="#b3261e"/>
    <text x="16" y="23" fill="#fff" text-anchor="middle" font-family="sans-serif" font-size="${firing > 99 ? 16 : 22}">${firing > 99 ? "99+" : firing}</text></svg>`);
  return () => {
    icon.href = defaultIcon;
  };
}

export function AlertsPage({ place, session }: { place: Place; session: Session }) {
  const chips = filterOf(place.query);
  const typedText = place.params.get("search") ?? "";
  const { search, ...filter } = selectionOf(place.query);
  const receiver = place.params.get("receiver") ?? "";
  const hasCustomGrouping = place.params.has("customGrouping") || place.params.has("group");
  const by = hasCustomGrouping
    ? (place.params.get("group") ?? "").split(",").filter(Boolean)
    : null;
  const choice = (name: string, titles: object) =>
    Object.keys(titles).find((value) => value === place.params.get(name));
  const order = choice("sort", ORDERS) ?? (receiver ? "notified" : "severity");
  const view = choice("view", VIEWS) ?? "list";
  const groupId = place.id || place.params.get("id");
  // Pages differ in length, so the URL has the offsets of all pages that led to this one.
  const offsets = place.params.get("pages")?.match(/\d+/g)?.map(Number) ?? [];
  const [showsOptions, setShowsOptions] = useState(false);
  const [hiddenLabels, hideLabels] = useHiddenLabels();
  const [silenceTarget, setSilenceTarget] = useState<SilenceTarget | null>(null);
  // The group that the user expanded. The choice ends when the URL changes.
  const [chosen, setChosen] = useState<{ query: string; id: string }>();
  const open = chosen?.query === place.query ? chosen.id : null;

  const groupParams = filterParams(filter.matchers);
  if (receiver) groupParams.set("receiver", receiver);
  // A route narrows the choice of a receiver, and ends with it.
  const route = receiver && place.params.get("route");
  if (route) groupParams.set("route", route);
  if (search) groupParams.set("search", search);
  const inhibitedBy = place.params.get("inhibitedBy");
  if (inhibitedBy) groupParams.set("inhibitedBy", inhibitedBy);
  for (const [state] of STATES) groupParams.set(state, String(isStateShown(place, state)));
  if (by) groupParams.set("by", by.join(","));
  const deliveryFilters = DELIVERY_FILTERS.filter(([name]) => place.params.has(name));
  for (const [name] of deliveryFilters) groupParams.set(name, "true");
  const isNarrowed = !!(
    filter.matchers.length ||
    search ||
    deliveryFilters.length ||
    groupId ||
    inhibitedBy
  );

  let pageQuery = `${groupParams}&sort=${order}`;
  if (groupId) pageQuery += "&group=" + encodeURIComponent(groupId);
  if (view === "grid") pageQuery += "&brief=true&limit=" + GRID_PAGE;
  const page = useLive(
    view === "labels" ? null : (signal) => loadPage(pageQuery, offsets.at(-1) ?? 0, open, signal),
    `${view} ${pageQuery} ${offsets}`,
  );
  const labels = useTocsinApi<LabelCounts>(view === "labels" ? "labels?" + groupParams : null);
  const live: Live<Totals> = view === "labels" ? labels : page;
  const groups = page.data?.groups ?? [];
  const activity = useHourlyActivity(by || view !== "list" ? [] : groups.map((group) => group.id));
  const [rows, updateButton] = useSteadyRows(
    [...(page.data?.displaced ?? []), ...groups].map((group) => ({
      ...group,
      acks: page.data!.acks,
    })),
    place.query,
  );

  // Suggestions come from the last list without a search, so that typing does not remove them.
  const unsearched = useRef<Group[]>([]);
  if (page.data && !typedText) unsearched.current = page.data.groups;
  const hints = useMemo(() => hintsOf(unsearched.current), [unsearched.current]);
  const receiverName = live.data?.receivers.find((name) => quoteRegex(name) === receiver);
  /* The default template puts the unescaped receiver name into a regex parameter. Escape it, or
   * "Team (prod)" would match nothing. */
  const needsEscaping = !receiverName && live.data?.receivers.includes(receiver);
  useEffect(() => {
    if (needsEscaping) navigate(withParams(place, { receiver: quoteRegex(receiver) }), true);
  }, [needsEscaping]);

  /* Alertmanager's default link names only the receiver, and the group of its notification may have
   * resolved or been muted. The only group is expanded if the link cannot mean another one. */
  const recent = useTocsinApi<{ events: HistoryEvent[] }>(
    receiverName || (groupId && !by)
      ? "events?kind=notification&latest=true&limit=10&" +
          new URLSearchParams(receiverName ? { receiver: receiverName } : { group: groupId! })
      : null,
  ).data?.events;
  const listsAllGroups = !isNarrowed && !route && !by && groups.length === page.data?.groupsTotal;
  const unlisted = (recent ?? []).filter(
    (event) =>
      listsAllGroups &&
      Date.parse(event.at) > now() - DAY_MS &&
      !groups.some((group) => JSON.stringify(group.labels) === JSON.stringify(event.labels)),
  );
  const isAmbiguous = receiver && !isNarrowed && (!recent || unlisted.length > 0);
  const expandedId = open ?? (page.data?.groupsTotal === 1 && !isAmbiguous ? groups[0]?.id : null);
  const total = live.data?.totals.active ?? 0;
  useEffect(() => showInTab(total), [total]);

  /* Another selection or order starts on its first page. */
  const change = (params: Record<string, string | null>, replace = false) =>
    navigate(withParams(place, { ...params, pages: null, id: null }), replace);
  const setFilter = (matchers: Matcher[], kept = typedText) =>
    change({ search: kept, filter: matchers.length ? formatFilter(matchers) : null });
  const pick = (name: string, value: string, negated: boolean) => {
    const matcher = { ...equals(name, value), isEqual: !negated };
    if (!chips.matchers.some((other) => isSameMatcher(other, matcher)))
      setFilter([...chips.matchers, matcher]);
  };
  const pager = page.data && <Pager page={page.data} offsets={offsets} place={place} />;
  const deliveryButton = ([name, word]: (typeof DELIVERY_FILTERS)[number]) => {
    const count = live.data?.deliveryTotals[name] ?? 0,
      isOn = place.params.has(name);
    return (
      (count > 0 || isOn) && (
        <button
          class={name === "undelivered" ? "trouble" : ""}
          aria-pressed={isOn}
          onClick={() => change({ [name]: isOn ? null : "true" })}
        >
          {name === "undelivered" ? <span aria-hidden="true">✖</span> : <Icon name={name} />}{" "}
          {groupsCount(count)} {word}
        </button>
      )
    );
  };
  const isInRow = ([name]: (typeof DELIVERY_FILTERS)[number]) =>
    name === "undelivered" || place.params.has(name);
  const hasSeveralGroups = !!labels.data?.count || (page.data?.groupsTotal ?? 0) > 1;
  return (
    <HiddenLabels.Provider value={hiddenLabels}>
      <div class="search-bar">
        <FilterBox
          filter={chips}
          setMatchers={setFilter}
          hints={hints}
          search={typedText}
          find={(text) => change({ search: text }, true)}
        />
        <div class="states" role="group" aria-label="Shown states" aria-live="polite">
          {STATES.map(([state, word]) => (
            <button
              class={live.data?.totals[state] || state === "active" ? "" : "none"}
              aria-pressed={isStateShown(place, state)}
              onClick={() => change({ [state]: String(!isStateShown(place, state)) })}
            >
              <Icon name={state} /> {live.data?.totals[state] ?? "–"} {word}
            </button>
          ))}
          {DELIVERY_FILTERS.filter(isInRow).map(deliveryButton)}
        </div>
        <button aria-expanded={showsOptions} onClick={() => setShowsOptions(!showsOptions)}>
          Options
          {!!(receiver || by) && <span class="count">{Number(!!receiver) + Number(!!by)}</span>}
        </button>
        <div class={showsOptions ? "group" : "group folded"} role="group" aria-label="View">
          {Object.entries(VIEWS).map(([value, title]) => (
            <button aria-pressed={value === view} onClick={() => change({ view: value })}>
              {title}
            </button>
          ))}
        </div>
      </div>
      {showsOptions && (
        <div class="options">
          {DELIVERY_FILTERS.filter((entry) => !isInRow(entry)).map(deliveryButton)}
          <label class="option">
            Receiver{" "}
            <select
              value={receiver}
              onChange={(e) => change({ receiver: e.currentTarget.value, route: null })}
            >
              <option value="">All</option>
              {(live.data?.receivers ?? []).map((name) => (
                <option value={quoteRegex(name)}>{name}</option>
              ))}
              {receiver && !receiverName && <option value={receiver}>{receiver}</option>}
            </select>
          </label>
          <label class="option">
            Group by{" "}
            <input
              size={10}
              placeholder="route"
              value={by?.join(",") ?? ""}
              onChange={(e) =>
                change({
                  group: e.currentTarget.value || null,
                  customGrouping: e.currentTarget.value ? "true" : null,
                })
              }
            />
          </label>
          <label class="option">
            Sort{" "}
            <select value={order} onChange={(e) => change({ sort: e.currentTarget.value })}>
              {Object.entries(ORDERS).map(([value, title]) => (
                <option value={value}>{title}</option>
              ))}
            </select>
          </label>
          <HiddenLabelsMenu
            labels={
              labels.data?.labels.map((label) => label.name) ??
              groups.flatMap((group) => Object.keys({ ...group.common, ...group.varying }))
            }
            hidden={hiddenLabels}
            set={hideLabels}
          />
        </div>
      )}
      <OnDuty />
      {(isNarrowed || receiver) && hasSeveralGroups && !filter.rest && (
        <LazyPage
          quiet
          load={async () => ({ default: (await import("./alert_views")).BulkActions })}
          params={groupParams}
          typed={
            search || receiver || inhibitedBy || deliveryFilters.length
              ? undefined
              : filter.matchers
          }
          session={session}
          silence={setSilenceTarget}
          reload={live.reload}
        />
      )}
      {updateButton}
      {inhibitedBy && (
        <p class="pager">
          Only the alerts that one alert inhibits.
          <a href={withParams(place, { inhibitedBy: null, pages: null })}>Show the others</a>
        </p>
      )}
      {(receiver || groupId) && (
        <p class="pager">
          {groupId
            ? "Only one group is selected."
            : `Only alerts ${route ? "on one route to" : "for"} ${receiverName ?? receiver}.`}
          <a
            href={
              place.id
                ? "#/alerts"
                : withParams(place, {
                    [groupId ? "id" : "receiver"]: null,
                    route: null,
                    pages: null,
                  })
            }
          >
            Show the others
          </a>
        </p>
      )}
      {groups.length > 0 && recent && unlisted.includes(recent[0]) && (
        <Notifications
          title="The last notification was for a group that is not shown"
          events={[recent[0]]}
        />
      )}
      {live.data && <EndingSoon totals={live.data} />}
      <Loaded live={live}>
        {(data) => {
          if (labels.data?.count)
            return (
              <LazyPage
                load={async () => ({ default: (await import("./alert_views")).Overview })}
                counts={labels.data}
                place={place}
                pick={pick}
              />
            );
          if (page.data?.groupsTotal || rows.length)
            return (
              <>
                {pager}
                {view === "grid" ? (
                  <LazyPage
                    load={async () => ({ default: (await import("./alert_views")).Grid })}
                    groups={rows}
                    place={place}
                  />
                ) : (
                  <ul class="rows groups">
                    {rows.map((group) => (
                      <GroupRow
                        key={group.id}
                        group={group}
                        hours={activity[group.id]}
                        acks={group.acks}
                        isGone={group.isGone}
                        open={expandedId === group.id}
                        pick={pick}
                        query={groupParams}
                        toggle={() =>
                          setChosen({
                            query: place.query,
                            id: expandedId === group.id ? "" : group.id,
                          })
                        }
                        silence={setSilenceTarget}
                        session={session}
                        reload={live.reload}
                      />
                    ))}
                  </ul>
                )}
                {groups.length > 0 && pager}
                <Notifications
                  title="Recent notifications for other groups"
                  events={unlisted.filter((event) => event !== recent?.[0])}
                />
                <p class="dim updated">
                  Updated <Time at={live.at} seconds />
                </p>
              </>
            );
          return (
            <>
              <NoAlerts data={data} place={place} isFiltered={isNarrowed || !!receiver} />
              <Notifications title="Recent notifications" events={recent ?? []} />
              {receiverName && (
                <p class="dim">
                  {recent?.length === 0 && `The history has no notification to ${receiverName}. `}
                  <a href="#/history?outcome=notified">Show all notified incidents</a>
                </p>
              )}
            </>
          );
        }}
      </Loaded>
      {silenceTarget && (
        <LazyPage
          load={async () => ({ default: (await import("./silence")).SilenceDialog })}
          target={silenceTarget}
          session={session}
          close={() => setSilenceTarget(null)}
          done={live.reload}
        />
      )}
    </HiddenLabels.Provider>
  );
}

/* States which groups the page has, unless it has all, and links to the adjacent pages. */
function Pager({ page, offsets, place }: { page: Groups; offsets: number[]; place: Place }) {
  const start = offsets.at(-1) ?? 0,
    end = start + page.groups.length;
  const link = (title: string, pages: number[]) => (
    <a class="button" href={withParams(place, { pages: pages.join("-") })}>
      {title}
    </a>
  );
  if (page.groups.length === page.groupsTotal) return null;
  return (
    <p class="pager">
      {end > start
        ? `Groups ${start + 1}–${end} of ${page.groupsTotal}`
        : `The list now ends before this page, after ${groupsCount(page.groupsTotal)}.`}
      {offsets.length > 1 && link("First", [])}
      {start > 0 && link("Previous", offsets.slice(0, -1))}
      {end < page.groupsTotal && link("Next", [...offsets, end])}
    </p>
  );
}

/* Explains why the list is empty. */
function NoAlerts({
  data: { totals, lastReportAt },
  place,
  isFiltered,
}: {
  data: Totals;
  place: Place;
  isFiltered: boolean;
}) {
  const hidden = STATES.filter(([state]) => !isStateShown(place, state) && totals[state]);
  if (hidden.length)
    return (
      <Empty>
        Not shown: {hidden.map(([state, word]) => `${totals[state]} ${word}`).join(", ")}.{" "}
        <a href={withParams(place, Object.fromEntries(hidden.map(([state]) => [state, "true"])))}>
          Show them
        </a>
      </Empty>
    );
  return isFiltered ? (
    <Empty title="No firing alerts match">
      <a href="#/alerts">Show all</a>
    </Empty>
  ) : (
    <Empty title="No alerts are firing">
      <LazyPage
        quiet
        load={async () => ({ default: (await import("./alert_views")).LastReport })}
        at={lastReportAt}
      />
    </Empty>
  );
}

/* Warns about silences that expire soon and still mute alerts. */
const EndingSoon = ({ totals: { expiring = [], expiringTotal = 0 } }: { totals: Totals }) => (
  <>
    {expiring.map((silence) => (
      <p class="warn">
        <Icon name="silenced" />{" "}
        <a href={`#/silences/${silence.id}`}>A silence by {authorOf(silence)}</a> expires{" "}
        <Time at={silence.endsAt} ago /> and still mutes {alertsCount(silence.alerts)}.
      </p>
    ))}
    {expiringTotal > expiring.length && (
      <p class="warn">
        <Icon name="silenced" /> In total, <a href="#/silences">{expiringTotal} such silences</a>{" "}
        expire soon.
      </p>
    )}
  </>
);

/* Lists notifications, so that a link remains useful after its alerts have resolved. */
const Notifications = ({ title, events }: { title: string; events: HistoryEvent[] }) =>
  events.length ? (
    <section class="card">
      <h2>{title}</h2>
      {events.map((event) => (
        <p class="head">
          <span class={event.ok ? "dim" : "trouble"}>
            {event.ok ? "✓" : "✖"} {destinationName(event.receiver!)}, <Time at={event.at} />
            {!event.ok && `: ${event.error}`}
          </span>{" "}
          <LabelList labels={event.labels} />{" "}
          <a href={"notification?group=" + event.groupId}>Show what happened</a>
        </p>
      ))}
    </section>
  ) : null;
