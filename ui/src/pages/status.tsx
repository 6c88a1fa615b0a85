/* The Status and TSDB pages: cluster consistency, receiver health, runtime information and
 * cardinality. */
import { get, get1, useLive } from "../api";
import { equals, showFilter } from "../matchers";
import { Loaded, Time, Words } from "../parts";
import { span } from "../time";
import type { AlertmanagerStatus, Cluster, Event, Matcher, Replica, Session } from "../types";
import { Heartbeats } from "./heartbeats";

export function StatusTabs({ session, current }: { session: Session; current: string }) {
  const tabs = {
    Status: "status",
    Configuration: "config",
    Flags: "flags",
    ...(session.metrics && { TSDB: "tsdb-status", Alertmanagers: "alertmanager-discovery" }),
    ...(session.metrics && { Queries: "#/queries" }),
    "Server metrics": "metrics",
  };
  return (
    <div class="tabs">
      {Object.entries(tabs).map(([title, href]) => (
        <a href={href} aria-current={title === current ? "page" : undefined}>
          {title}
        </a>
      ))}
    </div>
  );
}

export function StatusPage({ session }: { session: Session }) {
  return (
    <>
      {session.alerts && <Replicas />}
      {session.alerts && <Heartbeats />}
      {session.alerts && <Receivers />}
      {session.alerts && <Alerting />}
      {session.metrics && <Server />}
    </>
  );
}

function Replicas() {
  const live = useLive((signal) => get<Cluster>("api/v2/tocsin/cluster", signal), "cluster");
  return (
    <section class="card">
      <h1>Cluster</h1>
      <Loaded live={live}>
        {(c) => (
          <>
            <p>
              {c.status === "disabled" ? (
                "Clustering is disabled: --cluster.listen-address is empty."
              ) : c.consistent ? (
                `${c.replicas.length === 1 ? "One replica" : `${c.replicas.length} replicas in sync`}, ${c.status}.`
              ) : (
                <span class="trouble">
                  Replicas with a problem: {c.replicas.filter((r) => r.problems.length).length} of{" "}
                  {c.replicas.length}.
                </span>
              )}
            </p>
            <div class="scroll" tabIndex={0}>
              <table class="replicas">
                <thead>
                  <tr>
                    <th>replica</th>
                    <th>name or address</th>
                    <th>version</th>
                    <th>configuration</th>
                    <th>rules</th>
                    <th>silences</th>
                    <th>alerts</th>
                    <th>clock offset</th>
                    <th>last seen</th>
                  </tr>
                </thead>
                <tbody>
                  {c.replicas.map((r) => (
                    <ReplicaRow r={r} />
                  ))}
                </tbody>
              </table>
            </div>
            {c.components.map(({ name, ok, at }) => (
              <p class={ok ? "dim" : "trouble"}>
                {name} configuration {ok ? "loaded" : "rejected"} <Time at={at} />
              </p>
            ))}
          </>
        )}
      </Loaded>
    </section>
  );
}
/* Returns a replica's display name. Without --cluster.peer-name, the name is 26 random
 * characters that change at every start, so the address is shown instead. */
export const replicaName = (r: Replica) =>
  /^[\dA-Z]{26}$/.test(r.name) ? r.address : r.name || "this replica";

function ReplicaRow({ r }: { r: Replica }) {
  const clock = (r.clockOffsetSeconds ?? 0) * 1000;
  return (
    <tr>
      <td>
        <span class={`health ${r.problems.length ? "down" : "up"}`} aria-hidden="true">
          {r.problems.length ? "✖" : "●"}
        </span>{" "}
        <b>{replicaName(r)}</b>
        {r.self && r.name && " (this replica)"}
        {r.problems.length > 0 && <div class="trouble">{r.problems.join(", ")}</div>}
      </td>
      <td>{replicaName(r) === r.address ? r.name : r.address}</td>
      {r.version ? (
        <>
          <td>{r.version}</td>
          <td>
            <code>{r.configuration?.slice(-6)}</code>
          </td>
          <td>{r.rules ?? "–"}</td>
          <td>{r.silences}</td>
          <td>{r.alerts}</td>
          <td>
            {Math.abs(clock) < 100 ? "±0" : `${clock > 0 ? "+" : "−"}${span(Math.abs(clock))}`}
          </td>
          <td>{r.self ? "now" : `${span((r.lastSeenAgeSeconds ?? 0) * 1000)} ago`}</td>
        </>
      ) : (
        <td colSpan={7} class="dim">
          Alertmanager peer (no details available)
        </td>
      )}
    </tr>
  );
}

