/* The Backtest page. It offers the loaded rules and routes for editing, starts a backtest,
 * polls its progress and compares the two configurations. */
import { useEffect, useState } from "preact/hooks";
import { get, getV1, postV1, send, useLive } from "../api";
import { Empty, ErrorMessage, LabelList, Loaded, Paged } from "../parts";
import type { Place } from "../router";
import { formatTime, now, parseDuration } from "../time";
import type { AlertmanagerStatus, Labels, RuleGroup, Session } from "../types";
import { addStyles } from "../styles";
import styles from "./trial.page.css";

addStyles(styles);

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

type LoadedGroup = RuleGroup & { definition: string };

const PERIODS = ["1h", "1d", "7d", "30d"];
const POLL_MS = 400;
const cancel = (id: string) => send("DELETE", "api/v1/backtests/" + id).catch(() => {});

export function BacktestPage({ place, session }: { place: Place; session: Session }) {
  const live = useLive(
    (signal) =>
      getV1<{ groups: LoadedGroup[] }>("rules?exclude_alerts=true&definitions=true", signal),
    "definitions",
    0,
  );
  return (
    <>
      <h1>Backtest</h1>
      <p class="dim">Replay rules and routes over stored data. Nothing is sent or stored.</p>
      {session.roles.includes("admin") ? (
        <Loaded live={live}>
          {({ data }) => <Backtest groups={data.groups} place={place} session={session} />}
        </Loaded>
      ) : (
        <Empty>Running a backtest requires the admin role.</Empty>
      )}
    </>
  );
}

function Backtest({
  groups,
  place,
  session,
}: {
  groups: LoadedGroup[];
  place: Place;
  session: Session;
}) {
  const linked = groups.findIndex(
    ({ file, name }) => file === place.params.get("file") && name === place.params.get("group"),
  );
  /* The index after the last group selects no group. Each selection keeps its own edits. */
  const [selected, setSelected] = useState(Math.max(linked, 0));
  const [edits, setEdits] = useState<Record<number, string>>({});
  const group = groups.at(selected);
  const loadedRules = group?.definition ?? "";
  const rules = edits[selected] ?? loadedRules;
  const setRules = (text: string) => setEdits({ ...edits, [selected]: text });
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

  const loadRouting = () =>
    get<AlertmanagerStatus>("api/v2/status").then(
      (response) => setConfig(response.config.original),
      (e: Error) => setError(e.message),
    );

  return (
    <div class="workbench">
      <form
        class="card trial"
        onSubmit={(e) => {
          e.preventDefault();
          start();
        }}
      >
        <label>
          Start from
          <select value={selected} onChange={(e) => setSelected(Number(e.currentTarget.value))}>
            {groups.map(({ name, file }, i) => (
              <option value={i}>
                {name} ({file.split("/").pop()})
              </option>
            ))}
            <option value={groups.length}>All loaded rules, or a pasted file</option>
          </select>
        </label>
        {groups.some((other) => other !== group && other.name === group?.name) && (
          <p class="warn">Several loaded groups have this name. The file replaces all of them.</p>
        )}
        <YamlField
          name="Rule file"
          hint="Leave this empty to replay all loaded rules."
          text={rules}
          set={setRules}
        />
        <details>
          <summary>Routing: {config ? "from the text below" : "as loaded"}</summary>
          <div class="trial">
            <YamlField
              name="Routing configuration"
              hint="Leave this empty to use the loaded routes."
              text={config}
              set={setConfig}
            />
            {session.alerts && !config && (
              <div>
                <button type="button" onClick={loadRouting}>
                  Insert the loaded configuration
                </button>
              </div>
            )}
          </div>
        </details>
        <div class="inline">
          <label class="inline">
            Period
            <input size={4} value={period} onInput={(e) => setPeriod(e.currentTarget.value)} />
          </label>
          <span class="group">
            {PERIODS.map((preset) => (
              <button
                type="button"
                aria-pressed={preset === period}
                onClick={() => setPeriod(preset)}
              >
                {preset}
              </button>
            ))}
          </span>
        </div>
        <label class="inline">
          <input type="checkbox" checked={allRules} onChange={() => setAllRules(!allRules)} />
          Include the other loaded groups
        </label>
        <div class="inline">
          <button class="primary" disabled={!!runningId}>
            Run backtest
          </button>
          {runningId && (
            <button type="button" onClick={() => cancel(runningId)}>
              Cancel
            </button>
          )}
          {rules !== loadedRules && (
            <button type="button" onClick={() => setRules(loadedRules)}>
              Reset rules
            </button>
          )}
          <span role="status">
            {status?.state === "cancelled" && "The backtest was cancelled."}
            {status?.state === "done" && "The backtest is complete."}
          </span>
          <ErrorMessage text={error || (status?.error ?? "")} />
        </div>
      </form>
      {status?.report ? (
        <Result report={status.report} />
      ) : (
        <Empty>
          {runningId ? (
            <>
              Replaying…
              <progress aria-label="Progress" value={status?.progress} />
            </>
          ) : (
            "Edit the rules and run the backtest to see how alerts and notifications would change."
          )}
        </Empty>
      )}
    </div>
  );
}

