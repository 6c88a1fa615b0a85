/* Runs the query of one panel of the Query page. */
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { type ApiResponse, postV1 } from "../api";
import { now } from "../time";
import type { Exemplar, QueryResult, Series } from "../types";
import type { Panel } from "./query_url";

const TABLE_SERIES_MAX = 10_000;

/* Returns the number of series of an expression whose result has reached the limit. It is null if
 * they cannot be counted, as for a range vector. */
const countSeries = (expr: string, time: string, signal: AbortSignal) =>
  postV1<{ result: Series[] }>("query", { query: `count(${expr}\n)`, time }, signal).then(
    (response) => Number(response.data.result[0]?.value?.[1]) || null,
    () => null,
  );

/* The result of one run of a panel's query. It has either a response or an error. */
export interface Outcome {
  response?: ApiResponse<QueryResult>;
  error?: string;
  exemplars?: Exemplar[];
  omissions?: string[]; // what could not be loaded beside the response
  isCanceled?: true;
  total?: number | null; // the result of countSeries(), if the response may lack series
  seconds: number;
}

/* Runs a panel's query whenever its parameters or `runCount` change. The outcome of an earlier run is
 * never returned, so a result cannot appear below an expression that did not produce it. `end` is
 * the evaluation time of the run, in Unix milliseconds. */
export function useQuery(panel: Panel, step: number, runCount: number) {
  const { expr, tab, range: rangeMs, end: fixedEnd, exemplars: hasExemplars } = panel;
  const isWanted = !!expr.trim();
  const key = JSON.stringify([expr, tab, rangeMs, fixedEnd, step, hasExemplars, runCount]);
  const [last, setLast] = useState<Outcome & { key: string }>();
  const { end } = useMemo(() => ({ key, end: fixedEnd ?? now() }), [key, fixedEnd]);
  const cancel = useRef(() => {});
  useEffect(() => {
    setLast(undefined);
    if (!isWanted) return;
    const abort = new AbortController(),
      began = performance.now();
    const finish = (result: Partial<Outcome>) =>
      abort.signal.aborted ||
      setLast({ key, seconds: (performance.now() - began) / 1000, ...result });
    cancel.current = () => {
      finish({ error: "The query was canceled.", isCanceled: true });
      abort.abort();
    };

    const range = {
      query: expr,
      start: String((end - rangeMs) / 1000),
      end: String(end / 1000),
    };
    const response =
      tab === "graph"
        ? postV1<QueryResult>("query_range", { ...range, step: String(step) }, abort.signal)
        : postV1<QueryResult>(
            "query",
            { query: expr, time: range.end, limit: String(TABLE_SERIES_MAX) },
            abort.signal,
          );
    /* The graph is still useful if the exemplars cannot be loaded. */
    const omissions: string[] = [];
    const exemplars =
      tab === "graph" && hasExemplars
        ? postV1<{ exemplars: Exemplar[] }[]>("query_exemplars", range, abort.signal).then(
            (response) => response.data.flatMap((s) => s.exemplars),
            (e: Error) => {
              omissions.push(`The exemplars could not be loaded: ${e.message}`);
              return [];
            },
          )
        : [];
    const total = response.then(({ data }) =>
      tab === "table" && data.result.length >= TABLE_SERIES_MAX
        ? countSeries(expr, range.end, abort.signal)
        : undefined,
    );
    Promise.all([response, exemplars, total]).then(
      ([response, exemplars, total]) => finish({ response, exemplars, omissions, total }),
      (e: Error) => finish({ error: e.message }),
    );
    return () => abort.abort();
  }, [key, isWanted, expr, tab, rangeMs, end, step, hasExemplars]);
  const outcome = last?.key === key ? last : undefined;
  return { outcome, end, isRunning: isWanted && !outcome, cancel: () => cancel.current() };
}
