/* Times are local or UTC, 24 hours, with the zone said once a page; durations as Prometheus writes them. */
const two = (n: number) => String(n).padStart(2, "0");

/* The server's clock decides when a silence holds; that of a phone may be off by hours. */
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
/* A date whose UTC fields are those of the chosen zone. */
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
/* As <input type="datetime-local"> has it, and back. */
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

/* Two units at most: 3h12m. */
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
/* All units, for an address: 1m30s. */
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
