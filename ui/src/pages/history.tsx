/* The History page. A timeline shows when each alert name fired and when notifications were sent.
 * The server aggregates it from all events of the period. A table below it lists one page of them. */
import { useState } from "preact/hooks";
import { get, useLive, useTocsinApi } from "../api";
import { alertText } from "../naming";
import { Empty, Loaded, Time, ServerText } from "../parts";
import { type Place, withParams } from "../router";
import { DAY_MS, formatDuration, formatIso, now, parseDuration } from "../time";
import type { HistoryEvent } from "../types";
import {
  type Report,
  type Row,
  Controls,
  Coverage,
  MoreRows,
  NameLink,
  Plot,
  ROWS_MAX,
  TimeAxis,
  apiParams,
  formatCount,
  select,
} from "./history_parts";

const KINDS = {
  alert: "alerts",
  group: "groups",
  notification: "notifications",
  silence: "silences",
  cluster: "cluster",
  missed: "missed incidents",
};
const LANES_DEFAULT = 12;
const PAGE_EVENTS = 50;

/* Shortens very long words by removing the middle, which is the least distinctive part. */
const shortened = (text: string) =>
  text.replace(/\S{120,}/g, (word) => `${word.slice(0, 40)}…${word.slice(-20)}`);

/* In an event about one alert, replaces the label set by the name of the alert. */
const textOf = ({ kind, text, labels }: HistoryEvent) =>
  kind === "alert"
    ? text.replace(/\{(?:[^"}]|"(?:[^"\\]|\\.)*")*\}/, () => alertText(labels))
    : text;

interface Run {
  event: HistoryEvent; // the newest one
  times: number;
  since: string;
}

/* Collapses repeated identical events for one alert or notification target into one row, even if
 * unrelated events occur between them. */
function runsOf(events: HistoryEvent[]): Run[] {
  const runs: Run[] = [];
  const lastRuns = new Map<string, Run>();
  for (const event of events) {
    const subject = (event.groupId ?? JSON.stringify(event.labels)) + (event.receiver ?? "");
    const last = lastRuns.get(subject);
    if (last?.event.text === event.text) {
      last.times++;
      last.since = event.at;
    } else {
      const run = { event, times: 1, since: event.at };
      runs.push(run);
      lastRuns.set(subject, run);
    }
  }
  return runs;
}

const peakOf = (row: Row) => Math.max(...row.series.firing);

/* Draws the number of all firing alerts on a linear scale, on which a storm stands out. */
function FiringChart({ place, report }: { place: Place; report: Report }) {
  const { firing } = report.total.series;
  const peak = peakOf(report.total);
  const area = firing.map((count, i) =>
    count ? `M${i} 100v-${Math.max(2, (100 * count) / peak)}h1V100` : "",
  );
  return (
    <div class="firing-chart">
      <div>
        All alerts
        <b>{formatCount(peak)}</b>
        <span class="dim">firing at the peak</span>
      </div>
      <Plot
        place={place}
        report={report}
        label={`Firing alerts over time, at most ${peak}`}
        describe={(i) => [`${formatCount(firing[i])} firing`]}
      >
        <path class="fires" d={area.join("")} />
      </Plot>
    </div>
  );
}

/* Draws one row of the timeline. All rows have the same scale. Any firing fills a quarter of the
 * height, so that the time before a storm does not look quiet. */
function Lane({ place, report, row }: { place: Place; report: Report; row: Row }) {
  const { firing, notifications, failures } = row.series;
  const peak = Math.max(...report.alerts.rows.map(peakOf));
  const area = firing.map((count, i) =>
    count ? `M${i} 100v-${25 + 75 * Math.sqrt(count / peak)}h1V100` : "",
  );
  const markWidth = Math.min(0.5, firing.length / 200);
  const marks = (counts: number[], style: string, offset: number) =>
    counts.map(
      (count, i) =>
        count > 0 && <rect class={style} x={i + offset} width={markWidth} y={60} height={40} />,
    );
  const describe = (i: number) => [
    ...(firing[i] ? [`${formatCount(firing[i])} firing`] : []),
    `${formatCount(notifications[i])} sent, ${formatCount(failures[i])} failed`,
  ];
  return (
    <Plot
      place={place}
      report={report}
      label={`Firings: ${row.firings}, notifications: ${row.notifications}, failures: ${row.failures}`}
      describe={describe}
    >
      <path class="fires" d={area.join("")} />
      {marks(notifications, "sent", 0.5 - markWidth)}
      {marks(failures, "refused", 0.5)}
    </Plot>
  );
}

function Timeline({ place, span }: { place: Place; span: string }) {
  const [limit, setLimit] = useState(LANES_DEFAULT);
  const params = apiParams(place, ["receiver", "from", "to"], {
    since: span,
    sort: "firings",
    buckets: "200",
    limit: String(limit),
  });
  return (
    <Loaded live={useTocsinApi<Report>("noise?" + params)}>
      {(report) => (
        <>
          <Coverage report={report} />
          {report.alerts.count > 0 && (
            <section class="history-panel">
              <div class="history-head">
                <h2>{place.params.has("receiver") ? "Most notified" : "Most alerts"}</h2>
                <MoreRows
                  ranking={report.alerts}
                  noun="alert names"
                  expand={() => setLimit(ROWS_MAX)}
                />
              </div>
              <FiringChart place={place} report={report} />
              <table class="lanes">
                <tbody>
                  {report.alerts.rows.map((row) => (
                    <tr key={row.name}>
                      <th scope="row">
                        <NameLink place={place} name={row.name} span={span} />
                      </th>
                      <td>
                        <Lane place={place} report={report} row={row} />
                      </td>
                    </tr>
                  ))}
                  <tr>
                    <td />
                    <td>
                      <TimeAxis report={report} />
                    </td>
                  </tr>
                </tbody>
              </table>
              <div class="history-legend">
                <span>
                  <i class="fires" /> firing
                </span>
                <span>
                  <i class="sent" /> sent
                </span>
                <span>
                  <i class="refused" /> failed
                </span>
                <span>drag to zoom</span>
              </div>
            </section>
          )}
        </>
      )}
    </Loaded>
  );
}

interface MissedIncident {
  beganAt: string;
  endedAt: string;
  outcome: "missed" | "unknown";
  receiver: string;
  reason: string;
  fingerprint: string;
  labels: Record<string, string>;
}

/* The page has incidents if it was requested with kind=missed. */
interface EventPage {
  events: HistoryEvent[] | MissedIncident[];
  next?: string;
}

/* The URL has the cursor of each page up to the current one, which allows going back. */
function Pager({ place, page }: { place: Place; page: EventPage }) {
  const cursors = place.params.getAll("cursor");
  const skipped = cursors.length * PAGE_EVENTS;
  if (!skipped && !page.next) return null;
  return (
    <div class="tools">
      {page.events.length > 0 && (
        <span class="dim">
          Showing events {skipped + 1} to {skipped + page.events.length}.
          {page.next && " Older events exist."}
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

const EventRow = ({ event, times, since }: Run) => (
  <tr class={event.ok ? "" : "bad"}>
    <td>
      <Time at={event.at} seconds />
    </td>
    <td>{event.kind}</td>
    <td title={event.text}>
      <ServerText text={shortened(textOf(event))} />
      {times > 1 && (
        <b>
          {" "}
          {times} times since <Time at={since} seconds />
        </b>
      )}
    </td>
    <td class="dim">{event.host ?? event.node}</td>
  </tr>
);

const MissedRow = ({ incident }: { incident: MissedIncident }) => (
  <tr class={incident.outcome === "missed" ? "bad" : ""}>
    <td>
      <Time at={incident.beganAt} seconds />
    </td>
    <td>{incident.outcome}</td>
    <td>
      <b>
        {Object.keys(incident.labels).length ? alertText(incident.labels) : incident.fingerprint}
      </b>
      <br />
      {incident.receiver}: {shortened(incident.reason)}
    </td>
    <td class="dim">
      lasted {formatDuration(Date.parse(incident.endedAt) - Date.parse(incident.beganAt))}
    </td>
  </tr>
);

const areMissed = (events: EventPage["events"]): events is MissedIncident[] =>
  "outcome" in events[0];

function Events({ place, span }: { place: Place; span: string }) {
  const kind = place.params.get("kind");
  const load = (signal: AbortSignal) => {
    const to = Date.parse(place.params.get("to") ?? "") || now();
    const params = apiParams(
      place,
      ["receiver", "from", "to", "kind", "failed", "group", "fingerprint", "cursor"],
      { from: formatIso(to - (parseDuration(span) ?? DAY_MS)), limit: String(PAGE_EVENTS) },
    );
    return get<EventPage>("api/v2/tocsin/events?" + params, signal);
  };
  return (
    <section class="history-panel">
      <div class="history-head">
        <h2>Events</h2>
        <div class="tools">
          {Object.entries(KINDS).map(([value, name]) => (
            <button
              aria-pressed={kind === value}
              onClick={() => select(place, { kind: kind === value ? null : value })}
            >
              {name}
            </button>
          ))}
        </div>
      </div>
      <Loaded live={useLive(load, place.query)}>
        {(page) => (
          <>
            <Pager place={place} page={page} />
            {page.events.length ? (
              <table class="events">
                <tbody>
                  {areMissed(page.events)
                    ? page.events.map((incident) => <MissedRow incident={incident} />)
                    : runsOf(page.events).map((run) => <EventRow {...run} />)}
                </tbody>
              </table>
            ) : (
              <Empty title="No events match">
                {kind === "missed" && "An incident is listed here only after it has ended. "}Choose
                a longer period, or remove a filter.
              </Empty>
            )}
            {page.next && <Pager place={place} page={page} />}
          </>
        )}
      </Loaded>
    </section>
  );
}

export default function HistoryPage({ place }: { place: Place }) {
  const span = place.params.get("span") ?? "1d";
  return (
    <>
      <Controls place={place} span={span} />
      {place.params.get("kind") !== "missed" && <Timeline place={place} span={span} />}
      <Events place={place} span={span} />
    </>
  );
}
