/* Graphs an alert's expression and marks the time at which the alert fired. A comparison returns
 * no samples while it is false, so a numeric threshold is removed from the query and drawn as a
 * line. The periods in which the comparison was true are shaded. */
import "./preloaded";
import { postV1 } from "./api";
import { draw } from "./chart";
import { type Node, formatNode, parseQuery, withoutParentheses } from "./promql_tree";
import { now } from "./time";
import type { Labels, QueryResult, Series } from "./types";

const MINUTE = 60_000,
  POINTS = 250,
  SERIES_MAX = 20;

const COMPARISONS = ["==", "!=", "<", "<=", ">", ">="];
const ARITHMETIC: Record<string, ((a: number, b: number) => number) | undefined> = {
  "+": (a, b) => a + b,
  "-": (a, b) => a - b,
  "*": (a, b) => a * b,
  "/": (a, b) => a / b,
  "^": (a, b) => a ** b,
};

/* Returns the value of a constant such as 10 * 1024, and otherwise NaN. */
function constantOf(node: Node): number {
  const { type, op = "", val, expr, lhs, rhs } = withoutParentheses(node);
  if (type === "numberLiteral") return Number(val);
  if (type === "unaryExpr") return (op === "-" ? -1 : 1) * constantOf(expr!);
  const operation = type === "binaryExpr" ? ARITHMETIC[op] : undefined;
  return operation?.(constantOf(lhs!), constantOf(rhs!)) ?? NaN;
}

/* Splits `disk_used > 0.9` into `disk_used` and 0.9. Returns null for any other kind of expression. */
function splitThreshold(root: Node): { expr: string; limit: number } | null {
  const { op = "", bool, lhs, rhs } = withoutParentheses(root);
  if (!COMPARISONS.includes(op) || bool) return null;
  for (const [series, threshold] of [
    [lhs!, rhs!],
    [rhs!, lhs!],
  ]) {
    const limit = constantOf(threshold);
    if (Number.isFinite(limit)) return { expr: formatNode(series), limit };
  }
  return null;
}

/* Returns the series that the alerts came from. An alert has the labels of its series, unless its
 * rule or relabeling has changed some, so each alert selects the series that agree with it most. */
function seriesOfAlerts(all: Series[], alerts: Labels[]): Series[] {
  const selected = new Set<Series>();
  for (const labels of alerts.slice(0, SERIES_MAX)) {
    const scores = all.map(
      ({ metric }) => Object.keys(metric).filter((name) => metric[name] === labels[name]).length,
    );
    const best = scores.reduce((a, b) => Math.max(a, b), 0);
    all.forEach((series, i) => scores[i] === best && selected.add(series));
  }
  return [...selected];
}

/* Loads the series of `alerts`, or else all series. Returns null if there are none, and otherwise a
 * function that draws them into an element and returns the function that removes them. */
export async function loadGraph(
  expression: string,
  fired: number,
  signal: AbortSignal,
  alerts?: Labels[],
): Promise<((host: HTMLElement) => () => void) | null> {
  const threshold = splitThreshold(await parseQuery(expression, signal));
  const to = now();
  // Start half an hour before the alert fired, and show between one hour and one week.
  const from = Math.max(Math.min(fired - 30 * MINUTE, to - 60 * MINUTE), to - 7 * 24 * 60 * MINUTE);
  const step = Math.max(1, Math.round((to - from) / 1000 / POINTS));
  const runQuery = async (query: string) =>
    (
      await postV1<QueryResult>(
        "query_range",
        { query, start: String(from / 1000), end: String(to / 1000), step: String(step) },
        signal,
      )
    ).data.result as Series[];
  const [all, crossing] = await Promise.all([
    runQuery(threshold?.expr ?? expression),
    threshold ? runQuery(expression) : [],
  ]);

  // If there are too many series, keep those that crossed the threshold.
  const crossingKeys = new Set(crossing.map((series) => JSON.stringify(series.metric))),
    priority = (series: Series) => Number(crossingKeys.has(JSON.stringify(series.metric)));
  const relevant = alerts ? seriesOfAlerts(all, alerts) : all;
  const series = relevant.sort((a, b) => priority(b) - priority(a)).slice(0, SERIES_MAX);
  const drawnKeys = new Set(series.map(({ metric }) => JSON.stringify(metric)));
  const held = new Set(
    crossing
      .filter(({ metric }) => drawnKeys.has(JSON.stringify(metric)))
      .flatMap(({ values }) => values?.map(([at]) => at) ?? []),
  );
  if (series.length === 0) return null;

  const marks = { at: fired, limit: threshold?.limit ?? null, firingSteps: held };
  const note = Object.assign(document.createElement("p"), { className: "dim" });
  if (alerts && alerts.length > SERIES_MAX)
    note.textContent = `The graph covers at most ${SERIES_MAX} of these ${alerts.length} alerts.`;
  else if (relevant.length > series.length)
    note.textContent = `The graph has ${series.length} of ${relevant.length} series.`;
  return (host) => {
    const chart = draw(host, { series, mode: "lines", from, to, step, marks, height: 180 });
    if (note.textContent) host.append(note);
    return () => {
      note.remove();
      chart.destroy();
    };
  };
}
