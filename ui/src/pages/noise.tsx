/* The Noise page. It ranks alert names and receivers by notifications, flaps and the time to
 * acknowledge, and charts the notifications over time. The server computes all figures. */
import "../preloaded";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { get, useLive } from "../api";
import { Empty, Loaded } from "../parts";
import type { Place } from "../router";
import { formatDuration } from "../time";
import {
  type Ranking,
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
  formatLength,
  getIncidents,
  isReversed,
  select,
  selectionLink,
} from "./history_parts";

const REFRESH_MS = 60_000;
const ROWS_DEFAULT = 15;
const CHART_RECEIVERS_MAX = 5;

/* The least height of a bar, in percent, so that a storm does not hide the other periods. */
const BAR_HEIGHT_MIN = 3;

/* Formats a duration that is 0 if it does not apply. */
const formatOptional = (ms: number) => (ms ? formatLength(ms) : "–");

interface Column {
  sort: string;
  title: string;
  meaning: string;
  text: (row: Row) => string;
}
const COLUMNS: Column[] = [
  {
    sort: "notifications",
    title: "Notifications",
    meaning: "sent by the replicas that share their history",
    text: (row) => formatCount(row.notifications),
  },
  {
    sort: "firings",
    title: "Firings",
    meaning: "times an alert started",
    text: (row) => formatCount(row.firings),
  },
  {
    sort: "flaps",
    title: "Flaps",
    meaning: "fired again within 30m",
    text: (row) => formatCount(row.flaps),
  },
  {
    sort: "acks",
    title: "Acks",
    meaning: "of notified alerts",
    text: (row) => formatCount(row.acks),
  },
  {
    sort: "ack-time",
    title: "Ack time",
    meaning: "median, once notified",
    text: (row) => formatOptional(row.medianAckMs),
  },
  {
    sort: "failures",
    title: "Failures",
    meaning: "delivery errors",
    text: (row) => formatCount(row.failures),
  },
];
const FIRING_TIME: Column = {
  sort: "firing-time",
  title: "Firing time",
  meaning: "while any alert of this name fired",
  text: (row) => formatOptional(row.firingMs),
};

const formatDelay = (ms: number) => (ms < 1000 ? "< 1s" : formatOptional(ms));

const UNNOTIFIED = [
  ["Missed", "reached nobody"],
  ["Unknown", "evidence is missing"],
  ["Waiting", "firing and not notified yet"],
];

/* Counts the list to which it links. The report leaves out the incidents that have not ended. */
function UnnotifiedTile({
  place,
  span,
  title,
  meaning,
}: {
  place: Place;
  span: string;
  title: string;
  meaning: string;
}) {
  const outcome = title.toLowerCase();
  const link = selectionLink("history", place, { outcome, span });
  const { data } = useLive(
    (signal) => getIncidents<{ total: number }>(place, span, [], { outcome, limit: "1" }, signal),
    link,
    REFRESH_MS,
  );
  return (
    <li class="history-panel">
      <a href={link}>{title}</a> <b>{data ? formatCount(data.total) : "–"}</b>{" "}
      <small class="dim">{meaning}</small>
    </li>
  );
}

function Outcomes({ place, span, report }: { place: Place; span: string; report: Report }) {
  const { notified, muted, brief } = report.total.incidents;
  return (
    <ul class="noise-totals">
      <li class="history-panel">
        Notified <b>{formatCount(notified)}</b>{" "}
        <small class="dim">
          incident{notified !== 1 && "s"}, in {formatCount(report.total.notifications)} message
          {report.total.notifications !== 1 && "s"}
        </small>
      </li>
      <li class="history-panel">
        Muted <b>{formatCount(muted)}</b> <small class="dim">until they ended</small>
      </li>
      <li class="history-panel">
        Brief <b>{formatCount(brief)}</b> <small class="dim">ended before the first flush</small>
      </li>
      {UNNOTIFIED.map(([title, meaning]) => (
        <UnnotifiedTile place={place} span={span} title={title} meaning={meaning} />
      ))}
      {report.medianDelayMs !== undefined && (
        <li class="history-panel">
          First notified after <b>{formatDelay(report.medianDelayMs)}</b>{" "}
          <small class="dim">median; longest {formatDelay(report.longestDelayMs!)}</small>
        </li>
      )}
    </ul>
  );
}

/* Charts the notifications, stacked by receiver. Alert names cannot be stacked, because one
 * notification can have several. */
