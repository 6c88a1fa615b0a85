/* The controls that the History and Noise pages share, and the report and the plots of the latter. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { get, useLive, useTocsinApi } from "../api";
import { filterOf, filterParams, formatFilter, fromLabels, selectionOf } from "../matchers";
import { ErrorMessage, Time } from "../parts";
import { type Place, navigate, withParams } from "../router";
import { addStyles } from "../styles";
import {
  DAY_MS,
  HOUR_MS,
  formatDuration,
  formatExactDuration,
  formatIso,
  formatTime,
  fromField,
  now,
  parseDuration,
  toField,
} from "../time";
import type { Cluster } from "../types";
import { FilterBox } from "./filter_box";
import styles from "./history.page.css";

addStyles(styles);

export interface Row {
  name: string;
  notifications: number;
  failures: number;
  firings: number;
  flaps: number;
  firingMs: number;
  acks: number;
  medianAckMs: number;
  incidents: Record<"notified" | "muted" | "brief" | "missed" | "unknown", number>;
  series: { notifications: number[] };
}
export interface Ranking {
  count: number;
  rows: Row[];
}
export interface Report {
  coverage: {
    from: string;
    to: string;
    shortened: boolean;
    full: boolean;
    catchingUp: boolean;
    damaged?: boolean;
  };
  seriesStart: string;
  stepMs: number;
  partlyAttributed: number;
  medianDelayMs?: number;
  longestDelayMs?: number;
  total: Row;
  alerts: Ranking;
  receivers: Ranking;
}

const SPANS = ["1h", "6h", "1d", "1w", "30d"];
const SELECTION = ["filter", "receiver", "span", "from", "to"];
export const ROWS_MAX = 200;

export const formatCount = (count: number) => count.toLocaleString("en-US");

/* Formats a duration. Below one hour, the seconds matter. */
export const formatLength = (ms: number) =>
  ms > 1000 && ms < HOUR_MS ? formatExactDuration(ms - (ms % 1000)) : formatDuration(ms);

/* Returns the API parameters for the page's filter and for the named parameters of its URL. */
export function apiParams(place: Place, names: string[], more: Record<string, string>) {
  const { matchers, search } = selectionOf(place.query);
  const params = filterParams(matchers);
  for (const [name, value] of Object.entries(more)) params.set(name, value);
  for (const [name, value] of place.params) if (names.includes(name)) params.set(name, value);
  if (!search) params.delete("search");
  return params;
}

/* Returns a link to one of the two pages that keeps the selection, except for `change`. */
export function selectionLink(page: string, place: Place, change: Record<string, string> = {}) {
  const kept = Object.fromEntries([...place.params].filter(([name]) => SELECTION.includes(name)));
  const { matchers } = selectionOf(place.query);
  if (matchers.length) kept.filter = formatFilter(matchers);
  return (
    `#/${page}?` + new URLSearchParams({ ...kept, ...change }).toString().replace(/\+/g, "%20")
  );
}

/* Links an alert name to its incidents. */
export function NameLink({ place, name, span }: { place: Place; name: string; span: string }) {
  const others = filterOf(place.query).matchers.filter((matcher) => matcher.name !== "alertname");
  const filter = formatFilter([...others, ...fromLabels({ alertname: name })]);
  return (
    <a href={selectionLink("history", place, { filter, span })} title={name}>
      {name || "(no name)"}
    </a>
  );
}

/* Changes the selection, which also returns to the first page of incidents. */
export const select = (place: Place, change: Record<string, string | null>) =>
  navigate(withParams(place, { ...change, cursor: null }));

/* Returns the selected period in Unix milliseconds. */
export function periodOf(place: Place, span: string) {
  const to = Date.parse(place.params.get("to") ?? "") || now();
  const from = Date.parse(place.params.get("from") ?? "") || to - (parseDuration(span) ?? DAY_MS);
  return { from, to };
}

/* The pages request nothing for such a period, and Controls explains that. */
export function isReversed(place: Place, span: string) {
  const { from, to } = periodOf(place, span);
  return from > to;
}

