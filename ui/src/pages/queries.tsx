/* The Queries page lists the active and the most expensive queries of one server. A user with the
 * admin role can cancel an active query. */
import { useState } from "preact/hooks";
import { get1, send, useLive } from "../api";
import { Empty, ErrorMessage, Loaded, Time } from "../parts";
import { type Place, go, withParams } from "../router";
import { span } from "../time";
import type { Session } from "../types";

/* Times are Unix seconds, and the step is 0 for an instant query. */
interface Query {
  query: string;
  truncated: boolean;
  client?: string;
  ruleGroup?: string;
  start: number;
  end: number;
  step: number;
  startedAt: number;
  durationSeconds: number;
}
interface ActiveQuery extends Query {
  id: string;
  state: "queued" | "running" | "cancelling";
}
interface FinishedQuery extends Query {
  peakMemoryBytes: number;
  samples: number;
  error?: string;
}

const RANKINGS = { byDuration: "Duration", byMemory: "Memory", bySamples: "Samples" };
type Ranking = keyof typeof RANKINGS;
type Queries = { active: ActiveQuery[]; activeCount: number } & Record<Ranking, FinishedQuery[]>;

const REFRESH_MS = 2000;

const duration = (seconds: number) =>
  seconds < 1 ? `${(seconds * 1000).toFixed(1)} ms` : `${seconds.toFixed(1)} s`;

const memory = (bytes: number) =>
  bytes < 2 ** 20 ? `${Math.ceil(bytes / 2 ** 10)} KiB` : `${(bytes / 2 ** 20).toFixed(1)} MiB`;

function Origin({ of: q }: { of: Query }) {
  const kind = q.step
    ? `Range of ${span((q.end - q.start) * 1000)} with a step of ${q.step} s`
    : "Instant query";
  const source = q.ruleGroup ? `rule group ${q.ruleGroup}` : q.client;
  return (
    <span class="dim">
      {kind}
      {source && ` from ${source}`}, started <Time at={q.startedAt * 1000} ago />
    </span>
  );
}

const Expression = ({ of: q }: { of: Query }) => (
  <code style={{ overflowWrap: "anywhere", whiteSpace: "pre-wrap" }}>
    {q.query}
    {q.truncated && "…"}
  </code>
);

function Active(p: { queries: Queries; mayCancel: boolean; refresh: () => void }) {
  const { active, activeCount } = p.queries;
  const [error, setError] = useState("");
  const cancel = (id: string) =>
    send("DELETE", `api/v1/status/queries/${id}`)
      .then(
        () => setError(""),
        (e: Error) => setError(`The query was not cancelled: ${e.message}`),
      )
      .then(p.refresh);
  return (
    <section id="active-queries">
      <h2>Active queries</h2>
      <ErrorMessage text={error} />
      {!active.length && <Empty>No query is running.</Empty>}
      <ul class="rows">
        {active.map((q) => (
          <li class="row" key={q.id}>
            <div class="head">
              <b>{duration(q.durationSeconds)}</b>
              <span>{q.state}</span>
              <Origin of={q} />
              {p.mayCancel && (
                <button disabled={q.state === "cancelling"} onClick={() => cancel(q.id)}>
                  Cancel
                </button>
              )}
            </div>
            <Expression of={q} />
          </li>
        ))}
      </ul>
      {activeCount > active.length && (
        <p class="dim">
          The list shows the oldest {active.length} of {activeCount} queries.
        </p>
      )}
    </section>
  );
}

function Expensive({ queries, place }: { queries: Queries; place: Place }) {
  const rankings = Object.keys(RANKINGS) as Ranking[];
  const chosen = rankings.find((r) => r === place.params.get("sort")) ?? "byDuration";
  return (
    <section id="expensive-queries">
      <h2>Most expensive queries of the last hour</h2>
      <div class="tools">
        {rankings.map((sort) => (
          <button aria-pressed={sort === chosen} onClick={() => go(withParams(place, { sort }))}>
            {RANKINGS[sort]}
          </button>
        ))}
      </div>
      {!queries[chosen].length && <Empty>No query has been recorded.</Empty>}
      <ul class="rows">
        {queries[chosen].map((q) => (
          <li class="row">
            <div class="head">
              <b>{duration(q.durationSeconds)}</b>
              {q.peakMemoryBytes > 0 && <span>{memory(q.peakMemoryBytes)}</span>}
              {q.samples > 0 && <span>{q.samples.toLocaleString()} samples</span>}
              <Origin of={q} />
            </div>
            <Expression of={q} />
            {q.error && <div class="trouble">{q.error}</div>}
          </li>
        ))}
      </ul>
    </section>
  );
}

export default function QueriesPage({ place, session }: { place: Place; session: Session }) {
  const live = useLive((signal) => get1<Queries>("status/queries", signal), "queries", REFRESH_MS);
  return (
    <Loaded live={live}>
      {({ data }) => (
        <>
          <Active queries={data} mayCancel={session.roles.includes("admin")} refresh={live.again} />
          <Expensive queries={data} place={place} />
        </>
      )}
    </Loaded>
  );
}
