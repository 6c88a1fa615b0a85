/* Graphs an alert's expression and marks the time at which the alert fired. A comparison returns
 * no samples while it is false, so a numeric threshold is removed from the query and drawn as a
 * line. The periods in which the comparison was true are shaded. */
import { post1 } from "./api";
import { draw } from "./chart";
import { now } from "./time";
import type { QueryResult, Series } from "./types";

const MINUTE = 60_000,
  SERIES_MAX = 20;

/* Splits `disk_used > 0.9` into `disk_used` and 0.9. An expression with a set operator or `bool`
 * is returned unchanged. */
export function withoutThreshold(expr: string): { expr: string; limit: number | null } {
  const found = /^([\s\S]*[^=!<>\s])\s*(?:==|!=|<=|>=|<|>)\s*(-?[\d.]+(?:e[+-]?\d+)?)\s*$/i.exec(
    expr,
  );
  const open = found
    ? [...found[1].replace(/"(?:[^"\\]|\\.)*"/g, "")].reduce(
        (n, c) => n + (c === "(" ? 1 : c === ")" ? -1 : 0),
        0,
      )
    : 1;
  if (!found || open !== 0 || /\b(and|or|unless|bool)\b/i.test(found[1]))
    return { expr, limit: null };
  return { expr: found[1], limit: Number(found[2]) };
}

export async function drawExpression(
  host: HTMLElement,
  expression: string,
  fired: number,
  signal: AbortSignal,
): Promise<{ destroy: () => void } | undefined> {
  const { expr, limit } = withoutThreshold(expression);
  const to = now();
  const from = Math.max(Math.min(fired - 30 * MINUTE, to - 60 * MINUTE), to - 7 * 24 * 60 * MINUTE);
  const step = Math.max(1, Math.round((to - from) / 1000 / 250));
  try {
    const runQuery = async (query: string) =>
      (
        await post1<QueryResult>(
          "query_range",
          { query, start: String(from / 1000), end: String(to / 1000), step: String(step) },
          signal,
        )
      ).data.result as Series[];
    const [all, beyond] = await Promise.all([
      runQuery(expr),
      limit === null ? [] : runQuery(expression),
    ]);
    const culprits = new Set(beyond.map((s) => JSON.stringify(s.metric))),
      blame = (s: Series) => Number(culprits.has(JSON.stringify(s.metric)));
    const series = all.sort((a, b) => blame(b) - blame(a)).slice(0, SERIES_MAX);
    const held = new Set(beyond.flatMap((s) => s.values?.map(([at]) => at) ?? []));
    if (series.length)
      return draw(host, {
        series,
        mode: "lines",
        from,
        to,
        step,
        marks: { at: fired, limit, held },
        height: 180,
      });
  } catch {
    /* The query failed or was cancelled, so there is nothing to draw. */
  }
  return undefined;
}
