/* The Query page. Panels are stored in the same URL parameters as in Prometheus (g0.expr,
 * g0.tab, ...), so existing links keep working. */
import { useEffect, useRef, useState } from "preact/hooks";
import { type ApiResponse, post1 } from "../api";
import { areBuckets } from "../heat";
import { Copy, Empty, LabelList, Loading, Outside, Time } from "../parts";
import { type Place, go } from "../router";
import { exactSpan, fromField, now, parseSpan, toField } from "../time";
import type { Exemplar, Histogram, QueryResult, Series } from "../types";
import { Explain } from "./explain";
import { MetricsExplorer } from "./explorer";

interface Panel {
  expr: string;
  tab: string;
  tree: boolean;
  range: number;
  end: number | null;
  step: number | null;
  density: string; // determines the step if step (in seconds) is null
  mode: string;
  least: number | null;
  exemplars: boolean;
}

const MINUTE = 60_000,
  EXEMPLARS_MAX = 200;
const POINTS: Record<string, number> = { low: 100, medium: 250, high: 750 };
const MODES = ["lines", "stacked", "heatmap"],
  STEPS = [10, 30, 60, 300, 900, 3600];
const utc = (text: string | null) =>
  text ? Date.parse(text.replace(" ", "T") + (text.length <= 16 ? ":00Z" : "Z")) || null : null;
const tabOf = (t: string | null) =>
  t === "0" || t === "graph" ? "graph" : t === "explain" || t === "tree" ? "explain" : "table";

export function panelsOf(params: URLSearchParams): Panel[] {
  const panels: Panel[] = [];
  for (let i = 0; i === 0 || (params.has(`g${i}.expr`) && i < 20); i++) {
    const p = (name: string) => params.get(`g${i}.${name}`);
    const step = p("res_type") === "auto" ? 0 : Number(p("res_step") ?? p("step_input")),
      least = parseFloat(p("y_axis_min") ?? "");
    panels.push({
      expr: p("expr") ?? "",
      tab: tabOf(p("tab")),
      range: parseSpan(p("range_input") ?? "1h") || 60 * MINUTE,
      end: utc(p("end_input") || p("moment_input")),
      tree: p("show_tree") === "1",
      step: step > 0 ? step : null,
      density: Object.keys(POINTS).find((d) => d === p("res_density")) ?? "medium",
      mode:
        MODES.find((m) => m === p("display_mode")) ?? (p("stacked") === "1" ? "stacked" : "lines"),
      least: Number.isFinite(least) ? least : null,
      exemplars: p("show_exemplars") === "1",
    });
  }
  return panels;
}

function addressOf(panels: Panel[]): string {
  const params = new URLSearchParams();
  panels.forEach((p, i) => {
    const put = (name: string, value: string | null) =>
      value !== null && params.set(`g${i}.${name}`, value);
    put("expr", p.expr);
    put("tab", p.tab);
    put("range_input", exactSpan(p.range));
    put(
      p.tab === "table" ? "moment_input" : "end_input",
      p.end ? new Date(p.end).toISOString().slice(0, 19).replace("T", " ") : null,
    );
    put("res_type", p.step ? "custom" : p.density !== "medium" ? "auto" : null);
    put("res_density", !p.step && p.density !== "medium" ? p.density : null);
    put("res_step", p.step ? String(p.step) : null);
    put("display_mode", p.mode !== "lines" ? p.mode : null);
    put("y_axis_min", p.least?.toString() ?? null);
    put("show_tree", p.tree ? "1" : null);
    put("show_exemplars", p.exemplars ? "1" : null);
  });
  return "query?" + params.toString().replace(/\+/g, "%20");
}

/* The query history, newest first. The localStorage key is the one that the Prometheus UI uses,
 * so an existing history is preserved. */
const RECENT = "queryPage.queryHistory",
  RECENT_MAX = 50;
function recent(): string[] {
  try {
    return (JSON.parse(localStorage.getItem(RECENT) ?? "[]") as unknown[]).map(String);
  } catch {
    return [];
  }
}

export default function QueryPage({ place }: { place: Place }) {
  const panels = panelsOf(place.params);
  const change = (i: number, to: Partial<Panel> | null) =>
    go(
      addressOf(
        to === null
          ? panels.filter((_, k) => k !== i)
          : panels.map((p, k) => (k === i ? { ...p, ...to } : p)),
      ),
    );
  return (
    <>
      {panels.map((p, i) => (
        <QueryPanel
          key={i}
          p={p}
          set={(to) => change(i, to)}
          remove={panels.length > 1 ? () => change(i, null) : undefined}
        />
      ))}
      <div class="tools">
        <button
          onClick={() => go(addressOf([...panels, { ...panels[panels.length - 1], expr: "" }]))}
        >
          Add panel
        </button>
        <Copy
          text={
            new URL(addressOf(panels.map((p) => ({ ...p, end: p.end ?? now() }))), location.href)
              .href
          }
        >
          Copy permalink
        </Copy>
      </div>
    </>
  );
}

