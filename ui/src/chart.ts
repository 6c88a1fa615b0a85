/* Draws time series with uPlot, using the theme's colors, a 24-hour time axis, and gaps for
 * missing samples. */
import uPlot from "uplot";
import { type Heat, drawHeat, heatOf } from "./heat";
import { clock, shifted } from "./time";
import { type Tip, tooltip } from "./tooltip";
import type { Exemplar, Series } from "./types";

const COLOURS = [
  "#4c8dd6",
  "#d6844c",
  "#4caf7a",
  "#c75b7a",
  "#8e6cc9",
  "#b59a2d",
  "#3aa6a6",
  "#a0624a",
  "#7a8b99",
  "#c94cc0",
];
const css = (name: string) =>
  getComputedStyle(document.documentElement).getPropertyValue(name).trim();
const nameOf = (m: Record<string, string>) => {
  const { __name__: name = "", ...rest } = m;
  const labels = Object.entries(rest)
    .map(([n, v]) => `${n}="${v}"`)
    .join(", ");
  return name + (labels ? `{${labels}}` : name ? "" : "{}");
};

export interface Drawing {
  series: Series[];
  mode: string; // lines, stacked, heatmap
  least?: number | null; // the y-axis minimum, unless a value is lower
  from: number;
  to: number;
  step: number;
  zoom?: (a: number, b: number) => void;
  marks?: { at: number; limit: number | null; held: Set<number> }; // firing time, threshold, steps to shade
  exemplars?: Exemplar[];
  height?: number;
}

function drawExemplars(u: uPlot, exemplars: Exemplar[]): void {
  const size = 5 * devicePixelRatio;
  u.ctx.save();
  u.ctx.fillStyle = css("--critical");
  for (const e of exemplars) {
    const x = u.valToPos(e.timestamp, "x", true),
      y = u.valToPos(Number(e.value), "y", true);
    const inside = x >= u.bbox.left && x <= u.bbox.left + u.bbox.width;
    if (!inside) continue;
    const shown = Math.max(u.bbox.top, Math.min(u.bbox.top + u.bbox.height, y));
    u.ctx.beginPath();
    for (const [dx, dy] of [
      [0, -size],
      [size, 0],
      [0, size],
      [-size, 0],
    ])
      u.ctx.lineTo(x + dx, shown + dy);
    u.ctx.fill();
  }
  u.ctx.restore();
}

function drawMarks(
  u: uPlot,
  { at, limit, held }: NonNullable<Drawing["marks"]>,
  step: number,
): void {
  const { left, top, width, height } = u.bbox;
  const x = u.valToPos(at / 1000, "x", true),
    y = limit === null ? -1 : u.valToPos(limit, "y", true);
  u.ctx.save();
  u.ctx.fillStyle = css("--critical") + "20";
  for (const t of held) {
    const from = Math.max(left, Math.round(u.valToPos(t - step, "x", true)));
    u.ctx.fillRect(from, top, Math.round(u.valToPos(t, "x", true)) - from, height);
  }
  u.ctx.strokeStyle = css("--critical");
  u.ctx.lineWidth = devicePixelRatio;
  u.ctx.setLineDash([4 * devicePixelRatio, 4 * devicePixelRatio]);
  u.ctx.beginPath();
  if (x >= left && x <= left + width) (u.ctx.moveTo(x, top), u.ctx.lineTo(x, top + height));
  if (y >= top && y <= top + height) (u.ctx.moveTo(left, y), u.ctx.lineTo(left + width, y));
  u.ctx.stroke();
  u.ctx.restore();
}

function rangeOf(d: Drawing, min: number, max: number): uPlot.Range.MinMax {
  if (!min && !max && !d.marks?.limit) return [Math.min(0, d.least ?? -1), 1];
  const [low, high] = uPlot.rangeNum(
    Math.min(min, d.marks?.limit ?? d.least ?? min),
    Math.max(max, d.marks?.limit ?? max),
    0.1,
    true,
  );
  return [d.least != null && d.least <= min ? d.least : low, high];
}

/* Returns the indexes of samples without neighbors. They form no line and are drawn as points. */
const loneSamples = (row: (number | null)[]) =>
  row.flatMap((v, k) => (v !== null && row[k - 1] == null && row[k + 1] == null ? k : []));

/* Formats a number with an SI prefix, such as 1.5G, so that it fits beside the axis. */
function short(n: number | null, digits: number): string {
  if (n === null) return "";
  const thousands = Math.abs(n) < 1e4 ? 0 : Math.min(6, Math.floor(Math.log10(Math.abs(n)) / 3));
  return Number((n / 1000 ** thousands).toPrecision(digits)) + " kMGTPE"[thousands].trim();
}

/* Describes the heatmap cell under the cursor. */
function cellAt(u: uPlot, heat: Heat, step: number): Tip | undefined {
  const x = u.posToVal(u.cursor.left!, "x"),
    y = u.posToVal(u.cursor.top!, "y");
  const cell = heat.cells.find(
    ([at, low, high]) => at <= x && x < at + step && low < y && y <= high,
  );
  return (
    cell && {
      at: cell[0],
      value: cell[3],
      labels: { bucket: `${short(cell[1], 3)} – ${short(cell[2], 3)}` },
    }
  );
}

/* Describes the sample that is drawn nearest to the cursor. `rows` has the unstacked values. */
function sampleAt(u: uPlot, lines: Series[], rows: (number | null)[][]): Tip | undefined {
  let nearest: Tip | undefined,
    least = Infinity;
  rows.forEach((row, i) => {
    const k = u.cursor.idxs?.[i + 1] ?? u.cursor.idx;
    if (k == null || row[k] === null || !u.series[i + 1].show) return;
    const distance = Math.abs(u.valToPos(u.data[i + 1][k]!, "y") - u.cursor.top!);
    if (distance >= least) return;
    least = distance;
    nearest = {
      at: u.data[0][k],
      value: row[k],
      labels: lines[i].metric,
      color: COLOURS[i % COLOURS.length],
    };
  });
  return nearest;
}