function Chart({ place, report }: { place: Place; report: Report }) {
  const totals = report.total.series.notifications;
  const layers = report.receivers.rows
    .filter((row) => row.notifications)
    .sort((a, b) => b.notifications - a.notifications)
    .slice(0, CHART_RECEIVERS_MAX)
    .map((row) => ({ name: row.name, counts: row.series.notifications }));
  const stacked = (layersCount: number, bucket: number) =>
    layers.slice(0, layersCount).reduce((sum, layer) => sum + layer.counts[bucket], 0);
  const others = totals.map((total, bucket) => total - stacked(layers.length, bucket));
  if (others.some(Boolean)) layers.push({ name: "other receivers", counts: others });

  // The axis ends at a round number whose half is also whole.
  const peak = Math.max(2, ...totals);
  const unit = Math.max(2, 10 ** Math.floor(Math.log10(peak)));
  const axisMax = Math.ceil(peak / unit) * unit;
  const title = `Notifications per ${formatDuration(report.stepMs)}`;
  const describe = (bucket: number) =>
    layers.map((layer) => `${layer.name}: ${formatCount(layer.counts[bucket])}`);
  return (
    <section class="history-panel">
      <div class="history-head">
        <h2>{title}</h2>
        <span class="history-legend">
          {layers.map((layer, i) => (
            <span>
              <i class={`layer${i}`} /> {layer.name}
            </span>
          ))}
        </span>
      </div>
      <div class="noise-chart">
        <div class="count-axis">
          {[axisMax, axisMax / 2, 0].map((count) => (
            <span>{formatCount(count)}</span>
          ))}
        </div>
        <Plot place={place} report={report} label={title} describe={describe}>
          <path class="gridline" d={`M0 0H${totals.length}M0 50H${totals.length}`} />
          {layers.map((layer, i) =>
            layer.counts.map((count, bucket) => {
              if (!count) return null;
              const scale = Math.max(100 / axisMax, BAR_HEIGHT_MIN / totals[bucket]);
              return (
                <rect
                  class={`layer${i}`}
                  x={bucket + 0.1}
                  width={0.8}
                  y={100 - scale * stacked(i + 1, bucket)}
                  height={scale * count}
                />
              );
            }),
          )}
        </Plot>
        <TimeAxis report={report} />
      </div>
    </section>
  );
}

function Trend({ counts }: { counts: number[] }) {
  const peak = Math.max(...counts);
  const bars = counts.map((count, i) => (count ? `M${i} 10v-${2 + (8 * count) / peak}h.8V10` : ""));
  return (
    <svg viewBox={`0 0 ${counts.length} 10`} preserveAspectRatio="none" aria-hidden="true">
      <path class="layer0" d={bars.join("")} />
    </svg>
  );
}

function RankingTable({
  place,
  noun,
  ranking,
  columns,
  link,
  expand,
}: {
  place: Place;
  noun: string;
  ranking: Ranking;
  columns: Column[];
  link: (name: string) => ComponentChildren;
  expand: () => void;
}) {
  const sort = place.params.get("sort") ?? "notifications";
  if (!ranking.count) return null;
  return (
    <section class="history-panel">
      <div class="history-head">
        <h2>By {noun}</h2>
        <MoreRows ranking={ranking} noun={noun + "s"} expand={expand} />
      </div>
      <div class="scroll">
        <table class="noise-ranking">
          <thead>
            <tr>
              <th>Name</th>
              <th class="trend">Notifications over time</th>
              {columns.map((column) => (
                <th aria-sort={column.sort === sort ? "descending" : undefined}>
                  <button
                    class="quiet"
                    title={column.meaning}
                    onClick={() => select(place, { sort: column.sort })}
                  >
                    {column.title}
                    {column.sort === sort && <span aria-hidden="true">↓</span>}
                  </button>
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {ranking.rows.map((row) => (
              <tr>
                <th scope="row">{link(row.name)}</th>
                <td class="trend">
                  <Trend counts={row.series.notifications} />
                </td>
                {columns.map((column) => (
                  <td>{column.text(row)}</td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </section>
  );
}

export default function NoisePage({ place }: { place: Place }) {
  const span = place.params.get("span") ?? "1w";
  const [limit, setLimit] = useState(ROWS_DEFAULT);
  const params = apiParams(place, ["receiver", "from", "to", "sort"], {
    since: span,
    buckets: "90",
    limit: String(limit),
  });

  // The previous report stays on the page while one with another order or limit loads.
  const hasPeriod = !isReversed(place, span);
  const live = useLive(
    hasPeriod ? (signal) => get<Report>("api/v2/tocsin/noise?" + params, signal) : null,
    selectionLink("noise", place),
    REFRESH_MS,
    params.toString(),
  );
  const expand = () => setLimit(ROWS_MAX);
  return (
    <>
      <Controls place={place} span={span} />
      {hasPeriod && (
        <Loaded live={live}>
          {(report) => (
            <>
              <Coverage report={report} />
              <Outcomes place={place} span={span} report={report} />
              {report.total.notifications ? (
                <Chart place={place} report={report} />
              ) : (
                <Empty title="No notifications are recorded for this period">
                  Choose a longer period, or remove a filter.
                </Empty>
              )}
              <RankingTable
                place={place}
                noun="alert name"
                ranking={report.alerts}
                columns={place.params.has("receiver") ? COLUMNS : [...COLUMNS, FIRING_TIME]}
                link={(name) => <NameLink place={place} name={name} span={span} />}
                expand={expand}
              />
              <RankingTable
                place={place}
                noun="receiver"
                ranking={report.receivers}
                columns={COLUMNS}
                link={(receiver) => (
                  <a href={selectionLink("noise", place, { receiver })}>{receiver}</a>
                )}
                expand={expand}
              />
            </>
          )}
        </Loaded>
      )}
    </>
  );
}
