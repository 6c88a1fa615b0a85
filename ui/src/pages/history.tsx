/* The History page. It lists the incidents of a period on a timeline, each with who was notified
 * and when, or why nobody was. A row opens the events of its incident. */
import { useState } from "preact/hooks";
import { get, useLive, useTocsinApi } from "../api";
import { Empty, LabelList, Loaded, ServerText, Time } from "../parts";
import { type Place, labelsLink, withParams } from "../router";
import { formatDuration, formatIso, formatTime, now } from "../time";
import type { HistoryEvent, Labels } from "../types";
import { destinationName } from "../words";
import { Controls, MISSED, apiParams, formatCount, periodOf, select } from "./history_parts";
import { Warnings, incidentWhyLink } from "./why";

const REFRESH_MS = 30_000;
const PAGE_INCIDENTS = 50;
const EVENTS_MAX = 200;

/* The choices of the outcome filter, with their URL parameters. */
const NO_OUTCOME = { outcome: null, fold: null, failed: null };
const OUTCOMES: Record<string, Record<string, string | null>> = {
  All: NO_OUTCOME,
  Notified: { ...NO_OUTCOME, outcome: "notified" },
  Muted: { ...NO_OUTCOME, outcome: "muted" },
  Missed: { ...NO_OUTCOME, ...MISSED },
  Failed: { ...NO_OUTCOME, failed: "true" },
};

interface Delivery {
  receiver: string;
  outcome: "notified" | "muted" | "missed" | "unknown" | "waiting";
  kind?: "escalation" | "fallback";
  notifiedAt?: string;
  reason?: string;
  lastSentAt?: string;
  failedAt?: string;
  error?: string;
}
interface Incident {
  name: string;
  fingerprint: string;
  labels: Labels;
  outcome: Delivery["outcome"];
  beganAt: string;
  endedAt?: string;
  firing?: boolean;
  nextBeganAt?: string;
  deliveries: Delivery[];
}
interface IncidentPage {
  incidents: Incident[];
  total: number;
  folded: number;
  next?: string;
  warnings?: string[];
}

const countIncidents = (count: number) => `${formatCount(count)} incident${count === 1 ? "" : "s"}`;

/* ---- Events ---- */

