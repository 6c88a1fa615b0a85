/* Formats and parses times and durations. Times use the 24-hour clock in the local zone or UTC,
 * and durations use the Prometheus syntax. */
export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;

const twoDigits = (value: number) => String(value).padStart(2, "0");

/* The server's clock determines when a silence is active, and the browser's may be hours off.
 * now() corrects for a difference larger than this. */
const SKEW_MS = 30_000;
let skew = 0;
export const now = () => Date.now() + skew;
export function setServerTime(server: number): void {
  if (server) skew = Math.abs(server - Date.now()) > SKEW_MS ? server - Date.now() : 0;
}

export const inUtc = localStorage.getItem("zone") === "UTC";
export function switchZone(): void {
  localStorage.setItem("zone", inUtc ? "" : "UTC");
  location.reload();
}
export const zone = () => (inUtc ? "UTC" : Intl.DateTimeFormat().resolvedOptions().timeZone);
/* Returns a name such as UTC or GMT+1, which depends on the time in a zone with summer time. */
export const shortZone = (at: string | number = now()) =>
  inUtc ? "UTC" : new Date(at).toLocaleString("en-US", { timeZoneName: "short" }).split(" ").pop()!;
/* Returns a date whose UTC fields show the time in the selected zone. */
export const inSelectedZone = (time: Date) =>
  new Date(time.getTime() - (inUtc ? 0 : time.getTimezoneOffset() * 60_000));

/* Formats a time of day. The date and the year appear only if they differ from the current ones. */
export function formatTime(at: Date | string | number, seconds = false): string {
  const time = inSelectedZone(new Date(at)),
    today = inSelectedZone(new Date(now()));
  const monthAndDay = (x: Date) =>
    `${twoDigits(x.getUTCMonth() + 1)}-${twoDigits(x.getUTCDate())} `;
  let day = "";
  if (today.getUTCFullYear() !== time.getUTCFullYear())
    day = `${time.getUTCFullYear()}-${monthAndDay(time)}`;
  else if (monthAndDay(today) !== monthAndDay(time)) day = monthAndDay(time);
  return `${day}${twoDigits(time.getUTCHours())}:${twoDigits(time.getUTCMinutes())}${seconds ? ":" + twoDigits(time.getUTCSeconds()) : ""}`;
}
export const formatIso = (at: Date | string | number) => new Date(at).toISOString();
/* Formats a time with its date and its zone. */
export const formatFullTime = (at: string | number, seconds = false) =>
  formatIso(inSelectedZone(new Date(at)))
    .slice(0, seconds ? 19 : 16)
    .replace("T", " ") +
  " " +
  shortZone(at);
/* These convert to and from the value of <input type="datetime-local">. */
export const toField = (at: number) => formatIso(inSelectedZone(new Date(at))).slice(0, 16);
export const fromField = (text: string) => Date.parse(text + (inUtc ? "Z" : ""));

const UNITS: [string, number][] = [
  ["w", 7 * DAY_MS],
  ["d", DAY_MS],
  ["h", HOUR_MS],
  ["m", 60e3],
  ["s", 1e3],
  ["ms", 1],
];

/* Formats a duration with at most two units, such as 3h12m. */
export function formatDuration(ms: number): string {
  let left = Math.max(0, Math.round(ms));
  const out: string[] = [];
  for (const [unit, size] of UNITS) {
    const count = Math.floor(left / size);
    if (count === 0 && out.length === 0) continue;
    if (count) out.push(count + unit);
    left -= count * size;
    if (out.length === 2 || unit === "s" || unit === "m") break;
  }
  return out.join("") || "0s";
}
/* Formats a duration without rounding, such as 1m30s, for use in URLs and queries. */
export const formatExactDuration = (ms: number) =>
  UNITS.map(([unit, size], i) => Math.floor((ms % (UNITS[i - 1]?.[1] ?? Infinity)) / size) + unit)
    .filter((part) => part[0] !== "0")
    .join("");
export function formatRelative(at: string | number): string {
  const ms = new Date(at).getTime() - now();
  if (ms > 1000) return `in ${formatDuration(ms)}`;
  return ms > -1000 ? "now" : `${formatDuration(-ms)} ago`;
}
const UNIT_WORDS = /(sec(?:ond)?|min(?:ute)?|hr|hour|day|week|year)s?/gi;

/* Turns what people type, such as "1 hour 30 min", into the syntax of parseDuration(). */
export const toDurationSyntax = (text: string) =>
  text
    .replace(UNIT_WORDS, (word) => word[0].toLowerCase())
    .replace(/(?<![\d.])\s+|\s+(?![\d.\s])/g, "");

/* Parses a duration such as 1h30m into milliseconds. Returns null if it is invalid. */
export function parseDuration(text: string): number | null {
  const termPattern = /(\d+(?:\.\d+)?)(ms|[smhdwy])/g;
  const size: Record<string, number> = { ...Object.fromEntries(UNITS), y: 365 * DAY_MS };
  let sum = 0;
  let consumed = "";
  for (const term of text.trim().matchAll(termPattern)) {
    sum += parseFloat(term[1]) * size[term[2]];
    consumed += term[0];
  }
  return consumed && consumed === text.trim() ? sum : null;
}
