/* Parses and formats label matchers, as typed by users or found in links. Text that cannot be
 * parsed is returned to the caller and never dropped, because a silence that lacks a matcher
 * would mute too many alerts. */
import type { Labels, Matcher } from "./types";

export interface Filter {
  matchers: Matcher[];
  rest: string; // the text that could not be parsed
}

/* Matches up to the value. The groups are a quoted name, an unquoted name and the operator. */
const NAME_AND_OPERATOR = /^\s*,?\s*(?:"((?:[^"\\]|\\.)*)"|([^\s{}!=~,\\"'`]+))\s*(=~|!~|!=|=)\s*/;

/* Matches an unquoted value that is more likely a mistake: a=b c=d, a==b or a='b'. */
const AMBIGUOUS_VALUE = /^[='`‘“]|[\s;].*(?:=|!~)/;

function unquote(text: string): string {
  try {
    return JSON.parse(`"${text}"`) as string;
  } catch {
    return text.replace(/\\(["\\n])/g, (_, c: string) => (c === "n" ? "\n" : c)); // keeps regex escapes such as \d
  }
}

/* Parses a list of matchers with optional braces and quotes. Text without any quote may come from
 * a link that was escaped for HTML, so its entities are decoded first. */
export function parseFilter(text: string): Filter {
  let rest = text.includes('"')
    ? text.trim()
    : text
        .trim()
        .replace(/&quot;/g, '"')
        .replace(/&amp;/g, "&");
  if (rest.startsWith("{")) rest = rest.slice(1).replace(/}\s*$/, "");
  const matchers: Matcher[] = [];
  while (rest.replace(/[\s,]+/g, "")) {
    const head = NAME_AND_OPERATOR.exec(rest);
    if (!head) break;
    const [prefix, quotedName, unquotedName, op] = head;
    const after = rest.slice(prefix.length);
    const quoted = /^"((?:[^"\\]|\\.)*)"/.exec(after);
    const plain = quoted ? null : /^[^,"{}]*/.exec(after);
    const value = quoted ? unquote(quoted[1]) : (plain?.[0].trim() ?? "");
    if (plain && AMBIGUOUS_VALUE.test(value)) break;
    matchers.push({
      name: quotedName !== undefined ? unquote(quotedName) : unquotedName,
      value,
      isRegex: op === "=~" || op === "!~",
      isEqual: op === "=" || op === "=~",
    });
    rest = after.slice((quoted ?? plain)?.[0].length ?? 0);
  }
  return { matchers, rest: rest.replace(/^[\s,]+|[\s,]+$/g, "") };
}

/* Returns why a filter cannot be used, or "". */
export const filterProblem = ({ rest }: Filter) =>
  rest && `“${rest}” is not a matcher: write name="value", with commas between matchers`;

/* Returns why a filter does not give the labels of one alert, or "". */
export function labelsProblem(filter: Filter): string {
  const names = new Set<string>();
  for (const matcher of filter.matchers) {
    if (operator(matcher) !== "=")
      return `${formatMatcher(matcher)} is not a label: an alert has one value, as in name="value"`;
    if (names.has(matcher.name)) return `The label ${matcher.name} is given twice`;
    names.add(matcher.name);
  }
  return filterProblem(filter);
}

/* Returns the labels that every alert has which the matchers select. */
export const exactLabels = (matchers: Matcher[]): Labels =>
  Object.fromEntries(
    matchers.filter((matcher) => operator(matcher) === "=").map(({ name, value }) => [name, value]),
  );

/* Parses all `filter` parameters of a query string. A plus sign is decoded as a space, except
 * after ".", "]" or ")", where it is taken to be a regex quantifier. */
export function filterOf(query: string): Filter {
  const all: Filter = { matchers: [], rest: "" };
  const plain = query
    .replace(/&quot;|&#34;/g, "%22")
    .replace(/&#39;/g, "'")
    .replace(/&lt;/g, "<")
    .replace(/&gt;/g, ">")
    .replace(/&amp;/g, "&");
  for (const part of plain.split("&")) {
    if (!part.startsWith("filter=")) continue;
    const raw = part.slice("filter=".length).replace(/(?<![.\])])\+/g, " ");
    let text = raw;
    try {
      text = decodeURIComponent(raw);
    } catch {
      /* The text has an unescaped % sign, so it is used without decoding. */
    }
    const parsed = parseFilter(text);
    all.matchers.push(...parsed.matchers);
    all.rest = [all.rest, parsed.rest].filter(Boolean).join(", ");
  }
  return all;
}

export const isMatcherText = (text: string) => /[=~{]/.test(text);

/* Returns what a filter field selects: its matchers, and the text in the parameter `search`, which is
 * either further matchers or words to look for. */
export function selectionOf(query: string): Filter & { search: string } {
  const { matchers, rest } = filterOf(query);
  const text = new URLSearchParams(query).get("search") ?? "";
  if (!isMatcherText(text)) return { matchers, rest, search: text };
  const typed = parseFilter(text);
  if (typed.rest) return { matchers, rest: rest || typed.rest, search: "" };
  return { matchers: [...matchers, ...typed.matchers], rest, search: "" };
}

export function operator(matcher: Matcher): string {
  if (matcher.isRegex) return matcher.isEqual ? "=~" : "!~";
  return matcher.isEqual ? "=" : "!=";
}

/* PromQL accepts a colon only in the name of a metric. */
const plainName = /^[a-z_]\w*$/i;
export const formatLabelName = (name: string) =>
  plainName.test(name) ? name : JSON.stringify(name);

/* The words that PromQL does not always take for the name of a metric. */
const KEYWORD =
  /^(nan|inf|and|or|unless|atan2|bool|on|ignoring|group_(left|right)|fill(_left|_right)?|by|without|offset|anchored|smoothed)$/i;
export const isKeyword = (name: string) => KEYWORD.test(name);

const formatWithQuotes = (matcher: Matcher, quote: (text: string) => string) =>
  `${plainName.test(matcher.name) ? matcher.name : quote(matcher.name)}${operator(matcher)}${quote(matcher.value)}`;
export const formatMatcher = (matcher: Matcher) => formatWithQuotes(matcher, JSON.stringify);
export const formatFilter = (matchers: Matcher[]) =>
  matchers.length ? `{${matchers.map(formatMatcher).join(", ")}}` : "";
export const equals = (name: string, value: string): Matcher => ({
  name,
  value,
  isRegex: false,
  isEqual: true,
});
export const fromLabels = (labels: Labels): Matcher[] =>
  Object.entries(labels).map(([name, value]) => equals(name, value));
export const isSameMatcher = (a: Matcher, b: Matcher) => formatMatcher(a) === formatMatcher(b);

/* Merges equality matchers for the same label into one regex that matches any of the values.
 * Separate matchers would match nothing. */
export function mergeEqualities(matchers: Matcher[]): Matcher[] {
  const isExact = (matcher: Matcher) => matcher.isEqual && !matcher.isRegex;
  return matchers.flatMap((matcher) => {
    const all = matchers.filter((other) => isExact(other) && other.name === matcher.name);
    if (!isExact(matcher) || all.length < 2) return matcher;
    if (matcher !== all[0]) return [];
    return {
      ...matcher,
      isRegex: true,
      value: all.map((other) => quoteRegex(other.value)).join("|"),
    };
  });
}

/* Quotes a value using only the three escapes that both of the server's matcher parsers
 * interpret identically. */
const quoteForServer = (text: string) =>
  `"${text.replace(/["\\]/g, "\\$&").replace(/\n/g, "\\n")}"`;
export const filterParams = (matchers: Matcher[], name = "filter") =>
  new URLSearchParams(matchers.map((matcher) => [name, formatWithQuotes(matcher, quoteForServer)]));
export const quoteRegex = (text: string) => text.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&");
