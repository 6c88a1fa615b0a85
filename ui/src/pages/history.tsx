/* The History page. It lists the incidents of a period on a time axis, each with who was notified
 * and when, or why nobody was. A row opens the timeline of its incident. */
import "../preloaded";
import { useLive, useTocsinApi } from "../api";
import { filterParams, fromLabels } from "../matchers";
import { Empty, LabelList, Loaded, Severity, Time } from "../parts";
import { type Place, labelsLink, navigate, withParams } from "../router";
import { formatTime, now } from "../time";
import type { Labels, Session } from "../types";
import { destinationName } from "../words";
import {
  Controls,
  formatCount,
  formatLength,
  getIncidents,
  isReversed,
  periodOf,
  select,
} from "./history_parts";
import { IncidentTimeline, Warnings, type Why, incidentWhyLink } from "./why";

const REFRESH_MS = 30_000;
const PAGE_INCIDENTS = 50;

/* The choices of the outcome filter, with their URL parameters. */
const NO_OUTCOME = { outcome: null, failed: null };
const OUTCOMES: Record<string, Record<string, string | null>> = {
  All: NO_OUTCOME,
  Notified: { ...NO_OUTCOME, outcome: "notified" },
  Muted: { ...NO_OUTCOME, outcome: "muted" },
  Brief: { ...NO_OUTCOME, outcome: "brief" },
  Missed: { ...NO_OUTCOME, outcome: "missed" },
  Unknown: { ...NO_OUTCOME, outcome: "unknown" },
  Waiting: { ...NO_OUTCOME, outcome: "waiting" },
  Failed: { ...NO_OUTCOME, failed: "true" },
};

interface Delivery {
  receiver: string;
  outcome: "notified" | "muted" | "brief" | "missed" | "unknown" | "waiting";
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
  deliveries: Delivery[];
}
interface IncidentPage {
  incidents: Incident[];
  total: number;
  next?: string;
  warnings?: string[];
}

const countIncidents = (count: number) => `${formatCount(count)} incident${count === 1 ? "" : "s"}`;

/* ---- The list ---- */

function Details({ incident, session }: { incident: Incident; session: Session }) {
  const { fingerprint, labels, beganAt } = incident;
  const params = filterParams(fromLabels(labels));
  params.set("fingerprint", fingerprint);
  params.set("time", beganAt);
  const live = useTocsinApi<Why[]>("why?" + params, REFRESH_MS);
  return (
    <div class="events">
      <LabelList labels={labels} />
      <Loaded live={live}>{([why]) => <IncidentTimeline why={why} session={session} />}</Loaded>
      {Object.keys(labels).length > 0 && (
        <>
          <a href={incidentWhyLink(labels, beganAt) + "&fingerprint=" + fingerprint}>Why</a> ·{" "}
          <a href={"#/alert/" + fingerprint}>Alert page</a> ·{" "}
          <a href={labelsLink("history", labels) + "&span=30d"}>Incidents of this alert</a>
        </>
      )}
    </div>
  );
}

/* The times at the two ends of the axis, in Unix milliseconds. */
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
          , {failedAt < notifiedAt! ? "after failing since" : "failed at"}{" "}
          {formatTime(failedAt, true)} ({error})
        </span>
      )}
    </span>
  );
}

function describeEnd({ firing, beganAt, endedAt }: Incident): string {
  if (firing) return ", still firing";
  if (!endedAt) return ", end unknown";
  return ` to ${formatTime(endedAt, true)} (${formatLength(Date.parse(endedAt) - Date.parse(beganAt))})`;
}

interface PageProps {
  place: Place;
  session: Session;
}

function IncidentRow({
  incident,
  axis,
  place,
  session,
}: PageProps & { incident: Incident; axis: Axis }) {
  const id = `${incident.fingerprint}-${Date.parse(incident.beganAt)}`;
  const isOpen = place.params.getAll("open").includes(id);
  const setIsOpen = (opens: boolean) => {
    const others = place.params.getAll("open").filter((other) => other !== id);
    if (opens !== isOpen)
      navigate(withParams(place, { open: opens ? [...others, id] : others }), true);
  };
  return (
    <details open={isOpen} onToggle={(event) => setIsOpen(event.currentTarget.open)}>
      <summary class="incident-row">
        <span class="incident-name">
          <span>
            <b>{incident.name}</b>{" "}
            {incident.labels.severity && <Severity labels={incident.labels} />}
          </span>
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
      {isOpen && <Details incident={incident} session={session} />}
    </details>
  );
}

function IncidentList({
  page,
  period,
  ...props
}: PageProps & { page: IncidentPage; period: Axis }) {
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
          {...props}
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

export default function HistoryPage({ place, session }: PageProps) {
  const span = place.params.get("span") ?? "1d";
  const load = (signal: AbortSignal) =>
    getIncidents<IncidentPage>(
      place,
      span,
      ["outcome", "search", "failed", "cursor"],
      { limit: String(PAGE_INCIDENTS) },
      signal,
    );
  const hasPeriod = !isReversed(place, span);
  const live = useLive(hasPeriod ? load : null, withParams(place, { open: null }), REFRESH_MS);
  return (
    <>
      <Controls place={place} span={span} hasSearch>
        <OutcomeFilter place={place} />
      </Controls>
      {hasPeriod && (
        <Loaded live={live}>
          {(page) => (
            <>
              <Warnings warnings={page.warnings} />
              {page.incidents.length > 0 && (
                <IncidentList
                  place={place}
                  session={session}
                  page={page}
                  period={periodOf(place, span)}
                />
              )}
              {page.incidents.length === 0 && (
                <Empty title="No incidents match">
                  Choose a longer period, or remove a filter.
                </Empty>
              )}
              <Pager place={place} page={page} />
            </>
          )}
        </Loaded>
      )}
    </>
  );
}
