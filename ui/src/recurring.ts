/* A recurring silence names its time interval in two matchers that contradict each other. See
 * src/silence/recurring.h. */
import { equals, operator } from "./matchers";
import type { Matcher } from "./types";

const MARKER = "tocsin_during";

export const withInterval = (matchers: Matcher[], during: string) =>
  during ? [...matchers, equals(MARKER, during), equals(MARKER, `not ${during}`)] : matchers;

/* Reverses withInterval(). `during` is empty for an ordinary silence. */
export function splitInterval(all: Matcher[]): { matchers: Matcher[]; during: string } {
  const matchers = all.filter((matcher) => matcher.name !== MARKER);
  const markers = all.filter((matcher) => matcher.name === MARKER);
  const isPair = markers.length === 2 && markers.every((marker) => operator(marker) === "=");
  const during = markers.find((a) => markers.some((b) => b.value === `not ${a.value}`))?.value;
  return isPair && during && matchers.length ? { matchers, during } : { matchers: all, during: "" };
}
