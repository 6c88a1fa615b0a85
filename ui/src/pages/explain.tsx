/* Shows the syntax tree of an expression with the number of series at each node. If a query
 * returns nothing, the tree shows where the series are dropped. If it fails, the tree shows the
 * error at the node that causes it. */
import { post1, useLive } from "../api";
import { showMatcher } from "../matchers";
import { Loaded } from "../parts";
import { exactSpan } from "../time";
import type { Series } from "../types";

interface Node {
  type: string;
  op?: string;
  val?: string;
  name?: string;
  expr?: Node;
  param?: Node;
  lhs?: Node;
  rhs?: Node;
  args?: Node[];
  func?: { name: string; returnType: string };
  matchers?: { name: string; type: string; value: string }[];
  range?: number;
  step?: number;
  offset?: number;
  timestamp?: number;
  startOrEnd?: string;
  grouping?: string[];
  without?: boolean;
  bool?: boolean;
  matching?: {
    card: string;
    on: boolean;
    labels: string[];
    include: string[];
    fillValues?: { lhs: unknown; rhs: unknown };
  };
  rangeExpr?: unknown;
  stepExpr?: unknown;
  offsetExpr?: unknown;
  anchored?: boolean;
  smoothed?: boolean;
}

const GROUPS: Record<string, string> = {
  "many-to-one": "group_left",
  "one-to-many": "group_right",
};
const KINDS: Record<string, string> = {
  aggregation: "aggregation",
  call: "function",
  binaryExpr: "operator",
  subquery: "subquery",
};

const partsOf = (n: Node) =>
  [n.param, n.expr, n.lhs, n.rhs, ...(n.args ?? [])].filter((x): x is Node => !!x);
const hasSeries = (n: Node): boolean =>
  n.func ? n.func.returnType === "vector" : !!n.matchers || partsOf(n).some(hasSeries);
/* Reports whether textOf() can format the node. It does not support experimental syntax, so such
 * nodes get no count instead of a wrong one. */
const isSpelled = (n: Node): boolean =>
  !(n.rangeExpr || n.stepExpr || n.offsetExpr || n.anchored || n.smoothed) &&
  (n.matching?.fillValues?.lhs ?? n.matching?.fillValues?.rhs) == null &&
  partsOf(n).every(isSpelled);

const names = (list: string[] = []) =>
  `(${list.map((name) => (/^[a-z_]\w*$/i.test(name) ? name : JSON.stringify(name))).join(", ")})`;
const pairing = ({ matching: m }: Node) =>
  m && (m.on || m.labels.length || GROUPS[m.card])
    ? ` ${m.on ? "on" : "ignoring"} ${names(m.labels)}`
    : "";
const moment = (n: Node) =>
  (n.startOrEnd ? ` @ ${n.startOrEnd}()` : n.timestamp != null ? ` @ ${n.timestamp / 1000}` : "") +
  (n.offset ? ` offset ${n.offset < 0 ? "-" : ""}${exactSpan(Math.abs(n.offset))}` : "");

/* Formats a node without its children. */
function headOf(n: Node): string {
  if (n.matchers) {
    const matchers = n.matchers
      .filter((m) => !n.name || m.name !== "__name__")
      .map((m) => showMatcher({ ...m, isEqual: m.type[0] === "=", isRegex: m.type[1] === "~" }));
    return `${n.name}{${matchers.join(", ")}}${n.range ? `[${exactSpan(n.range)}]` : ""}${moment(n)}`;
  }
  const group = GROUPS[n.matching?.card ?? ""];
  switch (n.type) {
    case "aggregation":
      return (
        n.op +
        (n.without || n.grouping?.length
          ? ` ${n.without ? "without" : "by"} ${names(n.grouping)}`
          : "")
      );
    case "binaryExpr":
      return (
        n.op +
        (n.bool ? " bool" : "") +
        pairing(n) +
        (group ? ` ${group} ${names(n.matching?.include)}` : "")
      );
    case "subquery":
      return `[${exactSpan(n.range ?? 0)}:${exactSpan(n.step ?? 0)}]${moment(n)}`;
    case "stringLiteral":
      return JSON.stringify(n.val);
    default:
      return n.func?.name ?? n.op ?? n.val ?? "";
  }
}

function textOf(n: Node): string {
  const parts = partsOf(n).map(textOf),
    head = headOf(n);
  return n.type === "binaryExpr"
    ? parts.join(` ${head} `)
    : n.type === "subquery"
      ? parts[0] + head
      : parts.length || n.func
        ? `${head}(${parts.join(", ")})`
        : head;
}

/* Counts the series of an expression. The count and the error are undefined until it is evaluated. */
function useCount(expr: string | false, at: number | null): { count?: number; error?: Error } {
  const params = {
    query: `count(${expr})`,
    timeout: "10s",
    ...(at && { time: String(at / 1000) }),
  };
  const { data: response, error } = useLive(
    expr ? (signal) => post1<{ result: Series[] }>("query", params, signal) : null,
    JSON.stringify(params),
    0,
  );
  return { count: response && Number(response.data.result[0]?.value?.[1] ?? 0), error };
}

/* Renders a node and its children. `partner` is the text to append after `unless` to find the
 * series that have no match in the other operand. */
function Branch({ n, at, partner }: { n: Node; at: number | null; partner?: string | false }) {
  while (n.type === "parenExpr") n = n.expr!;
  const text =
    hasSeries(n) && isSpelled(n) && (n.range ? `last_over_time(${textOf(n)})` : textOf(n));
  const { count, error } = useCount(text, at),
    alone = useCount(text && !!partner && `(${text}) unless${partner}`, at).count;
  const parts = partsOf(n),
    pairs =
      !!text &&
      n.type === "binaryExpr" &&
      parts.every(hasSeries) &&
      n.op !== "or" &&
      n.op !== "unless";
  return (
    <li>
      <code class="label">{headOf(n)}</code>{" "}
      <span class="dim">
        {KINDS[n.type]}
        {KINDS[n.type] && count !== undefined && ", "}
      </span>
      {count !== undefined && <span class={count ? "dim" : "trouble"}>{count} series</span>}
      {text && count === undefined && !error && (
        <span class="dim" aria-busy="true">
          {" "}
          counting…
        </span>
      )}
      {!!alone && <span class="warn">, {alone} without a match on the other side</span>}
      {error && <div class="trouble failure">{error.message}</div>}
      {parts.length > 0 && (
        <ul>
          {parts.map((part, i) => (
            <Branch n={part} at={at} partner={pairs && `${pairing(n)} (${textOf(parts[1 - i])})`} />
          ))}
        </ul>
      )}
    </li>
  );
}

export function Explain({ expr, at }: { expr: string; at: number | null }) {
  const live = useLive(
    expr ? (signal) => post1<Node>("parse_query", { query: expr }, signal) : null,
    expr,
    0,
  );
  return expr ? (
    <Loaded live={live}>
      {({ data }) => (
        <ul class="tree">
          <Branch n={data} at={at} />
        </ul>
      )}
    </Loaded>
  ) : null;
}