export function draw(host: HTMLElement, d: Drawing): { destroy: () => void } {
  const start = d.from / 1000,
    count = Math.floor((d.to - d.from) / 1000 / d.step) + 1;
  const times = Array.from({ length: count }, (_, i) => start + i * d.step);
  const first = d.series[0]?.values?.[0]?.[0] ?? d.series[0]?.histograms?.[0]?.[0] ?? start;
  const shift = first - start - Math.round((first - start) / d.step) * d.step;
  const lines: Series[] = d.mode === "heatmap" ? [{ metric: {} }] : d.series;
  const rows = lines.map((s) => {
    const row: (number | null)[] = new Array<number | null>(count).fill(null);
    const put = (t: number, v: number) => {
      const i = Math.round((t - start - shift) / d.step);
      if (i >= 0 && i < count) row[i] = Number.isFinite(v) ? v : null;
    };
    s.values?.forEach(([t, v]) => put(t, Number(v)));
    return row;
  });
  const stacked = d.mode === "stacked",
    drawn = [...rows];
  for (let i = 1; stacked && i < rows.length; i++)
    drawn[i] = rows[i].map((v, k) => (v === null ? drawn[i - 1][k] : v + (drawn[i - 1][k] ?? 0)));
  const heat = heatOf(d.series, d.mode === "heatmap");
  const line = { stroke: () => css("--line"), width: 1 };
  const axis = { stroke: () => css("--dim"), grid: line, ticks: line };
  const plot = new uPlot(
    {
      width: host.clientWidth || 600,
      height: d.height ?? Math.max(220, Math.min(420, innerHeight / 2)),
      plugins: [tooltip((u) => (heat && cellAt(u, heat, d.step)) ?? sampleAt(u, lines, rows))],
      cursor: {
        hover: { skip: [null, undefined], prox: 12 }, // snap to a sample beside a gap
        drag: { x: true, y: false, setScale: false },
        sync: {
          key: "panels",
          filters: { pub: (type) => type === "mousemove" || type === "mouseleave" },
        },
      },
      scales: {
        x: { range: [start, d.to / 1000] },
        y: heat
          ? { distr: 3, range: [heat.low, heat.high] }
          : { range: (_u, min, max) => rangeOf(d, min, max) },
      },
      axes: [
        {
          ...axis,
          space: 80,
          values: (_u, ticks) =>
            ticks.map((t) => {
              const at = shifted(new Date(t * 1000));
              const two = (n: number) => String(n).padStart(2, "0");
              const day =
                d.to - d.from > 2 * 86400e3 || (at.getUTCHours() === 0 && at.getUTCMinutes() === 0);
              return (
                (day ? `${two(at.getUTCMonth() + 1)}-${two(at.getUTCDate())} ` : "") +
                `${two(at.getUTCHours())}:${two(at.getUTCMinutes())}` +
                (ticks[1] - ticks[0] < 60 ? ":" + two(at.getUTCSeconds()) : "")
              );
            }),
        },
        {
          ...axis,
          size: (_u, texts) => 24 + 8 * Math.max(3, ...(texts ?? []).map((t) => t.length)),
          values: (_u, ticks) => ticks.map((n) => short(n, heat ? 3 : 10)),
        },
      ],
      series: [
        { value: (_u, t) => (t ? clock(t * 1000, true) : clock(times[count - 1] * 1000, true)) },
        ...lines.map((s, i) => ({
          label: nameOf(s.metric),
          stroke: COLOURS[i % COLOURS.length],
          width: 1.5,
          spanGaps: false,
          value: (_u: uPlot, _v: number, _s: number, k: number | null) =>
            short(rows[i][k ?? count - 1] ?? null, 4) || "–",
          points: { show: false, filter: () => loneSamples(drawn[i]) },
          fill: stacked ? COLOURS[i % COLOURS.length] + "40" : undefined,
        })),
      ],
      bands: stacked ? rows.slice(1).map((_, i) => ({ series: [i + 2, i + 1] })) : [],
      legend: {
        show: !d.marks && (!heat || lines.some((s) => s.values)),
        isolate: !stacked,
        live: d.series.length <= 50,
      },
      hooks: {
        draw: [
          (u) => {
            if (heat) drawHeat(u, heat, d.step, css("--link"));
            if (d.marks) drawMarks(u, d.marks, d.step);
            if (d.exemplars) drawExemplars(u, d.exemplars);
          },
        ],
        setSelect: [
          (u) => {
            if (u.select.width < 4 || !d.zoom) return;
            d.zoom(
              u.posToVal(u.select.left, "x") * 1000,
              u.posToVal(u.select.left + u.select.width, "x") * 1000,
            );
          },
        ],
      },
    },
    [times.map((t) => t + shift), ...drawn],
    host,
  );
  const fit = new ResizeObserver(() =>
    plot.setSize({ width: host.clientWidth, height: plot.height }),
  );
  fit.observe(host);
  const dark = matchMedia("(prefers-color-scheme: dark)"),
    recolour = () => plot.redraw(false);
  const theme = new MutationObserver(recolour);
  dark.addEventListener("change", recolour);
  theme.observe(document.documentElement, { attributeFilter: ["data-theme"] });
  return {
    destroy: () => {
      fit.disconnect();
      theme.disconnect();
      dark.removeEventListener("change", recolour);
      plot.destroy();
    },
  };
}
