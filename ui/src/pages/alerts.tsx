/* The alert list, to which notifications link. It has the filters and one row per group (group.tsx). */
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { get, useLive, useTocsinApi } from "../api";
import { HiddenLabels, HiddenLabelsMenu, useHiddenLabels } from "../hidden_labels";
import {
  equals,
  filterOf,
  filterParams,
  fromLabels,
  parseFilter,
  quoteRegex,
  isSameMatcher,
  formatFilter,
  formatMatcher,
} from "../matchers";
import {
  Empty,
  LabelList,
  LazyPage,
  Loaded,
  Paged,
  Time,
  alertsCount,
  useHourlyActivity,
  useStableOrder,
} from "../parts";
import { type Place, navigate, labelsLink, withParams } from "../router";
import { now } from "../time";
import type {
  HistoryEvent,
  Group,
  Groups,
  Matcher,
  Mutes,
  Session,
  Silence,
  States,
} from "../types";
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

const STATES: [state: keyof States, shape: string, label: string][] = [
  ["active", "▲", "firing"],
  ["acknowledged", "◐", "acknowledged"],
  ["silenced", "◌", "silenced"],
  ["inhibited", "⊘", "inhibited"],
  ["muted", "◷", "muted"],
];
const isStateShown = (place: Place, state: keyof States) =>
  place.params.has(state)
    ? place.params.get(state) !== "false"
    : place.page === "group" || state === "active" || state === "acknowledged";

const SOON_MS = 15 * 60_000;

/* The orders of the list, by the value of the `sort` parameter. */
type Compare = (a: Group, b: Group) => number;
// Groups without an active alert come after all others.
const rank = (group: Group) =>
  (group.states.active ? 0 : 100) + severityRank(highestSeverity(group.severities));