const YamlField = (props: {
  name: string;
  hint: string;
  text: string;
  set: (text: string) => void;
}) => (
  <label>
    {props.name}
    <textarea
      rows={props.text ? 18 : 4}
      placeholder={props.hint}
      autocapitalize="off"
      spellcheck={false}
      value={props.text}
      onInput={(e) => props.set(e.currentTarget.value)}
    />
  </label>
);

const changeOf = (row: Row) => (row.proposed?.count ?? 0) - (row.current?.count ?? 0);

function describeChange(change: number): string {
  if (change === 0) return "no change";
  return change > 0 ? `${change} more` : `${-change} fewer`;
}

function Total({ title, rows }: { title: string; rows: Row[] }) {
  const [current, proposed] = SIDES.map((side) =>
    rows.reduce((sum, row) => sum + (row[side]?.count ?? 0), 0),
  );
  return (
    <div class="card">
      {title}
      <b>
        {current} → {proposed}
      </b>
      <span class="dim">{describeChange(proposed - current)}</span>
    </div>
  );
}

function Result({ report }: { report: Report }) {
  const listed = [...report.notifications].sort((a, b) => Date.parse(a.time) - Date.parse(b.time));
  return (
    <div class="trial-report">
      <div class="totals">
        <Total title="Alerts" rows={report.alerts} />
        <Total title="Notifications" rows={report.receivers} />
      </div>
      {report.warnings.length > 0 && (
        <div class="card">
          {report.warnings.map((text) => (
            <p class="warn">{text}</p>
          ))}
        </div>
      )}
      <section class="card">
        <h2>Alerts that fired</h2>
        <Comparison report={report} rows={report.alerts} heading="Alert" />
      </section>
      <section class="card">
        <h2>Notifications per receiver</h2>
        <Comparison report={report} rows={report.receivers} heading="Receiver" />
      </section>
      {listed.length > 0 && (
        <details class="card">
          <summary>{report.truncated ? "First notifications" : "All notifications"}</summary>
          <ul class="rows">
            <Paged items={listed}>
              {({ time, side, receiver, groupLabels, firing, resolved }) => (
                <li class="row">
                  <div class="head">
                    {formatTime(time, true)}
                    <span class="severity">{side}</span>
                    <b>{receiver}</b>
                    <LabelList labels={groupLabels} />
                    <span class="dim timing">
                      {firing} firing and {resolved} resolved
                    </span>
                  </div>
                </li>
              )}
            </Paged>
          </ul>
        </details>
      )}
    </div>
  );
}

/* Lists the rows with the largest change first, and then those with the highest count. */
function Comparison({ report, rows, heading }: { report: Report; rows: Row[]; heading: string }) {
  if (rows.length === 0) return <p class="dim">There were none in this period.</p>;
  const sorted = [...rows].sort(
    (a, b) =>
      Math.abs(changeOf(b)) - Math.abs(changeOf(a)) ||
      (b.current?.count ?? 0) - (a.current?.count ?? 0),
  );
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
      {sorted.map((row) => {
        const peak = Math.max(1, ...SIDES.flatMap((side) => row[side]?.timeline ?? []));
        return (
          <tbody>
            {SIDES.map((side, i) => (
              <tr>
                {i === 0 && (
                  <th rowSpan={2} scope="rowgroup">
                    <div>{row.name}</div>
                    {changeOf(row) !== 0 && (
                      <span class="count">{describeChange(changeOf(row))}</span>
                    )}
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