/* Removes the label set from the text of an event, because the row names the alert. */
const textOf = (event: HistoryEvent) =>
  Object.keys(event.labels).length
    ? event.text.replace(/ \{(?:[^"}]|"(?:[^"\\]|\\.)*")*\}/, "")
    : event.text;

interface Run {
  event: HistoryEvent; // the first one
  times: number;
  until: string;
}

/* Orders events oldest first, and collapses the equal failures of one integration into one row. */
function runsOf(newestFirst: HistoryEvent[]): Run[] {
  const runs: Run[] = [];
  const lastRuns = new Map<string | undefined, Run>();
  for (const event of [...newestFirst].reverse()) {
    const last = lastRuns.get(event.receiver);
    if (!event.ok && last?.event.text === event.text) {
      last.times++;
      last.until = event.at;
    } else {
      const run = { event, times: 1, until: event.at };
      runs.push(run);
      lastRuns.set(event.receiver, run);
    }
  }
  return runs;
}

const EventRow = ({ event, times, until }: Run) => (
  <li data-outcome={event.ok ? undefined : "missed"}>
    <Time at={event.at} seconds />
    <span>
      <ServerText text={textOf(event)} />{" "}
      {times > 1 ? (
        <b>
          {times} times until <Time at={until} seconds />
        </b>
      ) : (
        <span class="dim">{event.host ?? event.node}</span>
      )}
    </span>
  </li>
);

function Events({ incident }: { incident: Incident }) {
  const { fingerprint, labels, beganAt, nextBeganAt } = incident;
  const params = new URLSearchParams({ fingerprint, from: beganAt, limit: String(EVENTS_MAX) });
  if (nextBeganAt) params.set("to", formatIso(Date.parse(nextBeganAt) - 1));
  const live = useTocsinApi<{ events: HistoryEvent[]; next?: string }>(
    "events?" + params,
    REFRESH_MS,
  );
  return (
    <div class="events">
      <LabelList labels={labels} />
      <Loaded live={live}>
        {({ events, next }) => (
          <ol>
            {next && <li class="dim">Only the last {EVENTS_MAX} events are shown.</li>}
            {!events.length && <li class="dim">The history has no events of this incident.</li>}
            {runsOf(events).map((run) => (
              <EventRow {...run} />
            ))}
          </ol>
        )}
      </Loaded>
      {Object.keys(labels).length > 0 && (
        <>
          <a href={incidentWhyLink(labels, beganAt) + "&fingerprint=" + fingerprint}>Why</a> ·{" "}
          <a href={labelsLink("history", labels) + "&span=30d"}>Incidents of this alert</a>
        </>
      )}
    </div>
  );
}

/* ---- The timeline ---- */

/* The times at the two ends of the timeline, in Unix milliseconds. */
interface Axis {
  from: number;
  to: number;
}

const endOf = ({ firing, endedAt, beganAt }: Incident) =>
  firing ? now() : Date.parse(endedAt ?? beganAt);

/* Returns the part of the period that has the incidents. */
function axisOf(incidents: Incident[], period: Axis): Axis {
  const from = Math.max(period.from, Math.min(...incidents.map((i) => Date.parse(i.beganAt))));
  const to = Math.min(period.to, Math.max(...incidents.map(endOf)));
  return { from, to: Math.max(to, from + 1000) };
}

/* Draws the duration of an incident, with a mark for each notification that its row names. */
function Bar({ incident, axis }: { incident: Incident; axis: Axis }) {
  const percent = (time: number) => (100 * (time - axis.from)) / (axis.to - axis.from);
  const left = Math.min(100, Math.max(0, percent(Date.parse(incident.beganAt))));
  const right = Math.min(100, percent(endOf(incident)));
  const marks = incident.deliveries
    .flatMap((delivery) => [delivery.notifiedAt, delivery.lastSentAt])
    .map((time) => percent(Date.parse(time ?? "")))
    .filter((position) => position >= 0 && position <= 100);
  return (
    <span class="incident-bar" aria-hidden="true">
      <span
        data-outcome={incident.outcome}
        style={{ left: `${left}%`, width: `${right - left}%` }}
      />
      {marks.map((position) => (
        <i style={{ left: `${position}%` }} />
      ))}
    </span>
  );
}

function DeliveryLine({ delivery }: { delivery: Delivery }) {
  const { receiver, outcome, kind, notifiedAt, reason, lastSentAt, failedAt, error } = delivery;
  return (
    <span>
      <b data-outcome={outcome}>{outcome}</b> {destinationName(receiver)}
      {kind && ` as ${kind}`}
      {notifiedAt ? ` at ${formatTime(notifiedAt, true)}` : `: ${reason}`}
      {lastSentAt && `, last at ${formatTime(lastSentAt, true)}`}
      {failedAt && (
        <span data-outcome="missed">
          , failed at {formatTime(failedAt, true)} ({error})
        </span>
      )}
    </span>
  );
}

function describeEnd({ firing, beganAt, endedAt }: Incident): string {
  if (firing) return ", still firing";
  if (!endedAt) return ", end unknown";
  return ` to ${formatTime(endedAt, true)} (${formatDuration(Date.parse(endedAt) - Date.parse(beganAt))})`;
}

function IncidentRow({ incident, axis }: { incident: Incident; axis: Axis }) {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <details onToggle={(event) => setIsOpen(event.currentTarget.open)}>
      <summary class="incident-row">
        <span class="incident-name">
          <b>{incident.name}</b>
          <small class="dim">
            <Time at={incident.beganAt} seconds />
            {describeEnd(incident)}
          </small>
        </span>
        <Bar incident={incident} axis={axis} />
        <span class="incident-deliveries">
          {incident.deliveries.map((delivery) => (
            <DeliveryLine delivery={delivery} />
          ))}
        </span>
      </summary>
      {isOpen && <Events incident={incident} />}
    </details>
  );
}

function Timeline({ page, period }: { page: IncidentPage; period: Axis }) {
  const axis = axisOf(page.incidents, period);
  const isShort = axis.to - axis.from < 600_000;
  return (
    <section class="history-panel timeline">
      <div class="incident-row">
        <h2>{countIncidents(page.total)}</h2>
        <div class="time-axis">
          <span>{formatTime(axis.from, isShort)}</span>
          <span>{formatTime(axis.to, isShort)}</span>
        </div>
      </div>
      {page.incidents.map((incident) => (
        <IncidentRow
          key={incident.fingerprint + incident.beganAt}
          incident={incident}
          axis={axis}
        />
      ))}
    </section>
  );
}

/* ---- The page ---- */

/* The URL has the cursor of each page up to the current one, which allows going back. */
function Pager({ place, page }: { place: Place; page: IncidentPage }) {
  const cursors = place.params.getAll("cursor");
  const skipped = cursors.length * PAGE_INCIDENTS;
  if (!skipped && !page.next) return null;
  return (
    <div class="tools">
      {page.incidents.length > 0 && (
        <span class="dim">
          Showing incidents {skipped + 1} to {skipped + page.incidents.length}.
        </span>
      )}
      {skipped > 0 && (
        <a class="button" href={withParams(place, { cursor: cursors.slice(0, -1) })}>
          Newer
        </a>
      )}
      {page.next && (
        <a class="button" href={withParams(place, { cursor: [...cursors, page.next] })}>
          Older
        </a>
      )}
    </div>
  );
}

const OutcomeFilter = ({ place }: { place: Place }) => (
  <span class="group" role="group" aria-label="Outcome">
    {Object.entries(OUTCOMES).map(([title, params]) => (
      <button
        aria-pressed={["outcome", "failed"].every(
          (name) => place.params.get(name) === params[name],
        )}
        onClick={() => select(place, params)}
      >
        {title}
      </button>
    ))}
  </span>
);

export default function HistoryPage({ place }: { place: Place }) {
  const span = place.params.get("span") ?? "1d";
  const load = (signal: AbortSignal) => {
    const params = apiParams(place, ["receiver", "to", "outcome", "fold", "failed", "cursor"], {
      from: formatIso(periodOf(place, span).from),
      limit: String(PAGE_INCIDENTS),
    });
    return get<IncidentPage>("api/v2/tocsin/history?" + params, signal);
  };
  return (
    <>
      <Controls place={place} span={span}>
        <OutcomeFilter place={place} />
      </Controls>
      <Loaded live={useLive(load, place.query, REFRESH_MS)}>
        {(page) => (
          <>
            <Warnings warnings={page.warnings} />
            {page.folded > 0 && (
              <p>
                {countIncidents(page.folded)} ended before the first flush.{" "}
                <a href={withParams(place, { fold: null, cursor: null })}>Show</a>
              </p>
            )}
            {page.incidents.length > 0 && <Timeline page={page} period={periodOf(place, span)} />}
            {page.incidents.length + page.folded === 0 && (
              <Empty title="No incidents match">Choose a longer period, or remove a filter.</Empty>
            )}
            <Pager place={place} page={page} />
          </>
        )}
      </Loaded>
    </>
  );
}
