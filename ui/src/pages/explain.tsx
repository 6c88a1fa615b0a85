/* Shows the syntax tree of an expression with the number of series at each node. If a query
 * returns nothing, the tree shows where the series are dropped. If it fails, the tree shows the
 * error at the node that causes it. Each node links to its own query. */
import { hasStatus, postV1, useLive } from "../api";
import { Loaded } from "../parts";
import {
  type Node,
  childrenOf,
  formatHead,
  formatMatching,
  formatNode,
  parseQuery,
  withoutParentheses,
} from "../promql_tree";
import type { Series } from "../types";

const KINDS: Record<string, string> = {
  aggregation: "aggregation",
  call: "function",
  binaryExpr: "operator",
  subquery: "subquery",
};

const hasSeries = (node: Node): boolean =>
  node.func
    ? node.func.returnType === "vector"
    : !!node.matchers || childrenOf(node).some(hasSeries);

/* The evaluation of a panel. `end` is in Unix milliseconds, and `step` in seconds. */
interface When {
  end: number;
  range: number; // milliseconds; 0 for an instant query
  step: number;
}

/* Counts the series of an expression. For a range, that is the highest count of any step. The count
 * and the error are undefined until it is evaluated. */
function useCount(
  expr: string | false,
  { end, range, step }: When,
): { count?: number; error?: Error } {
  const times: Record<string, string> = range
    ? { start: String((end - range) / 1000), end: String(end / 1000), step: String(step) }
    : { time: String(end / 1000) };
  const params = { query: `count(${expr})`, timeout: "10s", ...times };
  const { data: response, error } = useLive(
    expr
      ? (signal) => postV1<{ result: Series[] }>(range ? "query_range" : "query", params, signal)
      : null,
    JSON.stringify(params),
    0,
  );
  const series = response?.data.result[0];
  const counts = (series?.value ? [series.value] : series?.values)?.map(([, n]) => Number(n));
  return { count: response && Math.max(0, ...(counts ?? [])), error };
}

interface TreeProps {
  when: When;
  linkTo: (expr: string) => string; // returns the URL that shows the result of an expression
}

/* Renders a node and its children. `partner` is the text to append after `unless` to find the
 * series that have no match in the other operand. `subqueries` are the nodes of that type around
 * this one, the innermost first. */
function Branch({
  node,
  when,
  linkTo,
  partner,
  subqueries = [],
}: TreeProps & { node: Node; partner?: string | false; subqueries?: Node[] }) {
  node = withoutParentheses(node);
  /* last_over_time() accepts neither modifier. */
  const plain = { ...node, anchored: false, smoothed: false };
  const text =
    hasSeries(node) &&
    (node.type === "matrixSelector" || node.type === "subquery"
      ? `last_over_time(${formatNode(plain)})`
      : formatNode(node));

  // Within a subquery, a series counts if it exists at any of its steps.
  const inContext = (expr: string) =>
    subqueries.reduce(
      (inner, subquery) => `last_over_time((${inner})${formatHead(subquery)})`,
      expr,
    );
  const { count, error } = useCount(text && inContext(text), when);
  const unmatched = text && !!partner && inContext(`(${text}) unless${partner}`);
  const { count: unmatchedCount, error: matchError } = useCount(unmatched, when);
  const parts = childrenOf(node),
    matchesOperands =
      !!text &&
      node.type === "binaryExpr" &&
      parts.every(hasSeries) &&
      node.op !== "or" &&
      node.op !== "unless";
  return (
    <li>
      <a href={linkTo(formatNode(node))}>
        <code class="label">{formatHead(node)}</code>
      </a>{" "}
      <span class="dim">
        {KINDS[node.type]}
        {KINDS[node.type] && count !== undefined && ", "}
      </span>
      {count !== undefined && (
        <span class={count ? "dim" : "trouble"}>
          {count && when.range ? `up to ${count} series at a time` : `${count} series`}
        </span>
      )}
      {text && count === undefined && !error && (
        <span class="dim" aria-busy="true">
          {" "}
          counting…
        </span>
      )}
      {unmatched && !!unmatchedCount && (
        <span class="warn">
          , <a href={linkTo(unmatched)}>{unmatchedCount} without a match on the other side</a>
        </span>
      )}
      {(error ?? matchError) && <div class="trouble failure">{(error ?? matchError)?.message}</div>}
      {parts.length > 0 && (
        <ul>
          {parts.map((part, i) => (
            <Branch
              node={part}
              when={when}
              linkTo={linkTo}
              subqueries={node.type === "subquery" ? [node, ...subqueries] : subqueries}
              partner={matchesOperands && `${formatMatching(node)} (${formatNode(parts[1 - i])})`}
            />
          ))}
        </ul>
      )}
    </li>
  );
}

export function Explain({ expr, when, linkTo }: TreeProps & { expr: string }) {
  const live = useLive(expr ? (signal) => parseQuery(expr, signal) : null, expr, 0);

  // The panel shows a syntax error.
  return expr && !hasStatus(live.error, 400) ? (
    <Loaded live={live}>
      {(root) => (
        <ul class="tree">
          <Branch node={root} when={when} linkTo={linkTo} />
        </ul>
      )}
    </Loaded>
  ) : null;
}
