/* The syntax tree of a PromQL expression as the server parses it, and the way back from a node to
 * text. Code that needs a part of an expression takes it from here, and never from the text. */
import { postV1 } from "./api";
import { formatLabelName, formatMatcher } from "./matchers";
import { formatExactDuration } from "./time";

/* A duration such as 1m*2. A literal has `val`, in seconds. */
interface DurationNode {
  val?: string;
  duration?: boolean; // the literal had a unit
  op?: string;
  lhs?: DurationNode;
  rhs?: DurationNode;
  wrapped?: boolean;
}

export interface Node {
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
  rangeExpr?: DurationNode;
  stepExpr?: DurationNode;
  offsetExpr?: DurationNode;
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
    fillValues?: Record<"lhs" | "rhs", number | string | null>;
  };
  anchored?: boolean;
  smoothed?: boolean;
}

export const parseQuery = async (query: string, signal: AbortSignal) =>
  (await postV1<Node>("parse_query", { query }, signal)).data;

export const childrenOf = (node: Node) =>
  [node.param, node.expr, node.lhs, node.rhs, ...(node.args ?? [])].filter((x): x is Node => !!x);

export const withoutParentheses = (node: Node): Node =>
  node.type === "parenExpr" ? withoutParentheses(node.expr!) : node;

const GROUPS: Record<string, string> = {
  "many-to-one": "group_left",
  "one-to-many": "group_right",
};

const formatNames = (list: string[] = []) => `(${list.map(formatLabelName).join(", ")})`;

export const formatMatching = ({ matching }: Node) =>
  matching && (matching.on || matching.labels.length || GROUPS[matching.card])
    ? ` ${matching.on ? "on" : "ignoring"} ${formatNames(matching.labels)}`
    : "";

const formatMs = (ms = 0) => (ms < 0 ? "-" : "") + formatExactDuration(Math.abs(ms));

function formatDurationNode({ val, duration, op, lhs, rhs, wrapped }: DurationNode): string {
  if (val) return (duration && formatMs(Math.round(Number(val) * 1000))) || val;
  const operands = [lhs, rhs].filter((operand) => !!operand).map(formatDurationNode);
  let text = operands.join(` ${op} `);
  if (/^[a-z]/.test(op!)) text = `${op}(${operands.join(", ")})`;
  else if (!lhs && !(wrapped && op === "+")) text = op + text;
  return wrapped ? `(${text})` : text;
}

const formatDuration = (ms?: number, expr?: DurationNode) =>
  expr ? formatDurationNode(expr) : formatMs(ms);

/* Formats the modifiers of a selector or subquery. */
function formatModifiers(node: Node): string {
  let text = "";
  if (node.anchored) text = " anchored";
  if (node.smoothed) text = " smoothed";
  if (node.startOrEnd) text += ` @ ${node.startOrEnd}()`;
  else if (node.timestamp != null) text += ` @ ${node.timestamp / 1000}`;
  const offset = formatDuration(node.offset, node.offsetExpr);
  return offset ? `${text} offset ${offset}` : text;
}

function formatOperator(node: Node): string {
  const { card = "", include, fillValues } = node.matching ?? {};
  let text = node.op + (node.bool ? " bool" : "") + formatMatching(node);
  if (GROUPS[card]) text += ` ${GROUPS[card]} ${formatNames(include)}`;
  if (fillValues?.lhs != null) text += ` fill_left (${fillValues.lhs})`;
  if (fillValues?.rhs != null) text += ` fill_right (${fillValues.rhs})`;
  return text;
}

/* Formats a node without its children. */
export function formatHead(node: Node): string {
  const range = formatDuration(node.range, node.rangeExpr);
  if (node.matchers) {
    const matchers = node.matchers
      .filter((matcher) => !node.name || matcher.name !== "__name__")
      .map((matcher) =>
        formatMatcher({
          ...matcher,
          isEqual: matcher.type[0] === "=",
          isRegex: matcher.type[1] === "~",
        }),
      );
    return `${node.name}{${matchers.join(", ")}}${range && `[${range}]`}${formatModifiers(node)}`;
  }
  switch (node.type) {
    case "aggregation":
      return (
        node.op +
        (node.without || node.grouping?.length
          ? ` ${node.without ? "without" : "by"} ${formatNames(node.grouping)}`
          : "")
      );
    case "binaryExpr":
      return formatOperator(node);
    case "subquery":
      return `[${range}:${formatDuration(node.step, node.stepExpr)}]${formatModifiers(node)}`;
    case "stringLiteral":
      return JSON.stringify(node.val);
    default:
      return node.func?.name ?? node.op ?? node.val ?? "";
  }
}

export function formatNode(node: Node): string {
  const parts = childrenOf(node).map(formatNode),
    head = formatHead(node);
  if (node.type === "binaryExpr") return parts.join(` ${head} `);
  if (node.type === "subquery") return parts[0] + head;
  return parts.length || node.func ? `${head}(${parts.join(", ")})` : head;
}