/* The result of one run of a panel's query. It has either a response or an error. */
interface Outcome {
  response?: ApiResponse<QueryResult>;
  error?: string;
  exemplars?: Exemplar[];
  end: number; // the evaluation time, in Unix milliseconds
  seconds: number;
}

/* Runs a panel's query whenever its parameters or `turn` change. The outcome of an earlier run is
 * never returned, so a result cannot appear below an expression that did not produce it. */
function useQuery(p: Panel, step: number, turn: number) {
  const isWanted = !!p.expr.trim() && p.tab !== "explain";
  const key = JSON.stringify([p.expr, p.tab, p.range, p.end, step, p.exemplars, turn]);
  const [last, setLast] = useState<Outcome & { key: string }>();
  const cancel = useRef(() => {});
  useEffect(() => {
    setLast(undefined);
    if (!isWanted) return;
    const abort = new AbortController(),
      began = performance.now(),
      end = p.end ?? now();
    const finish = (result: Partial<Outcome>) =>
      abort.signal.aborted ||
      setLast({ key, end, seconds: (performance.now() - began) / 1000, ...result });
    cancel.current = () => {
      finish({ error: "The query was canceled." });
      abort.abort();
    };

    const range = { query: p.expr, start: String((end - p.range) / 1000), end: String(end / 1000) };
    const response =
      p.tab === "graph"
        ? post1<QueryResult>("query_range", { ...range, step: String(step) }, abort.signal)
        : post1<QueryResult>(
            "query",
            { query: p.expr, time: range.end, limit: "10000" },
            abort.signal,
          );
    /* The graph is still useful if the exemplars cannot be loaded. */
    const exemplars =
      p.tab === "graph" && p.exemplars
        ? post1<{ exemplars: Exemplar[] }[]>("query_exemplars", range, abort.signal).then(
            (a) => a.data.flatMap((s) => s.exemplars).slice(0, EXEMPLARS_MAX),
            () => [],
          )
        : [];
    Promise.all([response, exemplars]).then(
      ([response, exemplars]) => finish({ response, exemplars }),
      (e: Error) => finish({ error: e.message }),
    );
    return () => abort.abort();
  }, [key]);
  const outcome = last?.key === key ? last : undefined;
  return { outcome, isRunning: isWanted && !outcome, cancel: () => cancel.current() };
}

