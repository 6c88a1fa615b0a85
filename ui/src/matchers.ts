/* Parses and formats label matchers, as typed by users or found in links. Text that cannot be
 * parsed is returned to the caller and never dropped, because a silence that lacks a matcher
 * would mute too many alerts. */
import type { Labels, Matcher } from "./types";

export interface Filter {
  matchers: Matcher[];
  rest: string;
} // rest is the text that could not be parsed

const NAME = /^\s*,?\s*(?:"((?:[^"\\]|\\.)*)"|([^\s{}!=~,\\"'`]+))\s*(=~|!~|!=|=)\s*/;

function unquote(text: string): string {
  try {
    return JSON.parse(`"${text}"`) as string;
  } catch {
    return text.replace(/\\(["\\n])/g, (_, c: string) => (c === "n" ? "\n" : c)); // keeps regex escapes such as \d
  }
}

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
    const head = NAME.exec(rest);
    if (!head) break;
    const after = rest.slice(head[0].length);
    const quoted = /^"((?:[^"\\]|\\.)*)"/.exec(after);
    const plain = quoted ? null : /^[^,"{}]*/.exec(after);
    const value = quoted ? unquote(quoted[1]) : (plain?.[0].trim() ?? "");
    const op = head[3];
    matchers.push({
      name: head[1] !== undefined ? unquote(head[1]) : head[2],
      value,
      isRegex: op === "=~" || op === "!~",
      isEqual: op === "=" || op === "=~",
    });
    rest = after.slice((quoted ?? plain)?.[0].length ?? 0);
  }
  return { matchers, rest: rest.replace(/^[\s,]+|[\s,]+$/g, "") };
}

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
    const raw = part.slice(7).replace(/(?<![.\])])\+/g, " ");
    let text = raw;
    try {
      text = decodeURIComponent(raw);
    } catch {
      /* The text has an unescaped % sign, so it is used without decoding. */
    }
    const one = parseFilter(text);
    all.matchers.push(...one.matchers);
    all.rest = [all.rest, one.rest].filter(Boolean).join(", ");
  }
  return all;
}

export const operator = (m: Matcher) =>
  m.isEqual ? (m.isRegex ? "=~" : "=") : m.isRegex ? "!~" : "!=";
const plainName = /^[a-zA-Z_:][a-zA-Z0-9_:]*$/;
const spell = (m: Matcher, quote: (text: string) => string) =>
  `${plainName.test(m.name) ? m.name : quote(m.name)}${operator(m)}${quote(m.value)}`;
export const showMatcher = (m: Matcher) => spell(m, JSON.stringify);
export const showFilter = (ms: Matcher[]) =>
  ms.length ? `{${ms.map(showMatcher).join(", ")}}` : "";
export const equals = (name: string, value: string): Matcher => ({
  name,
  value,
  isRegex: false,
  isEqual: true,
});
export const fromLabels = (ls: Labels): Matcher[] =>
  Object.entries(ls).map(([n, v]) => equals(n, v));
export const same = (a: Matcher, b: Matcher) => showMatcher(a) === showMatcher(b);

/* Merges equality matchers for the same label into one regex that matches any of the values.
 * Separate matchers would match nothing. */
export function eitherValue(ms: Matcher[]): Matcher[] {
  const isExact = (m: Matcher) => m.isEqual && !m.isRegex;
  return ms.flatMap((m) => {
    const all = ms.filter((x) => isExact(x) && x.name === m.name);
    return !isExact(m) || all.length < 2
      ? m
      : m === all[0]
        ? { ...m, isRegex: true, value: all.map((x) => quoteRegex(x.value)).join("|") }
        : [];
  });
}

/* Quotes a value using only the three escapes that both of the server's matcher parsers
 * interpret identically. */
const forServer = (text: string) => `"${text.replace(/["\\]/g, "\\$&").replace(/\n/g, "\\n")}"`;
export const filterParams = (ms: Matcher[]) =>
  new URLSearchParams(ms.map((m) => ["filter", spell(m, forServer)]));
export const quoteRegex = (text: string) => text.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&");
