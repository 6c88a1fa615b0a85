/* The search of the lists that the browser filters: targets and rules. */
import { formatMatcher, parseFilter } from "./matchers";
import type { Labels, Matcher } from "./types";

/* An instance also matches without its port. A pattern that is invalid matches nothing. */
function holds({ name, value, isRegex, isEqual }: Matcher, labels: Labels): boolean {
  const actual = labels[name] ?? "";
  if (!isRegex) return [actual, actual.replace(/:\d+$/, "")].includes(value) === isEqual;
  try {
    return new RegExp(`^(?:${value})$`, "s").test(actual) === isEqual;
  } catch {
    return false;
  }
}

/* Returns a test of whether an item's text contains `search`, or else each matcher in it is
 * satisfied by the item's labels, or is in its text as the server prints it. */
export function searchFor(search: string | null): (text: string, labels: Labels) => boolean {
  const wanted = (search ?? "").trim();
  const { matchers, rest } = parseFilter(wanted);
  const hasMatchers = matchers.length > 0 && !rest;
  return (text, labels) =>
    text.toLowerCase().includes(wanted.toLowerCase()) ||
    (hasMatchers &&
      matchers.every((matcher) => holds(matcher, labels) || text.includes(formatMatcher(matcher))));
}
