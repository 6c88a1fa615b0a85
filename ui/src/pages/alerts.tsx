/* The alert list, to which notifications link. It has the filters and one row per group (group.tsx). */
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { get, useLive, useOwn } from "../api";
import { HiddenLabels, HiddenLabelsMenu, useHiddenLabels } from "../hidden_labels";
import {
  equals,
  filterOf,
  filterParams,
  fromLabels,
  parseFilter,
  quoteRegex,
  same,
  showFilter,
  showMatcher,
} from "../matchers";
import { Empty, LabelList, Loaded, Paged, Time, alertsCount, useDay, useSteady } from "../parts";
import { type Place, go, labelsLink, withParams } from "../router";
import { now } from "../time";
import type { Event, Group, Groups, Matcher, Mutes, Session, Silence, States } from "../types";
import {
  Attempt,
  GroupRow,
  belongsTo,
  fetchLastNotifications,
  highestSeverity,
  severityRank,
  titleOf,
  useLastNotifications,
} from "./group";
import { SilenceSheet } from "./silence";

const STATES: [keyof States, string, string][] = [
  ["active", "▲", "firing"],
  ["acknowledged", "◐", "acknowledged"],
  ["silenced", "◌", "silenced"],
  ["inhibited", "⊘", "inhibited"],
  ["muted", "◷", "muted"],
];
const on = (place: Place, state: keyof States) =>
  place.params.has(state)
    ? place.params.get(state) !== "false"
    : place.page === "group" || state === "active" || state === "acknowledged";

const SOON_MS = 15 * 60_000;

/* The orders of the list, by the value of the `sort` parameter. */
type Compare = (a: Group, b: Group) => number;
const rank = (g: Group) =>
  (g.states.active ? 0 : 100) + severityRank(highestSeverity(g.severities));
const newestFirst: Compare = (a, b) => b.since.localeCompare(a.since);
const ORDERS: Record<string, [string, Compare]> = {
  severity: ["Severity", (a, b) => rank(a) - rank(b)],
  newest: ["Newest", newestFirst],
  oldest: ["Oldest", (a, b) => newestFirst(b, a)],
  count: ["Most alerts", (a, b) => b.count - a.count],
  name: ["Name", (a, b) => sortName(a).localeCompare(sortName(b), "en", { numeric: true })],
};
const sortName = (g: Group) => [titleOf(g), ...Object.values(g.labels)].join(" ");

/* Returns the matchers to suggest in the filter, ordered by their number of alerts. */
function hintsOf(groups: Group[]): string[] {
  const counts = new Map<string, number>();
  for (const g of groups)
    for (const m of fromLabels({ ...g.labels, ...g.common }).map(showMatcher))
      counts.set(m, (counts.get(m) ?? 0) + g.count);
  return [...counts].sort((a, b) => b[1] - a[1]).map(([m]) => m);
}

/* Shows the firing count in the tab's title and icon, because a narrow tab shows only the icon.
 * Returns a function that restores the icon. */
