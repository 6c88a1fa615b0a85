/* The Query page. The URL has the expressions that were run, and the page has the edits since. Every
 * control of a panel applies to its visible text. */
import "../preloaded";
import { useEffect, useRef, useState } from "preact/hooks";
import { postV1 } from "../api";
import { areBuckets } from "../heat";
import { useLatest } from "../latest";
import { Copy, Empty, ErrorMessage, Loading } from "../parts";
import { type Place, absoluteUrl, navigate } from "../router";
import { fromField, toField } from "../time";
import type { Series } from "../types";
import { useUnsaved } from "../unsaved";
import { shorten } from "../words";
import { Explain } from "./explain";
import { GraphControls } from "./query_controls";
import { Expression } from "./query_expression";
import { Graph, Table } from "./query_result";
import { type Outcome, useQuery } from "./query_run";
import { POINTS, type Panel, panelsOf, urlOf } from "./query_url";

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

/* An edit that has not been run. It applies while the URL has the expression `base`. */
interface Draft {
  base: string;
  text: string;
}

/* Returns a key for each panel, and a function that announces the removal of one. A panel keeps its
 * key, and so its editor's undo history, when another one is removed or comes back. */
function usePanelKeys(panels: Panel[]): [object[], (i: number) => void] {
  const known = useRef<{ expr: string }[]>([]);
  if (known.current.length !== panels.length) {
    const unused = [...known.current];
    known.current = panels.map(({ expr }) => {
      const at = unused.findIndex((key) => key.expr === expr);
      return at < 0 ? { expr } : unused.splice(at, 1)[0];
    });
  }
  known.current.forEach((key, i) => (key.expr = panels[i].expr));
  return [known.current, (i) => (known.current = known.current.filter((_, k) => k !== i))];
}

export default function QueryPage({ place }: { place: Place }) {
  const panels = panelsOf(place.params);
  const [drafts, setDrafts] = useState<(Draft | undefined)[]>([]);
  const [keys, removeKey] = usePanelKeys(panels);
  const evaluatedAt = useRef(new WeakMap<object, number>()).current;
  const texts = panels.map(({ expr }, i) => (drafts[i]?.base === expr ? drafts[i].text : expr));
  useUnsaved(panels.some(({ expr }, i) => texts[i].trim() && texts[i] !== expr));

  // Back must not bring up an edit that the user has run or discarded.
  useEffect(
    () =>
      setDrafts((all) =>
        all.map((draft, i) => (draft?.base === panels[i]?.expr ? draft : undefined)),
      ),
    [place.query],
  );
  const setText = (i: number, text: string) =>
    setDrafts(panels.map(({ expr }, k) => (k === i ? { base: expr, text } : drafts[k])));
  const urlWith = (i: number, changes: Partial<Panel>) =>
    urlOf(panels.map((panel, k) => (k === i ? { ...panel, expr: texts[i], ...changes } : panel)));
  const remove = (i: number) => {
    removeKey(i);
    setDrafts(drafts.filter((_, k) => k !== i));
    navigate(urlOf(panels.filter((_, k) => k !== i)));
  };
  const permalink = () =>
    absoluteUrl(
      urlOf(
        panels.map((panel, i) => ({ ...panel, expr: texts[i], end: evaluatedAt.get(keys[i])! })),
      ),
    );
  return (
    <>
      {panels.map((panel, i) => (
        <QueryPanel
          key={keys[i]}
          panel={panel}
          text={texts[i]}
          setText={(text) => setText(i, text)}
          setEvaluatedAt={(at) => evaluatedAt.set(keys[i], at)}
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
        <Copy text={permalink}>Copy permalink</Copy>
      </div>
    </>
  );
}

function describeCount({ response, total }: Outcome): string {
  const { resultType, result } = response!.data;
  const count = resultType === "vector" || resultType === "matrix" ? result.length : 1;
  if (total === null) return `the first ${count} series`;
  return total && total > count ? `the first ${count} of ${total} series` : `${count} series`;
}

function QueryPanel({
  panel,
  text,
  setText,
  setEvaluatedAt,
  urlWith,
  remove,
}: {
  panel: Panel;
  text: string; // the visible expression
  setText: (text: string) => void;
  setEvaluatedAt: (at: number) => void;
  urlWith: (changes: Partial<Panel>) => string;
  remove?: () => void;
}) {
  const update = (changes: Partial<Panel>) => navigate(urlWith(changes));
  const [runCount, setRunCount] = useState(0);
  const [formatError, setFormatError] = useState("");
  useEffect(() => setFormatError(""), [text, runCount]);
  const step = panel.step ?? Math.max(1, Math.floor(panel.range / 1000 / POINTS[panel.density]));
  const { outcome, end, isRunning, cancel } = useQuery(panel, step, runCount);
  useEffect(() => void setEvaluatedAt(end), [end]);
  const response = outcome?.response,
    error = formatError || outcome?.error;
  const run = (expr: string) => {
    if (expr.trim())
      localStorage.setItem(
        HISTORY_KEY,
        JSON.stringify([...new Set([expr, ...loadHistory()])].slice(0, HISTORY_MAX)),
      );
    setText(expr);
    if (expr === panel.expr) setRunCount(runCount + 1);
    else update({ expr });
  };
  const result = response?.data;
  const hasBuckets = result?.resultType === "matrix" && areBuckets(result.result),
    mode = panel.mode === "heatmap" && !hasBuckets ? "lines" : panel.mode;

  // The user may have typed on, or changed another panel, while the server formatted the text.
  const applyFormat = useLatest((original: string, formatted: string) => {
    if (original !== text) return;
    setText(formatted);
    update({ expr: formatted });
  });
  const format = () =>
    postV1<string>("format_query", { query: text }).then(
      ({ data }) => applyFormat(text, data),
      (e: Error) => setFormatError(e.message),
    );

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
    if (result.result.length === 0)
      return (
        <Empty title="The result is empty">
          {panel.tree ? (
            "The tree above shows at which step no series is left."
          ) : (
            <button onClick={() => update({ tree: true })}>
              Show in Tree where the series are lost
            </button>
          )}
        </Empty>
      );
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
          update({ range: Math.ceil((until - from) / 1000) * 1000, end: Math.round(until) })
        }
      />
    );
  };

  return (
    <section class="panel">
      <Expression text={text} setText={setText} run={run} />
      {panel.tree && !outcome?.isCanceled && (
        <Explain
          expr={panel.expr}
          key={runCount}
          when={{ end, range: panel.tab === "graph" ? panel.range : 0, step }}
          linkTo={(expr) => urlWith({ expr })}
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
        <button disabled={!text.trim()} onClick={format}>
          Format
        </button>
        <Copy text={() => text}>Copy</Copy>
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
            <option value={expr}>{shorten(expr)}</option>
          ))}
        </select>
        {remove && <button onClick={remove}>Remove</button>}
        {outcome && response && (
          <span class="dim as-of">
            {outcome.seconds.toFixed(2)} s · {describeCount(outcome)}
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
      {panel.invalidEnd && (
        <ErrorMessage
          text={`“${panel.invalidEnd}” is not a time such as 2026-01-31 12:00. The query ends now.`}
        />
      )}
      {error && (
        <p class="trouble" role="alert">
          {error}
        </p>
      )}
      {[
        ...(response?.warnings ?? []),
        ...(response?.infos ?? []),
        ...(outcome?.omissions ?? []),
      ].map((warning) => (
        <p class="warn">{warning}</p>
      ))}
      {renderResult()}
    </section>
  );
}