function QueryPanel({
  p,
  set,
  remove,
}: {
  p: Panel;
  set: (to: Partial<Panel>) => void;
  remove?: () => void;
}) {
  const [turn, again] = useState(0);
  const [formatError, setFormatError] = useState("");
  useEffect(() => setFormatError(""), [p.expr, turn]);
  const step = p.step ?? Math.max(1, Math.floor(p.range / 1000 / POINTS[p.density]));
  const { outcome, isRunning, cancel } = useQuery(p, step, turn);
  const response = outcome?.response,
    error = outcome?.error || formatError,
    end = outcome?.end ?? p.end ?? now();
  const run = (expr: string) => {
    if (expr.trim())
      localStorage.setItem(
        RECENT,
        JSON.stringify([...new Set([expr, ...recent()])].slice(0, RECENT_MAX)),
      );
    if (expr === p.expr) again(turn + 1);
    else set({ expr });
  };
  const result = response?.data;
  const buckets = result?.resultType === "matrix" && areBuckets(result.result),
    mode = p.mode === "heatmap" && !buckets ? "lines" : p.mode;
  const count =
    result && (result.resultType === "vector" || result.resultType === "matrix")
      ? result.result.length
      : 1;
  return (
    <section class="panel">
      <Expression value={p.expr} run={run} />
      {p.tree && p.tab !== "explain" && <Explain expr={p.expr} at={p.end} />}
      <div class="tools">
        <span class="group" role="group" aria-label="Show as">
          {(["table", "graph", "explain"] as const).map((t) => (
            <button aria-pressed={p.tab === t} onClick={() => set({ tab: t })}>
              {t}
            </button>
          ))}
        </span>
        <button
          aria-pressed={p.tree}
          disabled={p.tab === "explain"}
          onClick={() => set({ tree: !p.tree })}
        >
          Tree
        </button>
        <button
          disabled={!p.expr}
          onClick={() =>
            post1<string>("format_query", { query: p.expr }).then(
              (a) => set({ expr: a.data }),
              (e: Error) => setFormatError(e.message),
            )
          }
        >
          Format
        </button>
        <Copy text={p.expr}>Copy</Copy>
        <select
          class="recent"
          aria-label="Recent queries"
          value=""
          onChange={(e) => run(e.currentTarget.value)}
        >
          <option value="" disabled selected>
            Recent
          </option>
          {recent().map((expr) => (
            <option value={expr}>{expr.slice(0, 100)}</option>
          ))}
        </select>
        {remove && <button onClick={remove}>Remove</button>}
        {outcome && response && (
          <span class="dim as-of">
            {outcome.seconds.toFixed(2)} s · {count} series
          </span>
        )}
      </div>
      <div class="tools">
        {p.tab === "graph" && (
          <>
            <span class="group">
              <button
                aria-label="Decrease range"
                onClick={() => set({ range: Math.max(MINUTE, p.range / 2) })}
              >
                −
              </button>
              <input
                aria-label="Range"
                size={5}
                key={p.range}
                defaultValue={exactSpan(p.range)}
                onChange={(e) => set({ range: parseSpan(e.currentTarget.value) || p.range })}
              />
              <button aria-label="Increase range" onClick={() => set({ range: p.range * 2 })}>
                +
              </button>
            </span>
            <span class="group">
              <button aria-label="Earlier" onClick={() => set({ end: end - p.range / 2 })}>
                ◂
              </button>
              <button onClick={() => set({ end: null })}>now</button>
              <button
                aria-label="Later"
                disabled={!p.end}
                onClick={() => set({ end: end + p.range / 2 > now() ? null : end + p.range / 2 })}
              >
                ▸
              </button>
            </span>
            <span class="group" role="group" aria-label="Draw as">
              {MODES.filter((m) => m !== "heatmap" || buckets).map((m) => (
                <button aria-pressed={mode === m} onClick={() => set({ mode: m })}>
                  {m}
                </button>
              ))}
            </span>
            <label>
              <input
                type="checkbox"
                checked={p.least !== null}
                onChange={() => set({ least: p.least === null ? 0 : null })}
              />{" "}
              y-axis from {p.least ?? 0}
            </label>
            <label>
              <input
                type="checkbox"
                checked={p.exemplars}
                onChange={() => set({ exemplars: !p.exemplars })}
              />{" "}
              exemplars
            </label>
            <label class="dim">
              step {exactSpan(step * 1000)}{" "}
              <select
                value={p.step ?? p.density}
                onChange={({ currentTarget: { value } }) =>
                  set(value in POINTS ? { step: null, density: value } : { step: Number(value) })
                }
              >
                {Object.entries(POINTS).map(([density, n]) => (
                  <option value={density}>{n} points</option>
                ))}
                {[...new Set([...STEPS, p.step ?? STEPS[0]])].map((s) => (
                  <option value={s}>{exactSpan(s * 1000)}</option>
                ))}
              </select>
            </label>
          </>
        )}
        {p.tab !== "explain" && (
          <label class="dim">
            {p.tab === "graph" ? "until" : "at"}{" "}
            <input
              type="datetime-local"
              value={p.end ? toField(p.end) : ""}
              onChange={(e) => set({ end: fromField(e.currentTarget.value) || null })}
            />
          </label>
        )}
      </div>
      {error && (
        <p class="trouble" role="alert">
          {error}
        </p>
      )}
      {[...(response?.warnings ?? []), ...(response?.infos ?? [])].map((w) => (
        <p class="warn">{w}</p>
      ))}
      {p.tab === "explain" ? (
        <Explain expr={p.expr} at={p.end} />
      ) : !p.expr.trim() ? (
        <Empty>Type an expression and press Enter, or choose one of the metrics.</Empty>
      ) : isRunning ? (
        <div class={`running ${p.tab}`}>
          <p class="dim">
            Running the query… <button onClick={cancel}>Cancel</button>
          </p>
          <Loading />
        </div>
      ) : (
        result &&
        (p.tab === "graph" ? (
          result.resultType === "matrix" && (
            <Graph
              series={result.result as Series[]}
              mode={mode}
              least={p.least}
              exemplars={outcome!.exemplars!}
              from={end - p.range}
              to={end}
              step={step}
              zoom={(a, b) => set({ range: Math.ceil((b - a) / 1000) * 1000, end: b })}
            />
          )
        ) : (
          <Table result={result} />
        ))
      )}
    </section>
  );
}

