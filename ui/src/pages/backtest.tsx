/* The Backtest page. It starts a backtest, polls its progress and compares the two configurations. */
import { useEffect, useState } from "preact/hooks";
import { getV1, postV1, send } from "../api";
import { Empty, ErrorMessage } from "../parts";
import type { Place } from "../router";
import { formatTime, now, parseDuration } from "../time";
import type { Labels, Session } from "../types";

const SIDES = ["current", "proposed"] as const;
type Side = (typeof SIDES)[number];
type Figures = { count: number; timeline: number[]; emptySelectors?: string[] };
type Row = { name: string } & { [side in Side]?: Figures };
interface Report {
  start: string;
  end: string;
  alerts: Row[];
  receivers: Row[];
  notifications: {
    side: Side;
    time: string;
    receiver: string;
    groupLabels: Labels;
    firing: number;
    resolved: number;
  }[];
  truncated: boolean;
  warnings: string[];
}
interface Status {
  id: string;
  state: "running" | "done" | "failed" | "cancelled";
  progress: number;
  error?: string;
  report?: Report;
}

const POLL_MS = 400;
const cancel = (id: string) => send("DELETE", "api/v1/backtests/" + id).catch(() => {});

export function BacktestPage({ session }: { place: Place; session: Session }) {
  return (
    <>
      <h1>Backtest</h1>
      {session.roles.includes("admin") ? (
        <Backtest />
      ) : (
        <Empty>Running a backtest requires the admin role.</Empty>
      )}
    </>
  );
}

function Backtest() {
  const [rules, setRules] = useState("");
  const [config, setConfig] = useState("");
  const [period, setPeriod] = useState("1d");
  const [allRules, setAllRules] = useState(false);
  const [status, setStatus] = useState<Status>();
  const [error, setError] = useState("");
  const runningId = status?.state === "running" ? status.id : "";

  /* Leaving the page cancels the backtest, because nobody could see its report. */
  useEffect(() => {
    if (!runningId) return;
    let hasLeftPage = false,
      running = true;
    (async () => {
      while (running && !hasLeftPage) {
        await new Promise((resolve) => setTimeout(resolve, POLL_MS));
        const { data } = await getV1<Status>("backtests/" + runningId);
        running = data.state === "running";
        setStatus(data);
      }
    })().catch((e: Error) => {
      setError(e.message);
      setStatus(undefined);
    });
    return () => {
      hasLeftPage = true;
      if (running) cancel(runningId);
    };
  }, [runningId]);

  async function start() {
    const periodMs = parseDuration(period),
      end = now();
    setStatus(undefined);
    setError(periodMs ? "" : "Period: expected a duration such as 6h or 7d");
    if (!periodMs) return;
    const params = { rules, config, all_rules: `${allRules}`, start: `${(end - periodMs) / 1000}` };
    await postV1<Status>("backtests", params).then(
      (response) => setStatus(response.data),
      (e: Error) => setError(e.message),
    );
  }

  return (
    <>
      <p>Replay rules and routes over stored data. Nothing is sent or stored.</p>
      <form
        class="trial"
        onSubmit={(e) => {
          e.preventDefault();
          start();
        }}
      >
        <YamlField name="Rule file (empty for all loaded rules)" text={rules} set={setRules} />
        <YamlField name="Routing configuration (optional)" text={config} set={setConfig} />
        <label class="inline">
          Period until now
          <input size={6} value={period} onInput={(e) => setPeriod(e.currentTarget.value)} />
        </label>
        <label class="inline">
          <input type="checkbox" checked={allRules} onChange={() => setAllRules(!allRules)} />
          Include the other loaded groups
        </label>
        <div class="inline">
          <button class="primary" disabled={!!runningId}>
            Run backtest
          </button>
          {runningId && (
            <>
              <button type="button" onClick={() => cancel(runningId)}>
                Cancel
              </button>
              <progress aria-label="Progress" value={status?.progress} />
            </>
          )}
          <span role="status">
            {status?.state === "cancelled" && "The backtest was cancelled."}
            {status?.state === "done" && "The backtest is complete."}
          </span>
          <ErrorMessage text={error || (status?.error ?? "")} />
        </div>
      </form>
      {status?.report && <Result report={status.report} />}
    </>
  );
}

const YamlField = (props: { name: string; text: string; set: (text: string) => void }) => (
  <label>
    {props.name}
    <textarea
      rows={7}
      spellcheck={false}
      value={props.text}
      onInput={(e) => props.set(e.currentTarget.value)}
    />
  </label>
);

function Result({ report }: { report: Report }) {
  const listed = [...report.notifications].sort((a, b) => Date.parse(a.time) - Date.parse(b.time));
  return (
    <section class="trial-report">
      {report.warnings.map((text) => (
        <p class="warn">{text}</p>
      ))}
      <h2>Alerts that fired</h2>
      <Comparison report={report} rows={report.alerts} heading="Alert" />
      <h2>Notifications per receiver</h2>
      <Comparison report={report} rows={report.receivers} heading="Receiver" />
      <details>
        <summary>{report.truncated ? "First notifications" : "All notifications"}</summary>
        <ul>
          {listed.map((notification) => (
            <li>
              {formatTime(notification.time, true)}, {notification.side}:{" "}
              <b>{notification.receiver}</b>, {notification.firing} firing and{" "}
              {notification.resolved} resolved{" "}
              <code>{JSON.stringify(notification.groupLabels)}</code>
            </li>
          ))}
        </ul>
      </details>
    </section>
  );
}

function Comparison({ report, rows, heading }: { report: Report; rows: Row[]; heading: string }) {
  return (
    <table class="comparison">
      <thead>
        <tr>
          <th>{heading}</th>
          <th>Count</th>
          <th>
            {formatTime(report.start)} to {formatTime(report.end)}
          </th>
        </tr>
      </thead>
      {rows.map((row) => {
        const peak = Math.max(1, ...SIDES.flatMap((side) => row[side]?.timeline ?? []));
        return (
          <tbody>
            {SIDES.map((side, i) => (
              <tr>
                {i === 0 && (
                  <th rowSpan={2} scope="rowgroup">
                    {row.name}
                  </th>
                )}
                <td>
                  <b>{row[side]?.count ?? "–"}</b> {side}
                </td>
                <td class={side}>
                  <Timeline values={row[side]?.timeline} peak={peak} />
                  {row[side]?.emptySelectors?.map((selector) => (
                    <div class="warn selectors">
                      No series: <code>{selector}</code>
                    </div>
                  ))}
                </td>
              </tr>
            ))}
          </tbody>
        );
      })}
    </table>
  );
}

function Timeline({ values, peak }: { values?: number[]; peak: number }) {
  if (!values) return <span class="dim">not in this configuration</span>;
  const heights = values.map((v) => (v ? 0.2 + (0.8 * v) / peak : 0.04));
  return (
    <svg
      role="img"
      aria-label={`Timeline with a peak of ${Math.max(...values)}`}
      viewBox={`0 0 ${values.length} 1`}
      preserveAspectRatio="none"
    >
      {heights.map((height, i) => (
        <rect x={i} y={1 - height} width={0.85} height={height}>
          <title>{values[i]}</title>
        </rect>
      ))}
    </svg>
  );
}
