/* The TSDB page: the size and the cardinality of the head. */
import "../preloaded";
import { getV1, useLive } from "../api";
import { equals, formatFilter } from "../matchers";
import { Loaded, Time } from "../parts";
import { now } from "../time";
import type { Matcher } from "../types";

interface Stat {
  name: string;
  value: number;
}
interface Tsdb {
  headStats: {
    numSeries: number;
    numLabelPairs: number;
    chunkCount: number;
    minTime: number;
    maxTime: number;
  };
  seriesCountByMetricName: Stat[];
  labelValueCountByLabelName: Stat[];
  memoryInBytesByLabelName: Stat[];
  seriesCountByLabelValuePair: Stat[];
}

/* The statistics include the series that have ended since `sinceMs`, so the query does too. */
function topSeriesLink(by: string, matcher: Matcher, sinceMs: number) {
  const minutes = Math.ceil(Math.max(now() - sinceMs, 0) / 60_000) + 5;
  const series = `last_over_time(${formatFilter([matcher])}[${minutes}m])`;
  return `query?g0.expr=${encodeURIComponent(`sort_desc(topk(20, count by (${by}) (${series})))`)}&g0.tab=table`;
}

export function TsdbPage() {
  const live = useLive((signal) => getV1<Tsdb>("status/tsdb?limit=20", signal), "tsdb");
  const sinceMs = live.data?.data.headStats.minTime ?? 0;
  const seriesWithLabel = (label: string) =>
    topSeriesLink("__name__", { ...equals(label, ""), isEqual: false }, sinceMs);
  return (
    <Loaded live={live}>
      {({ data: tsdb }) => (
        <>
          <p>
            <b>{tsdb.headStats.numSeries.toLocaleString()}</b> series,{" "}
            {tsdb.headStats.chunkCount.toLocaleString()} chunks,{" "}
            {tsdb.headStats.numLabelPairs.toLocaleString()} label pairs
            {tsdb.headStats.numSeries > 0 && (
              <>
                {" "}
                since <Time at={tsdb.headStats.minTime} />
              </>
            )}
          </p>
          <div class="cards">
            <Bars
              title="Series by metric"
              stats={tsdb.seriesCountByMetricName}
              link={(name) => topSeriesLink("job, instance", equals("__name__", name), sinceMs)}
            />
            <Bars
              title="Values by label"
              stats={tsdb.labelValueCountByLabelName}
              link={seriesWithLabel}
            />
            <Bars
              title="Bytes by label"
              stats={tsdb.memoryInBytesByLabelName}
              link={seriesWithLabel}
            />
            <Bars
              title="Series by label and value"
              stats={tsdb.seriesCountByLabelValuePair}
              link={(name) =>
                topSeriesLink(
                  "__name__",
                  equals(name.split("=")[0], name.slice(name.indexOf("=") + 1)),
                  sinceMs,
                )
              }
            />
          </div>
        </>
      )}
    </Loaded>
  );
}
function Bars({
  title,
  stats,
  link,
}: {
  title: string;
  stats: Stat[];
  link: (name: string) => string;
}) {
  const maxValue = stats[0]?.value || 1;
  return (
    <section class="card">
      <h2>{title}</h2>
      <table class="bar-table">
        <tbody>
          {stats.map((stat) => (
            <tr>
              <th scope="row">
                <a href={link(stat.name)}>{stat.name}</a>
              </th>
              <td>{stat.value.toLocaleString()}</td>
              <td class="bar">
                <meter min={0} max={maxValue} value={stat.value} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}