/* The expression field. A plain textarea is shown until the editor has been downloaded. */
function Expression({ value, run }: { value: string; run: (expr: string) => void }) {
  const host = useRef<HTMLDivElement>(null);
  const [text, type] = useState(value);
  const [ready, set] = useState(false);
  const [exploring, setExploring] = useState(false);
  const editor = useRef<{
    set: (text: string) => void;
    get: () => string;
    insert: (text: string) => void;
    destroy: () => void;
  } | null>(null);
  const latest = useRef(run);
  latest.current = run;
  useEffect(() => {
    type(value);
    editor.current?.set(value);
  }, [value]);
  useEffect(() => {
    let gone = false;
    void import("../editor").then(({ edit }) => {
      if (gone || !host.current) return;
      editor.current = edit(host.current, value, (expr) => latest.current(expr));
      set(true);
    });
    return () => {
      gone = true;
      editor.current?.destroy();
    };
  }, []);

  /* A selector is run at once if it is the whole expression. */
  const insert = (selector: string) => {
    const wasEmpty = !(editor.current?.get() ?? text).trim();
    if (editor.current) editor.current.insert(selector);
    else type(text + selector);
    if (wasEmpty) run(selector);
  };
  return (
    <>
      <form
        class="expression"
        onSubmit={(e) => {
          e.preventDefault();
          run(editor.current?.get() ?? text);
        }}
      >
        <div ref={host} class="editor" hidden={!ready} />
        {!ready && (
          <textarea
            aria-label="Expression"
            rows={1}
            value={text}
            onInput={(e) => type(e.currentTarget.value)}
            onKeyDown={(e) => {
              if (e.key === "Enter" && !e.shiftKey) {
                e.preventDefault();
                run(text);
              }
            }}
          />
        )}
        <button type="button" onClick={() => setExploring(true)}>
          Metrics
        </button>
        <button class="primary">Run</button>
      </form>
      {exploring && <MetricsExplorer insert={insert} close={() => setExploring(false)} />}
    </>
  );
}

function Table({ result }: { result: QueryResult }) {
  if (result.resultType === "scalar" || result.resultType === "string")
    return <p class="scalar">{result.result[1]}</p>;
  const all = result.result as Series[];
  if (!all.length)
    return <Empty>No series match, or none has a sample in the last five minutes.</Empty>;
  return (
    <div class="scroll">
      <table class="result">
        <tbody>
          {all.slice(0, 1000).map((s) => (
            <tr>
              <td>
                <SeriesName metric={s.metric} />
              </td>
              <td class="value">
                {s.value?.[1] ??
                  (s.histogram ? (
                    <Buckets h={s.histogram[1]} />
                  ) : (
                    s.values?.map((v) => `${v[1]} @${v[0]}`).join("\n")
                  ))}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {all.length > 1000 && <p class="dim">1,000 of {all.length} series</p>}
    </div>
  );
}
function Buckets({ h }: { h: Histogram }) {
  const buckets = h.buckets ?? [];
  const most = Math.max(...buckets.map((b) => Number(b[3])), 0);
  return (
    <div class="buckets">
      <p>
        count {h.count}, sum {h.sum}
      </p>
      <table>
        <tbody>
          {buckets.slice(0, 200).map(([, low, high, n]) => (
            <tr>
              <th scope="row">
                {Number(low).toPrecision(3)} – {Number(high).toPrecision(3)}
              </th>
              <td>
                <meter aria-label={`${low} to ${high}`} min={0} max={most} value={Number(n)} />
              </td>
              <td>{n}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
const SeriesName = ({ metric }: { metric: Record<string, string> }) => (
  <>
    <b>{Object.keys(metric).length ? metric.__name__ : "{}"}</b>{" "}
    <LabelList labels={metric} skip={["__name__"]} />
  </>
);

function Graph(props: {
  series: Series[];
  mode: string;
  least: number | null;
  exemplars: Exemplar[];
  from: number;
  to: number;
  step: number;
  zoom: (a: number, b: number) => void;
}) {
  const host = useRef<HTMLDivElement>(null);
  const [all, more] = useState(false);
  const shown = all || props.mode === "heatmap" ? props.series : props.series.slice(0, 200);
  useEffect(() => {
    let chart: { destroy: () => void } | undefined;
    let gone = false;
    void import("../chart").then(({ draw }) => {
      if (!gone && host.current) chart = draw(host.current, { ...props, series: shown });
    });
    return () => {
      gone = true;
      chart?.destroy();
    };
  }, [props.series, props.mode, props.least, props.exemplars, all]);
  if (!props.series.length) return <Empty>No series in this time range.</Empty>;
  return (
    <>
      {props.series.length > shown.length && (
        <p class="dim">
          200 of {props.series.length} series <button onClick={() => more(true)}>Draw all</button>
        </p>
      )}
      <div ref={host} class="chart" />
      {props.exemplars.length > 0 && (
        <table>
          <thead>
            <tr>
              <th>exemplar</th>
              <th>value</th>
              <th>labels</th>
            </tr>
          </thead>
          <tbody>
            {props.exemplars.slice(0, 20).map((e) => (
              <tr>
                <td>
                  <Time at={e.timestamp * 1000} seconds />
                </td>
                <td>{e.value}</td>
                <td>
                  {Object.entries(e.labels).map(([n, v]) => (
                    <span class="label">
                      {n}=
                      <Outside href={v}>
                        <b>{v}</b>
                      </Outside>
                    </span>
                  ))}
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </>
  );
}
