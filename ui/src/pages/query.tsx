/* The Query page. Panels are stored in the same URL parameters as in Prometheus (g0.expr,
 * g0.tab, ...), so existing links keep working. */
import { useEffect, useRef, useState } from "preact/hooks";
import { type ApiResponse, postV1 } from "../api";
import { areBuckets } from "../heat";
import { Copy, Empty, LabelList, Loading, ExternalLink, Time } from "../parts";
import { type Place, absoluteUrl, navigate } from "../router";
import { formatExactDuration, fromField, now, parseDuration, toField } from "../time";
import type { Exemplar, Histogram, QueryResult, Series } from "../types";
import { Explain } from "./explain";
import { MetricsExplorer } from "./explorer";

interface Panel {
  expr: string;
  tab: string;
  tree: boolean;
  range: number; // milliseconds
  end: number | null; // Unix milliseconds, or null for now
  step: number | null;
  density: string; // determines the step if step (in seconds) is null
  mode: string;
  yMin: number | null;
  exemplars: boolean;
}

const MINUTE = 60_000,
  PANELS_MAX = 20,
  DRAWN_SERIES_MAX = 200,
  EXEMPLARS_MAX = 200;
const POINTS: Record<string, number> = { low: 100, medium: 250, high: 750 };
const MODES = ["lines", "stacked", "heatmap"],
  STEPS = [10, 30, 60, 300, 900, 3600];

/* Parses "2026-01-31 12:00", with optional seconds, as UTC. Returns null if it is invalid. */
function parseUtc(text: string | null): number | null {
  if (!text) return null;
  const hasSeconds = text.length > "YYYY-MM-DD hh:mm".length;
  return Date.parse(text.replace(" ", "T") + (hasSeconds ? "Z" : ":00Z")) || null;
}

function panelsOf(params: URLSearchParams): Panel[] {
  const panels: Panel[] = [];
  for (let i = 0; i === 0 || (params.has(`g${i}.expr`) && i < PANELS_MAX); i++) {
    const param = (name: string) => params.get(`g${i}.${name}`);
    const step =
        param("res_type") === "auto" ? 0 : Number(param("res_step") ?? param("step_input")),
      yMin = parseFloat(param("y_axis_min") ?? "");
    const tab = param("tab");
    panels.push({
      expr: param("expr") ?? "",
      tab: tab === "0" || tab === "graph" ? "graph" : "table",
      range: parseDuration(param("range_input") ?? "1h") || 60 * MINUTE,
      end: parseUtc(param("end_input") || param("moment_input")),
      tree: param("show_tree") === "1" || tab === "explain" || tab === "tree",
      step: step > 0 ? step : null,
      density: Object.keys(POINTS).find((d) => d === param("res_density")) ?? "medium",
      mode:
        MODES.find((option) => option === param("display_mode")) ??
        (param("stacked") === "1" ? "stacked" : "lines"),
      yMin: Number.isFinite(yMin) ? yMin : null,
      exemplars: param("show_exemplars") === "1",
    });
  }
  return panels;
}

function urlOf(panels: Panel[]): string {
  const params = new URLSearchParams();
  panels.forEach((panel, i) => {
    const put = (name: string, value: string | null) =>
      value !== null && params.set(`g${i}.${name}`, value);
    put("expr", panel.expr);
    put("tab", panel.tab);
    put("range_input", formatExactDuration(panel.range));
    put(
      panel.tab === "table" ? "moment_input" : "end_input",
      panel.end ? new Date(panel.end).toISOString().slice(0, 19).replace("T", " ") : null,
    );
    if (panel.step) {
      put("res_type", "custom");
      put("res_step", String(panel.step));
    } else if (panel.density !== "medium") {
      put("res_type", "auto");
      put("res_density", panel.density);
    }
    put("display_mode", panel.mode !== "lines" ? panel.mode : null);
    put("y_axis_min", panel.yMin?.toString() ?? null);
    put("show_tree", panel.tree ? "1" : null);
    put("show_exemplars", panel.exemplars ? "1" : null);
  });
  return "query?" + params.toString().replace(/\+/g, "%20");
}

/* The query history, newest first. The localStorage key is the one that the Prometheus UI uses,
 * so an existing history is preserved. */
const HISTORY_KEY = "queryPage.queryHistory",
  HISTORY_MAX = 50;
function loadHistory(): string[] {
  try {
    return (JSON.parse(localStorage.getItem(HISTORY_KEY) ?? "[]") as unknown[]).map(String);
  } catch {
    return [];
  }
}