function showInTab(firing: number): () => void {
  const icon = document.querySelector<HTMLLinkElement>("link[rel=icon]")!,
    bell = icon.href;
  document.title = (firing ? `(${firing}) ` : "") + "Alerts · tocsin";
  if (firing)
    icon.href =
      "data:image/svg+xml," +
      encodeURIComponent(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><rect width="32" height="32" rx="8" fill="#b3261e"/>
    <text x="16" y="23" fill="#fff" text-anchor="middle" font-family="sans-serif" font-size="${firing > 99 ? 16 : 22}">${firing > 99 ? "99+" : firing}</text></svg>`);
  return () => void (icon.href = bell);
}

export function AlertsPage({ place, session }: { place: Place; session: Session }) {
  const filter = useMemo(() => filterOf(place.query), [place.query]);
  const receiver = place.params.get("receiver") ?? "";
  const custom = place.params.has("customGrouping") || place.params.has("group");
  const by = custom ? (place.params.get("group") ?? "").split(",").filter(Boolean) : null;
  const order = Object.keys(ORDERS).find((o) => o === place.params.get("sort")) ?? "severity";
  const [hiddenLabels, hideLabels] = useHiddenLabels();
  const [sheet, silence] = useState<Matcher[] | null>(null);
  /* The group that the user expanded. The choice is ignored when a link selects another
   * receiver. */
  const [chosen, choose] = useState<{ receiver: string; id: string }>();
  const open = chosen?.receiver === receiver ? chosen.id : null;

  const groupParams = filterParams(filter.matchers);
  if (receiver) groupParams.set("receiver", receiver);
  const words = place.params.get("search") ?? "";
  if (words) groupParams.set("search", words);
  for (const [s] of STATES) groupParams.set(s, String(on(place, s)));
  if (by) groupParams.set("by", by.join(","));
  const live = useOwn<Groups>("groups?" + groupParams);

  const [lost, sent] =
    useLive(
      (signal) =>
        Promise.all([
          fetchLastNotifications("failed=true&limit=500", signal),
          fetchLastNotifications("limit=200", signal),
        ]),
      "last-notifications",
    ).data ?? [];
  const lossOf = (g: Group) => lost?.find((e) => belongsTo(e, g));
  const undelivered = (live.data?.groups ?? []).filter(lossOf).reduce((n, g) => n + g.count, 0);
  const onlyLost = place.params.has("undelivered");
  const groups = (live.data?.groups ?? [])
    .filter((g) => (!onlyLost || lossOf(g)) && (!place.arg || g.id === place.arg))
    .sort((a, b) => ORDERS[order][1](a, b) || newestFirst(a, b) || a.id.localeCompare(b.id));
  const day = useDay(by ? [] : groups.map((g) => g.id));
  /* A notification's link names only the receiver. Expand the group of that receiver's last
   * notification, and keep it expanded across refreshes. */
  const paged = useMemo(
    () => (receiver ? sent?.find((e) => groups.some((g) => belongsTo(e, g)))?.groupId : undefined),
    [receiver, !sent, !live.data],
  );
  const opened = open ?? (groups.length === 1 ? groups[0].id : paged);
  const [rows, updateButton] = useSteady(
    [...groups].sort((a, b) => Number(b.id === paged) - Number(a.id === paged)),
    place.query,
  );
  const unsearched = useRef<Group[]>([]);
  if (live.data && !words) unsearched.current = live.data.groups;
  const hints = useMemo(() => hintsOf(unsearched.current), [unsearched.current]);
  const receiverName = live.data?.receivers.find((r) => quoteRegex(r) === receiver);
  /* The default template puts the unescaped receiver name into a regex parameter. Escape it, or
   * "Team (prod)" would match nothing. */
  const unquoted = !receiverName && live.data?.receivers.includes(receiver);
  useEffect(
    () => void (unquoted && go(withParams(place, { receiver: quoteRegex(receiver) }), true)),
    [unquoted],
  );
  /* The group of the last notification may have resolved or been muted. In that case, point out
   * that it is not among the rows. */
  const lastNotification = receiverName
    ? sent?.find((e) => e.receiver?.replace(/\/[^/]*$/, "") === receiverName)
    : undefined;
  const gone =
    !filter.matchers.length &&
    !words &&
    !by &&
    !onlyLost &&
    lastNotification &&
    groups.length > 0 &&
    !groups.some((g) => g.id === lastNotification.groupId)
      ? lastNotification
      : undefined;
  const total = live.data?.totals.active ?? 0;
  useEffect(() => showInTab(total), [total]);

  const setFilter = (ms: Matcher[], kept = words) =>
    go(withParams(place, { search: kept, filter: ms.length ? showFilter(ms) : null }));
  const pick = (name: string, value: string, not: boolean) => {
    const m = { ...equals(name, value), isEqual: !not };
    if (!filter.matchers.some((x) => same(x, m))) setFilter([...filter.matchers, m]);
  };
  return (
    <>
      <FilterBox
        matchers={filter.matchers}
        rest={filter.rest}
        set={(ms) => setFilter(ms, ms.length > filter.matchers.length ? "" : words)}
        hints={hints}
        words={words}
        find={(w) => go(withParams(place, { search: w }), true)}
      />
      <div class="tools">
        <div class="states" role="group" aria-label="Shown states" aria-live="polite">
          {STATES.map(([s, shape, word]) => (
            <button
              class={live.data?.totals[s] || s === "active" ? "" : "none"}
              aria-pressed={on(place, s)}
              onClick={() => go(withParams(place, { [s]: String(!on(place, s)) }))}
            >
              <span aria-hidden="true">{shape}</span> {live.data?.totals[s] ?? "–"} {word}
            </button>
          ))}
          {(undelivered > 0 || onlyLost) && (
            <button
              class="trouble"
              aria-pressed={onlyLost}
              onClick={() => go(withParams(place, { undelivered: onlyLost ? null : "true" }))}
            >
              <span aria-hidden="true">✖</span> {undelivered} not delivered
            </button>
          )}
        </div>
        <div class="options">
          <label class="option">
            Receiver{" "}
            <select
              value={receiver}
              onChange={(e) => go(withParams(place, { receiver: e.currentTarget.value }))}
            >
              <option value="">All</option>
              {(live.data?.receivers ?? []).map((r) => (
                <option value={quoteRegex(r)}>{r}</option>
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
                go(
                  withParams(place, {
                    group: e.currentTarget.value || null,
                    customGrouping: e.currentTarget.value ? "true" : null,
                  }),
                )
              }
            />
          </label>
          <label class="option">
            Sort{" "}
            <select
              value={order}
              onChange={(e) => go(withParams(place, { sort: e.currentTarget.value }))}
            >
              {Object.entries(ORDERS).map(([value, [title]]) => (
                <option value={value}>{title}</option>
              ))}
            </select>
          </label>
          <HiddenLabelsMenu
            groups={live.data?.groups ?? []}
            hidden={hiddenLabels}
            set={hideLabels}
          />
        </div>
      </div>
      {updateButton}
      {gone && (
        <section class="card">
          <h2>The last notification was for a group that is not shown</h2>
          <NotificationLine e={gone} />
        </section>
      )}
      {!!live.data?.totals.silenced && <EndingSoon />}
      <Loaded live={live}>
        {(d) => {
          const hidden = STATES.filter(([s]) => !on(place, s) && d.totals[s]);
          return groups.length ? (
            <HiddenLabels.Provider value={hiddenLabels}>
              <ul class="rows groups">
                <Paged items={rows} size={50}>
                  {(g) => (
                    <GroupRow
                      key={g.id}
                      g={g}
                      last={lossOf(g) ?? sent?.find((e) => belongsTo(e, g))}
                      hours={day[g.id]}
                      filter={filter.matchers}
                      acks={d.acks}
                      open={opened === g.id}
                      pick={pick}
                      query={groupParams}
                      toggle={() => choose({ receiver, id: opened === g.id ? "" : g.id })}
                      silence={silence}
                      session={session}
                      reload={live.again}
                    />
                  )}
                </Paged>
              </ul>
              <p class="dim updated">
                Updated <Time at={live.at} seconds />
              </p>
            </HiddenLabels.Provider>
          ) : hidden.length ? (
            <Empty>
              Not shown: {hidden.map(([s, , word]) => `${d.totals[s]} ${word}`).join(", ")}.{" "}
              <a href={withParams(place, Object.fromEntries(hidden.map(([s]) => [s, "true"])))}>
                Show them
              </a>
            </Empty>
          ) : (
            <>
              <Empty>
                {filter.matchers.length || receiver || words || onlyLost || place.arg ? (
                  <>
                    No firing alerts match. <a href="#/alerts">Show all</a>
                  </>
                ) : (
                  "No alerts are firing."
                )}
              </Empty>
              {(receiverName || place.arg) && (
                <LastNotification
                  query={new URLSearchParams({ receiver: receiverName ?? "", group: place.arg })}
                />
              )}
            </>
          );
        }}
      </Loaded>
      {sheet && (
        <SilenceSheet
          matchers={sheet}
          session={session}
          close={() => silence(null)}
          done={live.again}
        />
      )}
    </>
  );
}

/* Warns about silences that expire soon and still mute alerts. */
function EndingSoon() {
  const active =
    useLive(
      (signal) => get<Silence[]>("api/v2/silences?expired=false&pending=false", signal),
      "active",
      60_000,
    ).data ?? [];
  const soon = active.filter(
    (s) => Date.parse(s.endsAt) > now() && Date.parse(s.endsAt) < now() + SOON_MS,
  );
  const mutes = useOwn<Mutes>(soon.length ? "mutes" : null).data ?? {};
  return (
    <>
      {soon
        .filter((s) => mutes[s.id])
        .slice(0, 3)
        .map((s) => (
          <p class="warn">
            ◌ <a href={`#/silences/${s.id}`}>A silence by {s.createdBy}</a> expires{" "}
            <Time at={s.endsAt} ago /> and still mutes {alertsCount(mutes[s.id]!)}.
          </p>
        ))}
    </>
  );
}