/* Requests a page of the incidents that the selection has. */
export function getIncidents<T>(
  place: Place,
  span: string,
  names: string[],
  more: Record<string, string>,
  signal: AbortSignal,
) {
  const from = formatIso(periodOf(place, span).from);
  return get<T>(
    "api/v2/tocsin/history?" + apiParams(place, ["receiver", "to", ...names], { from, ...more }),
    signal,
  );
}

/* Edits one end of the period. */
function TimeField({ place, span, name }: { place: Place; span: string; name: "from" | "to" }) {
  return (
    <label class="period-field">
      <span class="dim">{name === "from" ? "From" : "To"}</span>
      <input
        type="datetime-local"
        value={toField(periodOf(place, span)[name])}
        onChange={(event) => {
          const entered = fromField(event.currentTarget.value);
          if (entered)
            navigate(withParams(place, { [name]: formatIso(entered), cursor: null }), true);
        }}
      />
    </label>
  );
}

function ReceiverFilter({ place }: { place: Place }) {
  const selected = place.params.get("receiver") ?? "";
  const configured =
    useLive((signal) => get<{ name: string }[]>("api/v2/receivers", signal), "receivers", 0).data ??
    [];

  // The history can have a receiver that is no longer configured.
  const names = new Set(["", ...configured.map(({ name }) => name), selected]);
  return (
    <select
      aria-label="Receiver"
      value={selected}
      onChange={(event) => select(place, { receiver: event.currentTarget.value })}
    >
      {[...names].map((name) => (
        <option key={name} value={name}>
          {name || "All receivers"}
        </option>
      ))}
    </select>
  );
}

export function Controls({
  place,
  span,
  hasSearch,
  children,
}: {
  place: Place;
  span: string;
  hasSearch?: boolean;
  children?: ComponentChildren;
}) {
  const filter = filterOf(place.query);
  const search = place.params.get("search") ?? "";
  const find = (text: string) => navigate(withParams(place, { search: text, cursor: null }), true);
  return (
    <>
      <div class="tabs">
        {Object.entries({ history: "Incidents", noise: "Noise report" }).map(([page, title]) => (
          <a
            href={selectionLink(page, place, { span })}
            aria-current={page === place.page ? "page" : undefined}
          >
            {title}
          </a>
        ))}
      </div>
      <FilterBox
        filter={filter}
        setMatchers={(matchers, search) =>
          select(place, { filter: formatFilter(matchers), search })
        }
        search={search}
        find={hasSearch ? find : undefined}
      />
      <div class="tools">
        <ReceiverFilter place={place} />
        <span class="group" role="group" aria-label="Time range">
          {SPANS.map((option) => (
            <button
              aria-pressed={option === span && !place.params.has("from")}
              onClick={() => select(place, { span: option, from: null, to: null })}
            >
              {option}
            </button>
          ))}
        </span>
        <TimeField place={place} name="from" span={span} />
        <TimeField place={place} name="to" span={span} />
        {children}
      </div>
      {isReversed(place, span) && <ErrorMessage text="From must be before To." />}
      {!parseDuration(span) && (
        <ErrorMessage text={`The period “${span}” is not a duration such as 6h or 30d.`} />
      )}
    </>
  );
}

/* States the period of a report, and everything that is known to be missing from it. */
export function Coverage({ report }: { report: Report }) {
  const { from, to, shortened, full, catchingUp, damaged } = report.coverage;
  const length = Date.parse(to) - Date.parse(from);
  const uncompared = useTocsinApi<Cluster>("cluster", 60_000).data?.uncompared;
  const isShort = length < 120_000;
  return (
    <p class="coverage">
      From <Time at={from} seconds={isShort} /> to <Time at={to} seconds={isShort} />
      {!isShort && ` (${formatLength(length)})`}.{" "}
      {shortened && !full && "The history has no older events. "}
      <span class="warn">
        {shortened &&
          full &&
          "Older events were dropped because the history is full (TOCSIN_HISTORY_MAX_SIZE). "}
        {uncompared && (
          <>
            The messages of <a href="#/status">members that send no status</a> are not counted.{" "}
          </>
        )}
        {catchingUp && "This replica is still fetching missed events from its peers. "}
        {damaged && "A file of the history is damaged, so the counts may be too low. "}
        {report.partlyAttributed > 0 &&
          `The counts may be too low: the history lacks some alerts for ${formatCount(report.partlyAttributed)} of the notifications.`}
      </span>
    </p>
  );
}