export default function QueryPage({ place }: { place: Place }) {
  const panels = panelsOf(place.params);
  const urlWith = (i: number, changes: Partial<Panel>) =>
    urlOf(panels.map((panel, k) => (k === i ? { ...panel, ...changes } : panel)));
  const remove = (i: number) => navigate(urlOf(panels.filter((_, k) => k !== i)));
  return (
    <>
      {panels.map((panel, i) => (
        <QueryPanel
          key={i}
          panel={panel}
          urlWith={(changes) => urlWith(i, changes)}
          remove={panels.length > 1 ? () => remove(i) : undefined}
        />
      ))}
      <div class="tools">
        <button
          onClick={() => navigate(urlOf([...panels, { ...panels[panels.length - 1], expr: "" }]))}
        >
          Add panel
        </button>
        <Copy
          text={absoluteUrl(urlOf(panels.map((panel) => ({ ...panel, end: panel.end ?? now() }))))}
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

/* Runs a panel's query whenever its parameters or `runCount` change. The outcome of an earlier run is
 * never returned, so a result cannot appear below an expression that did not produce it. */
function useQuery(panel: Panel, step: number, runCount: number) {
  const isWanted = !!panel.expr.trim();
  const key = JSON.stringify([
    panel.expr,
    panel.tab,
    panel.range,
    panel.end,
    step,
    panel.exemplars,
    runCount,
  ]);
  const [last, setLast] = useState<Outcome & { key: string }>();
  const cancel = useRef(() => {});
  useEffect(() => {
    setLast(undefined);
    if (!isWanted) return;
    const abort = new AbortController(),
      began = performance.now(),
      end = panel.end ?? now();
    const finish = (result: Partial<Outcome>) =>
      abort.signal.aborted ||
      setLast({ key, end, seconds: (performance.now() - began) / 1000, ...result });
    cancel.current = () => {
      finish({ error: "The query was canceled." });
      abort.abort();
    };

    const range = {
      query: panel.expr,
      start: String((end - panel.range) / 1000),
      end: String(end / 1000),
    };
    const response =
      panel.tab === "graph"
        ? postV1<QueryResult>("query_range", { ...range, step: String(step) }, abort.signal)
        : postV1<QueryResult>(
            "query",
            { query: panel.expr, time: range.end, limit: "10000" },
            abort.signal,
          );
    /* The graph is still useful if the exemplars cannot be loaded. */
    const exemplars =
      panel.tab === "graph" && panel.exemplars
        ? postV1<{ exemplars: Exemplar[] }[]>("query_exemplars", range, abort.signal).then(
            (response) => response.data.flatMap((s) => s.exemplars).slice(0, EXEMPLARS_MAX),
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

/* The settings of the graph tab. `end`, `step` and `mode` are the values in effect, which the panel
 * may leave open. */
function GraphControls({
  panel,
  update,
  end,
  step,
  mode,
  hasBuckets,
}: {
  panel: Panel;
  update: (changes: Partial<Panel>) => void;
  end: number;
  step: number;
  mode: string;
  hasBuckets: boolean;
}) {
  return (
    <>
      <span class="group">
        <button
          aria-label="Decrease range"
          onClick={() => update({ range: Math.max(MINUTE, panel.range / 2) })}
        >
          −
        </button>
        <input
          aria-label="Range"
          size={5}
          key={panel.range}
          defaultValue={formatExactDuration(panel.range)}
          onChange={(e) => update({ range: parseDuration(e.currentTarget.value) || panel.range })}
        />
        <button aria-label="Increase range" onClick={() => update({ range: panel.range * 2 })}>
          +
        </button>
      </span>
      <span class="group">
        <button aria-label="Earlier" onClick={() => update({ end: end - panel.range / 2 })}>
          ◂
        </button>
        <button onClick={() => update({ end: null })}>now</button>
        <button
          aria-label="Later"
          disabled={!panel.end}
          onClick={() =>
            update({ end: end + panel.range / 2 > now() ? null : end + panel.range / 2 })
          }
        >
          ▸
        </button>
      </span>
      <span class="group" role="group" aria-label="Draw as">
        {MODES.filter((option) => option !== "heatmap" || hasBuckets).map((option) => (
          <button aria-pressed={mode === option} onClick={() => update({ mode: option })}>
            {option}
          </button>
        ))}
      </span>
      <label>
        <input
          type="checkbox"
          checked={panel.yMin !== null}
          onChange={() => update({ yMin: panel.yMin === null ? 0 : null })}
        />{" "}
        y-axis from {panel.yMin ?? 0}
      </label>
      <label>
        <input
          type="checkbox"
          checked={panel.exemplars}
          onChange={() => update({ exemplars: !panel.exemplars })}
        />{" "}
        exemplars
      </label>
      <label class="dim">
        step {formatExactDuration(step * 1000)}{" "}
        <select
          value={panel.step ?? panel.density}
          onChange={({ currentTarget: { value } }) =>
            update(value in POINTS ? { step: null, density: value } : { step: Number(value) })
          }
        >
          {Object.entries(POINTS).map(([density, count]) => (
            <option value={density}>{count} points</option>
          ))}
          {[...new Set([...STEPS, panel.step ?? STEPS[0]])].map((s) => (
            <option value={s}>{formatExactDuration(s * 1000)}</option>
          ))}
        </select>
      </label>
    </>
  );
}

function QueryPanel({
  panel,
  urlWith,
  remove,
}: {
  panel: Panel;
  urlWith: (changes: Partial<Panel>) => string;
  remove?: () => void;
}) {
  const update = (changes: Partial<Panel>) => navigate(urlWith(changes));
  const [runCount, setRunCount] = useState(0);
  const [formatError, setFormatError] = useState("");
  useEffect(() => setFormatError(""), [panel.expr, runCount]);
  const step = panel.step ?? Math.max(1, Math.floor(panel.range / 1000 / POINTS[panel.density]));
  const { outcome, isRunning, cancel } = useQuery(panel, step, runCount);
  const response = outcome?.response,
    error = outcome?.error || formatError,
    end = outcome?.end ?? panel.end ?? now();
  const run = (expr: string) => {
    if (expr.trim())
      localStorage.setItem(
        HISTORY_KEY,
        JSON.stringify([...new Set([expr, ...loadHistory()])].slice(0, HISTORY_MAX)),
      );
    if (expr === panel.expr) setRunCount(runCount + 1);
    else update({ expr });
  };
  const result = response?.data;
  const hasBuckets = result?.resultType === "matrix" && areBuckets(result.result),
    mode = panel.mode === "heatmap" && !hasBuckets ? "lines" : panel.mode;
  const count =
    result && (result.resultType === "vector" || result.resultType === "matrix")
      ? result.result.length
      : 1;

  const renderResult = () => {
    if (!panel.expr.trim())
      return <Empty>Type an expression and press Enter, or choose one of the metrics.</Empty>;
    if (isRunning)
      return (
        <div class={`running ${panel.tab}`}>
          <p class="dim">
            Running the query… <button onClick={cancel}>Cancel</button>
          </p>
          <Loading />
        </div>
      );
    if (!result) return null;
    if (panel.tab !== "graph") return <Table result={result} />;
    if (result.resultType !== "matrix") return null;
    return (
      <Graph
        series={result.result as Series[]}
        mode={mode}
        yMin={panel.yMin}
        exemplars={outcome!.exemplars!}
        from={end - panel.range}
        to={end}
        step={step}
        zoom={(from, until) =>
          update({ range: Math.ceil((until - from) / 1000) * 1000, end: until })
        }
      />
    );
  };

  return (
    <section class="panel">
      <Expression value={panel.expr} run={run} />
      {panel.tree && (
        <Explain
          expr={panel.expr}
          at={panel.end}
          linkTo={(expr) => urlWith({ expr, tab: "table" })}
        />
      )}
      <div class="tools">
        <span class="group" role="group" aria-label="Show as">
          {(["table", "graph"] as const).map((tab) => (
            <button aria-pressed={panel.tab === tab} onClick={() => update({ tab })}>
              {tab}
            </button>
          ))}
        </span>
        <button aria-pressed={panel.tree} onClick={() => update({ tree: !panel.tree })}>
          Tree
        </button>
        <button
          disabled={!panel.expr}
          onClick={() =>
            postV1<string>("format_query", { query: panel.expr }).then(
              (response) => update({ expr: response.data }),
              (e: Error) => setFormatError(e.message),
            )
          }
        >
          Format
        </button>
        <Copy text={panel.expr}>Copy</Copy>
        <select
          class="recent"
          aria-label="Recent queries"
          value=""
          onChange={(e) => run(e.currentTarget.value)}
        >
          <option value="" disabled selected>
            Recent
          </option>
          {loadHistory().map((expr) => (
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
        {panel.tab === "graph" && (
          <GraphControls
            panel={panel}
            update={update}
            end={end}
            step={step}
            mode={mode}
            hasBuckets={hasBuckets}
          />
        )}
        <label class="dim">
          {panel.tab === "graph" ? "until" : "at"}{" "}
          <input
            type="datetime-local"
            value={panel.end ? toField(panel.end) : ""}
            onChange={(e) => update({ end: fromField(e.currentTarget.value) || null })}
          />
        </label>
      </div>
      {error && (
        <p class="trouble" role="alert">
          {error}
        </p>
      )}
      {[...(response?.warnings ?? []), ...(response?.infos ?? [])].map((warning) => (
        <p class="warn">{warning}</p>
      ))}
      {renderResult()}
    </section>
  );
}

/* The expression field. A plain textarea is shown until the editor has been downloaded. */
function Expression({ value, run }: { value: string; run: (expr: string) => void }) {
  const host = useRef<HTMLDivElement>(null);
  const [text, setText] = useState(value);
  const [ready, setReady] = useState(false);
  const [exploring, setExploring] = useState(false);
  const editor = useRef<{
    set: (text: string) => void;
    get: () => string;
    insert: (text: string) => void;
    destroy: () => void;
  } | null>(null);
  const latestRun = useRef(run);
  latestRun.current = run;
  useEffect(() => {
    setText(value);
    editor.current?.set(value);
  }, [value]);
  useEffect(() => {
    let isUnmounted = false;
    void import("../editor").then(({ createEditor: edit }) => {
      if (isUnmounted || !host.current) return;
      editor.current = edit(host.current, value, (expr) => latestRun.current(expr));
      setReady(true);
    });
    return () => {
      isUnmounted = true;
      editor.current?.destroy();
    };
  }, []);

  /* A selector is run at once if it is the whole expression. */
  const insert = (selector: string) => {
    const wasEmpty = !(editor.current?.get() ?? text).trim();
    if (editor.current) editor.current.insert(selector);
    else setText(text + selector);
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
            onInput={(e) => setText(e.currentTarget.value)}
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
          {all.slice(0, 1000).map((series) => (
            <tr>
              <td>
                <SeriesName metric={series.metric} />
              </td>
              <td class="value">
                {series.value?.[1] ??
                  (series.histogram ? (
                    <Buckets histogram={series.histogram[1]} />
                  ) : (
                    series.values?.map(([at, value]) => `${value} @${at}`).join("\n")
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
function Buckets({ histogram }: { histogram: Histogram }) {
  const buckets = histogram.buckets ?? [];
  const maxCount = Math.max(...buckets.map(([, , , count]) => Number(count)), 0);
  return (
    <div class="buckets">
      <p>
        count {histogram.count}, sum {histogram.sum}
      </p>
      <table>
        <tbody>
          {buckets.slice(0, 200).map(([, low, high, count]) => (
            <tr>
              <th scope="row">
                {Number(low).toPrecision(3)} – {Number(high).toPrecision(3)}
              </th>
              <td>
                <meter
                  aria-label={`${low} to ${high}`}
                  min={0}
                  max={maxCount}
                  value={Number(count)}
                />
              </td>
              <td>{count}</td>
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
  yMin: number | null;
  exemplars: Exemplar[];
  from: number;
  to: number;
  step: number;
  zoom: (from: number, changes: number) => void;
}) {
  const host = useRef<HTMLDivElement>(null);
  const [all, setAll] = useState(false);
  const shown =
    all || props.mode === "heatmap" ? props.series : props.series.slice(0, DRAWN_SERIES_MAX);
  useEffect(() => {
    let chart: { destroy: () => void } | undefined;
    let isUnmounted = false;
    void import("../chart").then(({ draw }) => {
      if (!isUnmounted && host.current) chart = draw(host.current, { ...props, series: shown });
    });
    return () => {
      isUnmounted = true;
      chart?.destroy();
    };
  }, [props.series, props.mode, props.yMin, props.exemplars, all]);
  if (!props.series.length) return <Empty>No series in this time range.</Empty>;
  return (
    <>
      {props.series.length > shown.length && (
        <p class="dim">
          {DRAWN_SERIES_MAX} of {props.series.length} series{" "}
          <button onClick={() => setAll(true)}>Draw all</button>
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
            {props.exemplars.slice(0, 20).map((exemplar) => (
              <tr>
                <td>
                  <Time at={exemplar.timestamp * 1000} seconds />
                </td>
                <td>{exemplar.value}</td>
                <td>
                  {Object.entries(exemplar.labels).map(([name, value]) => (
                    <span class="label">
                      {name}=
                      <ExternalLink href={value}>
                        <b>{value}</b>
                      </ExternalLink>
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