/* Lists recent notifications, so that a link remains useful after its alerts have resolved. */
function LastNotification({ query }: { query: URLSearchParams }) {
  const events = useLastNotifications("limit=5&" + query);
  return events?.length ? (
    <section class="card">
      <h2>Recent notifications</h2>
      {events.map((e) => (
        <NotificationLine e={e} />
      ))}
    </section>
  ) : null;
}

const NotificationLine = ({ e }: { e: Event }) => (
  <p class="head">
    <Attempt e={e} /> <LabelList labels={e.labels} />{" "}
    <a href={labelsLink("why", e.labels)}>Show details</a>
  </p>
);

/* The filter field. Enter adds the typed matchers. If `find` is given, plain text is searched as
 * it is typed. */
export function FilterBox({
  matchers,
  rest,
  set,
  words = "",
  find,
  hints = [],
}: {
  matchers: Matcher[];
  rest: string;
  set: (ms: Matcher[]) => void;
  words?: string;
  find?: (words: string) => void;
  hints?: string[];
}) {
  const [text, type] = useState(rest || words);
  const [bad, setBad] = useState("");
  useEffect(() => {
    if (rest) type(rest);
    setBad(rest ? `“${rest}” is not a matcher` : "");
  }, [rest]);
  const isMatcher = /[=!~{]/.test(text);
  useEffect(() => {
    if (!find || isMatcher || (rest && text === rest) || text.trim() === words) return;
    const timer = setTimeout(() => find(text.trim()), 150);
    return () => clearTimeout(timer);
  }, [text]);
  const add = () => {
    if (find && !isMatcher) return;
    const f = parseFilter(text);
    setBad(f.rest ? `“${f.rest}” is not a matcher: name="value"` : "");
    if (f.rest || !f.matchers.length) return;
    type("");
    set([...matchers, ...f.matchers]);
  };
  return (
    <form
      class="filter"
      role="search"
      onSubmit={(e) => {
        e.preventDefault();
        add();
      }}
    >
      {matchers.map((m, i) => (
        <span class="chip">
          {showMatcher(m)}
          <button
            type="button"
            aria-label={`Remove ${showMatcher(m)}`}
            onClick={() => set(matchers.filter((_, k) => k !== i))}
          >
            ✕
          </button>
        </span>
      ))}
      <input
        type="search"
        aria-label="Filter"
        list="hints"
        placeholder={find ? "Filter by text or label=value" : "name=value"}
        value={text}
        aria-invalid={!!bad}
        onInput={(e) => type(e.currentTarget.value)}
      />
      <datalist id="hints">
        {hints
          .filter((h) => h.includes(text))
          .slice(0, 12)
          .map((h) => (
            <option value={h} />
          ))}
      </datalist>
      {bad && (
        <span class="trouble" role="alert">
          {bad}
        </span>
      )}
    </form>
  );
}