/* States that a ranking has more rows than are shown, and offers them. */
export function MoreRows({
  ranking,
  noun,
  expand,
}: {
  ranking: Ranking;
  noun: string;
  expand: () => void;
}) {
  if (ranking.count === ranking.rows.length) return null;
  return (
    <span class="dim">
      Showing {ranking.rows.length} of {formatCount(ranking.count)} {noun}.{" "}
      {ranking.rows.length < ROWS_MAX ? (
        <button onClick={expand}>Show {ranking.count > ROWS_MAX ? ROWS_MAX : "all"}</button>
      ) : (
        "Use the filter to find the others."
      )}
    </span>
  );
}

const bucketsCount = (report: Report) => report.total.series.notifications.length;
const bucketStart = (report: Report, index: number) =>
  Date.parse(report.seriesStart) + index * report.stepMs;
const formatBucket = (report: Report, index: number) =>
  formatTime(bucketStart(report, index), report.stepMs < 60_000);

export const TimeAxis = ({ report }: { report: Report }) => (
  <div class="time-axis">
    {[0, 0.25, 0.5, 0.75, 1].map((share) => (
      <span>{formatBucket(report, share * bucketsCount(report))}</span>
    ))}
  </div>
);

/* A drawing area that is one unit wide for each bucket and 100 units high. Pointing at a bucket shows
 * its description, and dragging zooms in. */
export function Plot({
  place,
  report,
  label,
  describe,
  children,
}: {
  place: Place;
  report: Report;
  label: string;
  describe: (bucket: number) => string[];
  children: ComponentChildren;
}) {
  const [pointed, setPointed] = useState<number | null>(null);
  const [dragStart, setDragStart] = useState<number | null>(null);
  const count = bucketsCount(report);
  const bucketAt = (event: MouseEvent) => {
    const box = (event.currentTarget as Element).getBoundingClientRect();
    return Math.max(
      0,
      Math.min(count - 1, Math.floor((count * (event.clientX - box.left)) / box.width)),
    );
  };

  const current = Math.min(pointed ?? 0, count - 1);
  const first = Math.min(current, dragStart ?? current);
  const last = Math.max(current, dragStart ?? current);
  const endDrag = () => {
    setDragStart(null);
    if (last > first)
      select(place, {
        from: formatIso(bucketStart(report, first)),
        to: formatIso(bucketStart(report, last + 1) - 1),
      });
  };
  const tipSide =
    current < count / 2
      ? { left: `${(100 * current) / count}%` }
      : { right: `${100 - (100 * (current + 1)) / count}%` };
  return (
    <div class="history-plot">
      <svg
        viewBox={`0 0 ${count} 100`}
        preserveAspectRatio="none"
        role="img"
        aria-label={label}
        onMouseMove={(event) => setPointed(bucketAt(event))}
        onMouseDown={(event) => setDragStart(bucketAt(event))}
        onMouseUp={endDrag}
        onMouseLeave={() => {
          setPointed(null);
          setDragStart(null);
        }}
      >
        {children}
        {pointed !== null && (
          <rect class="pointed" x={first} width={last - first + 1} height={100} />
        )}
      </svg>
      {pointed !== null && (
        <div class="history-tip" style={tipSide}>
          <b>
            {formatBucket(report, current)} to {formatBucket(report, current + 1)}
          </b>
          {describe(current).map((line) => (
            <div>{line}</div>
          ))}
        </div>
      )}
    </div>
  );
}