const newestFirst: Compare = (a, b) => b.since.localeCompare(a.since);
const ORDERS: Record<string, [title: string, compare: Compare]> = {
  severity: ["Severity", (a, b) => rank(a) - rank(b)],
  newest: ["Newest", newestFirst],
  oldest: ["Oldest", (a, b) => newestFirst(b, a)],
  count: ["Most alerts", (a, b) => b.count - a.count],
  name: ["Name", (a, b) => sortName(a).localeCompare(sortName(b), "en", { numeric: true })],
};
const sortName = (group: Group) => [titleOf(group), ...Object.values(group.labels)].join(" ");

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
  const filter = useMemo(() => filterOf(place.query), [place.query]);
  const receiver = place.params.get("receiver") ?? "";
  const hasCustomGrouping = place.params.has("customGrouping") || place.params.has("group");
  const by = hasCustomGrouping
    ? (place.params.get("group") ?? "").split(",").filter(Boolean)
    : null;
  const order = Object.keys(ORDERS).find((o) => o === place.params.get("sort")) ?? "severity";
  const [hiddenLabels, hideLabels] = useHiddenLabels();
  const [silenceMatchers, setSilenceMatchers] = useState<Matcher[] | null>(null);
  /* The group that the user expanded. The choice is ignored when a link selects another
   * receiver. */
  const [chosen, setChosen] = useState<{ receiver: string; id: string }>();
  const open = chosen?.receiver === receiver ? chosen.id : null;

  const groupParams = filterParams(filter.matchers);
  if (receiver) groupParams.set("receiver", receiver);
  const search = place.params.get("search") ?? "";
  if (search) groupParams.set("search", search);
  for (const [state] of STATES) groupParams.set(state, String(isStateShown(place, state)));
  if (by) groupParams.set("by", by.join(","));
  const live = useTocsinApi<Groups>("groups?" + groupParams);

  const [failures, notifications] =
    useLive(
      (signal) =>
        Promise.all([
          fetchLastNotifications("failed=true&limit=500", signal),
          fetchLastNotifications("limit=200", signal),
        ]),
      "last-notifications",
    ).data ?? [];
  const failureOf = (group: Group) => failures?.find((event) => belongsTo(event, group));
  const undelivered = (live.data?.groups ?? [])
    .filter(failureOf)
    .reduce((n, group) => n + group.count, 0);
  const onlyUndelivered = place.params.has("undelivered");
  const groups = (live.data?.groups ?? [])
    .filter(
      (group) => (!onlyUndelivered || failureOf(group)) && (!place.id || group.id === place.id),
    )
    .sort((a, b) => ORDERS[order][1](a, b) || newestFirst(a, b) || a.id.localeCompare(b.id));
  const activity = useHourlyActivity(by ? [] : groups.map((group) => group.id));
  /* A notification's link names only the receiver. Expand the group of that receiver's last
   * notification, and keep it expanded across refreshes. */
  const notifiedGroupId = useMemo(
    () =>
      receiver
        ? notifications?.find((event) => groups.some((group) => belongsTo(event, group)))?.groupId
        : undefined,
    [receiver, !notifications, !live.data],
  );
  const expandedId = open ?? (groups.length === 1 ? groups[0].id : notifiedGroupId);
  const [rows, updateButton] = useStableOrder(
    [...groups].sort((a, b) => Number(b.id === notifiedGroupId) - Number(a.id === notifiedGroupId)),
    place.query,
  );

  // Suggestions come from the last list without a search, so that typing does not remove them.
  const unsearched = useRef<Group[]>([]);
  if (live.data && !search) unsearched.current = live.data.groups;
  const hints = useMemo(() => hintsOf(unsearched.current), [unsearched.current]);
  const receiverName = live.data?.receivers.find((name) => quoteRegex(name) === receiver);
  /* The default template puts the unescaped receiver name into a regex parameter. Escape it, or
   * "Team (prod)" would match nothing. */
  const needsEscaping = !receiverName && live.data?.receivers.includes(receiver);
  useEffect(() => {
    if (needsEscaping) navigate(withParams(place, { receiver: quoteRegex(receiver) }), true);
  }, [needsEscaping]);
  /* The group of the last notification may have resolved or been muted. In that case, point out
   * that it is not among the rows. */
  const lastNotification = receiverName
    ? notifications?.find((event) => event.receiver?.replace(/\/[^/]*$/, "") === receiverName)
    : undefined;
  const unlistedNotification =
    !filter.matchers.length &&
    !search &&
    !by &&
    !onlyUndelivered &&
    lastNotification &&
    groups.length > 0 &&
    !groups.some((group) => group.id === lastNotification.groupId)
      ? lastNotification
      : undefined;
  const total = live.data?.totals.active ?? 0;
  useEffect(() => showInTab(total), [total]);

  const setFilter = (matchers: Matcher[], kept = search) =>
    navigate(
      withParams(place, { search: kept, filter: matchers.length ? formatFilter(matchers) : null }),
    );
  const pick = (name: string, value: string, negated: boolean) => {
    const matcher = { ...equals(name, value), isEqual: !negated };
    if (!filter.matchers.some((other) => isSameMatcher(other, matcher)))
      setFilter([...filter.matchers, matcher]);
  };
  return (
    <>
      <FilterBox
        matchers={filter.matchers}
        rest={filter.rest}
        setMatchers={(matchers) =>
          setFilter(matchers, matchers.length > filter.matchers.length ? "" : search)
        }
        hints={hints}
        search={search}
        find={(text) => navigate(withParams(place, { search: text }), true)}
      />
      <div class="tools">
        <div class="states" role="group" aria-label="Shown states" aria-live="polite">
          {STATES.map(([state, shape, word]) => (
            <button
              class={live.data?.totals[state] || state === "active" ? "" : "none"}
              aria-pressed={isStateShown(place, state)}
              onClick={() =>
                navigate(withParams(place, { [state]: String(!isStateShown(place, state)) }))
              }
            >
              <span aria-hidden="true">{shape}</span> {live.data?.totals[state] ?? "–"} {word}
            </button>
          ))}
          {(undelivered > 0 || onlyUndelivered) && (
            <button
              class="trouble"
              aria-pressed={onlyUndelivered}
              onClick={() =>
                navigate(withParams(place, { undelivered: onlyUndelivered ? null : "true" }))
              }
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
              onChange={(e) => navigate(withParams(place, { receiver: e.currentTarget.value }))}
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
                navigate(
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
              onChange={(e) => navigate(withParams(place, { sort: e.currentTarget.value }))}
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
      {unlistedNotification && (
        <section class="card">
          <h2>The last notification was for a group that is not shown</h2>
          <NotificationLine event={unlistedNotification} />
        </section>
      )}
      {!!live.data?.totals.silenced && <EndingSoon />}
      <Loaded live={live}>
        {(data) => {
          const hidden = STATES.filter(
            ([state]) => !isStateShown(place, state) && data.totals[state],
          );
          if (groups.length)
            return (
              <HiddenLabels.Provider value={hiddenLabels}>
                <ul class="rows groups">
                  <Paged items={rows} size={50}>
                    {(group) => (
                      <GroupRow
                        key={group.id}
                        group={group}
                        lastNotification={
                          failureOf(group) ??
                          notifications?.find((event) => belongsTo(event, group))
                        }
                        hours={activity[group.id]}
                        filter={filter.matchers}
                        acks={data.acks}
                        open={expandedId === group.id}
                        pick={pick}
                        query={groupParams}
                        toggle={() =>
                          setChosen({ receiver, id: expandedId === group.id ? "" : group.id })
                        }
                        silence={setSilenceMatchers}
                        session={session}
                        reload={live.reload}
                      />
                    )}
                  </Paged>
                </ul>
                <p class="dim updated">
                  Updated <Time at={live.at} seconds />
                </p>
              </HiddenLabels.Provider>
            );
          if (hidden.length)
            return (
              <Empty>
                Not shown:{" "}
                {hidden.map(([state, , word]) => `${data.totals[state]} ${word}`).join(", ")}.{" "}
                <a
                  href={withParams(
                    place,
                    Object.fromEntries(hidden.map(([state]) => [state, "true"])),
                  )}
                >
                  Show them
                </a>
              </Empty>
            );
          return (
            <>
              <Empty>
                {filter.matchers.length || receiver || search || onlyUndelivered || place.id ? (
                  <>
                    No firing alerts match. <a href="#/alerts">Show all</a>
                  </>
                ) : (
                  "No alerts are firing."
                )}
              </Empty>
              {(receiverName || place.id) && (
                <RecentNotifications
                  query={new URLSearchParams({ receiver: receiverName ?? "", group: place.id })}
                />
              )}
            </>
          );
        }}
      </Loaded>
      {silenceMatchers && (
        <LazyPage
          load={async () => ({ default: (await import("./silence")).SilenceDialog })}
          matchers={silenceMatchers}
          session={session}
          close={() => setSilenceMatchers(null)}
          done={live.reload}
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
    (silence) => Date.parse(silence.endsAt) > now() && Date.parse(silence.endsAt) < now() + SOON_MS,
  );
  const mutes = useTocsinApi<Mutes>(soon.length ? "mutes" : null).data ?? {};
  return (
    <>
      {soon
        .filter((silence) => mutes[silence.id])
        .slice(0, 3)
        .map((silence) => (
          <p class="warn">
            ◌ <a href={`#/silences/${silence.id}`}>A silence by {silence.createdBy}</a> expires{" "}
            <Time at={silence.endsAt} ago /> and still mutes {alertsCount(mutes[silence.id]!)}.
          </p>
        ))}
    </>
  );
}

/* Lists recent notifications, so that a link remains useful after its alerts have resolved. */
function RecentNotifications({ query }: { query: URLSearchParams }) {
  const events = useLastNotifications("limit=5&" + query);
  return events?.length ? (
    <section class="card">
      <h2>Recent notifications</h2>
      {events.map((event) => (
        <NotificationLine event={event} />
      ))}
    </section>
  ) : null;
}

const NotificationLine = ({ event }: { event: HistoryEvent }) => (
  <p class="head">
    <Attempt event={event} /> <LabelList labels={event.labels} />{" "}
    <a href={labelsLink("why", event.labels)}>Show details</a>
  </p>
);

/* The filter field. Enter adds the typed matchers. If `find` is given, plain text is searched as
 * it is typed. */
export function FilterBox({
  matchers,
  rest,
  setMatchers,
  search = "",
  find,
  hints = [],
}: {
  matchers: Matcher[];
  rest: string;
  setMatchers: (matchers: Matcher[]) => void;
  search?: string;
  find?: (search: string) => void;
  hints?: string[];
}) {
  const [text, setText] = useState(rest || search);
  const [error, setError] = useState("");
  useEffect(() => {
    if (rest) setText(rest);
    setError(rest ? `“${rest}” is not a matcher` : "");
  }, [rest]);
  const isMatcher = /[=!~{]/.test(text);
  useEffect(() => {
    if (!find || isMatcher || (rest && text === rest) || text.trim() === search) return;
    const timer = setTimeout(() => find(text.trim()), 150);
    return () => clearTimeout(timer);
  }, [text]);
  const add = () => {
    if (find && !isMatcher) return;
    const filter = parseFilter(text);
    setError(filter.rest ? `“${filter.rest}” is not a matcher: name="value"` : "");
    if (filter.rest || !filter.matchers.length) return;
    setText("");
    setMatchers([...matchers, ...filter.matchers]);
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
      {matchers.map((matcher, i) => (
        <span class="chip">
          {formatMatcher(matcher)}
          <button
            type="button"
            aria-label={`Remove ${formatMatcher(matcher)}`}
            onClick={() => setMatchers(matchers.filter((_, k) => k !== i))}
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
        aria-invalid={!!error}
        onInput={(e) => setText(e.currentTarget.value)}
      />
      <datalist id="hints">
        {hints
          .filter((hint) => hint.includes(text))
          .slice(0, 12)
          .map((hint) => (
            <option value={hint} />
          ))}
      </datalist>
      {error && (
        <span class="trouble" role="alert">
          {error}
        </span>
      )}
    </form>
  );
}