/* Shows the result of each integration's last notification attempt on any replica. */
function Receivers() {
  const live = useLive(
    (signal) =>
      get<{ events: Event[] }>(
        "api/v2/tocsin/events?kind=notification&latest=true&limit=1000",
        signal,
      ),
    "receivers",
    30_000,
  );
  const last = new Map<string, Event>();
  for (const e of live.data?.events ?? [])
    if (e.receiver && !last.has(e.receiver)) last.set(e.receiver, e);
  return (
    <section class="card">
      <h1>Receivers</h1>
      <Loaded live={live}>
        {() =>
          last.size === 0 ? (
            <p class="dim">No notifications have been sent yet.</p>
          ) : (
            <ul class="plain">
              {[...last]
                .sort(([, a], [, b]) => Number(a.ok) - Number(b.ok))
                .map(([name, e]) => (
                  <li class={e.ok ? "" : "trouble"}>
                    <span aria-hidden="true">{e.ok ? "✓" : "✖"}</span> <b>{name}</b>{" "}
                    <Time at={e.at} /> {e.error}
                  </li>
                ))}
            </ul>
          )
        }
      </Loaded>
    </section>
  );
}

function Alerting() {
  const live = useLive((signal) => get<AlertmanagerStatus>("api/v2/status", signal), "status");
  return (
    <section class="card">
      <h1>This replica</h1>
      <Loaded live={live}>
        {(s) => (
          <p>
            Up since <Time at={s.uptime} />, compatible with Alertmanager {s.versionInfo.version}.
          </p>
        )}
      </Loaded>
    </section>
  );
}

function Server() {
  const live = useLive(
    async (signal) => ({
      ...(await get1<Record<string, unknown>>("status/runtimeinfo", signal)).data,
      ...(await get1<Record<string, unknown>>("status/buildinfo", signal)).data,
    }),
    "runtime",
  );
  return (
    <section class="card">
      <h1>Storage and runtime</h1>
      <Loaded live={live}>{(d) => <Facts of={d} />}</Loaded>
    </section>
  );
}
/* The fields to display and their labels. The API's Go-specific fields are omitted. */
const FACTS = {
  version: "compatible with Prometheus",
  revision: "revision",
  hostname: "host",
  CWD: "working directory",
  startTime: "up since",
  lastConfigTime: "configuration loaded",
  reloadConfigSuccess: "last reload successful",
  storageRetention: "retention",
  corruptionCount: "WAL corruptions",
};
const Facts = ({ of }: { of: Record<string, unknown> }) => (
  <table class="pairs">
    <tbody>
      {Object.entries(FACTS)
        .filter(([k]) => (of[k] ?? "") !== "")
        .map(([k, name]) => (
          <tr>
            <th scope="row">{name}</th>
            <td>
              {of[k] === true ? (
                "yes"
              ) : of[k] === false ? (
                <b class="trouble">no</b>
              ) : (
                <Words text={String(of[k])} />
              )}
            </td>
          </tr>
        ))}
    </tbody>
  </table>
);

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
const largest = (by: string, m: Matcher) =>
  `query?g0.expr=${encodeURIComponent(`sort_desc(topk(20, count by (${by}) (${showFilter([m])})))`)}&g0.tab=table`;
const seriesWithLabel = (label: string) =>
  largest("__name__", { ...equals(label, ""), isEqual: false });
export function TsdbPage() {
  const live = useLive((signal) => get1<Tsdb>("status/tsdb?limit=20", signal), "tsdb");
  return (
    <Loaded live={live}>
      {({ data: d }) => (
        <>
          <p>
            <b>{d.headStats.numSeries.toLocaleString()}</b> series,{" "}
            {d.headStats.chunkCount.toLocaleString()} chunks,{" "}
            {d.headStats.numLabelPairs.toLocaleString()} label pairs
            {d.headStats.numSeries > 0 && (
              <>
                {" "}
                since <Time at={d.headStats.minTime} />
              </>
            )}
          </p>
          <Bars
            title="Series by metric"
            stats={d.seriesCountByMetricName}
            link={(n) => largest("job, instance", equals("__name__", n))}
          />
          <Bars
            title="Values by label"
            stats={d.labelValueCountByLabelName}
            link={seriesWithLabel}
          />
          <Bars title="Bytes by label" stats={d.memoryInBytesByLabelName} link={seriesWithLabel} />
          <Bars
            title="Series by label and value"
            stats={d.seriesCountByLabelValuePair}
            link={(n) => largest("__name__", equals(n.split("=")[0], n.slice(n.indexOf("=") + 1)))}
          />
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
  const most = stats[0]?.value || 1;
  return (
    <section class="card">
      <h2>{title}</h2>
      <table class="bar-table">
        <tbody>
          {stats.map((s) => (
            <tr>
              <th scope="row">
                <a href={link(s.name)}>{s.name}</a>
              </th>
              <td>{s.value.toLocaleString()}</td>
              <td class="bar">
                <meter min={0} max={most} value={s.value} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}
