/* Formats and parses times and durations. Times use the 24-hour clock in the local zone or UTC,
 * and durations use the Prometheus syntax. */
const two = (n: number) => String(n).padStart(2, "0");

/* The server's clock determines when a silence is active, and the browser's may be hours off.
 * now() corrects for a difference larger than this. */
const SKEW_MS = 30_000;
let skew = 0;
export const now = () => Date.now() + skew;
export function setClock(server: number): void {
  if (server) skew = Math.abs(server - Date.now()) > SKEW_MS ? server - Date.now() : 0;
}

export const inUtc = localStorage.getItem("zone") === "UTC";
export function switchZone(): void {
  localStorage.setItem("zone", inUtc ? "" : "UTC");
  location.reload();
}
export const zone = () => (inUtc ? "UTC" : Intl.DateTimeFormat().resolvedOptions().timeZone);
/* Returns a date whose UTC fields show the time in the selected zone. */
export const shifted = (d: Date) =>
  new Date(d.getTime() - (inUtc ? 0 : d.getTimezoneOffset() * 60_000));

export function clock(at: Date | string | number, seconds = false): string {
  const d = shifted(new Date(at)),
    today = shifted(new Date(now()));
  const date = (x: Date) => `${two(x.getUTCMonth() + 1)}-${two(x.getUTCDate())} `;
  const day =
    today.getUTCFullYear() !== d.getUTCFullYear()
      ? `${d.getUTCFullYear()}-${date(d)}`
      : date(today) === date(d)
        ? ""
        : date(d);
  return `${day}${two(d.getUTCHours())}:${two(d.getUTCMinutes())}${seconds ? ":" + two(d.getUTCSeconds()) : ""}`;
}
export const full = (at: Date | string | number) => new Date(at).toISOString();
/* These convert to and from the value of <input type="datetime-local">. */
export const toField = (at: number) => full(shifted(new Date(at))).slice(0, 16);
export const fromField = (text: string) => Date.parse(text + (inUtc ? "Z" : ""));

const UNITS: [string, number][] = [
  ["w", 604800e3],
  ["d", 86400e3],
  ["h", 3600e3],
  ["m", 60e3],
  ["s", 1e3],
  ["ms", 1],
];

/* Formats a duration with at most two units, such as 3h12m. */
export function span(ms: number): string {
  let left = Math.max(0, Math.round(ms));
  const out: string[] = [];
  for (const [unit, size] of UNITS) {
    const n = Math.floor(left / size);
    if (n === 0 && out.length === 0) continue;
    if (n) out.push(n + unit);
    left -= n * size;
    if (out.length === 2 || unit === "s" || unit === "m") break;
  }
  return out.join("") || "0s";
}
/* Formats a duration without rounding, such as 1m30s, for use in URLs and queries. */
export const exactSpan = (ms: number) =>
  UNITS.map(([unit, size], i) => Math.floor((ms % (UNITS[i - 1]?.[1] ?? Infinity)) / size) + unit)
    .filter((part) => part[0] !== "0")
    .join("");
export function relative(at: string | number): string {
  const ms = new Date(at).getTime() - now();
  return ms > 1000 ? `in ${span(ms)}` : ms > -1000 ? "now" : `${span(-ms)} ago`;
}
export function parseSpan(text: string): number | null {
  const one = /(\d+(?:\.\d+)?)(ms|[smhdwy])/g;
  const size: Record<string, number> = { ...Object.fromEntries(UNITS), y: 365 * 86400e3 };
  let sum = 0;
  let read = "";
  for (const m of text.trim().matchAll(one)) {
    sum += parseFloat(m[1]) * size[m[2]];
    read += m[0];
  }
  return read && read === text.trim() ? sum : null;
}
