/* uPlot with our colours, 24-hour axes and gaps where samples lack. */
import uPlot from "uplot";
import { drawHeat, heatOf } from "./heat";
import { shifted } from "./time";
import type { Exemplar, Series } from "./types";

const COLOURS = ["#4c8dd6", "#d6844c", "#4caf7a", "#c75b7a", "#8e6cc9", "#b59a2d", "#3aa6a6", "#a0624a", "#7a8b99", "#c94cc0"];
const css = (name: string) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
const nameOf = (m: Record<string, string>) => {
  const { __name__: name = "", ...rest } = m;
  const labels = Object.entries(rest).map(([n, v]) => `${n}="${v}"`).join(", ");
  return name + (labels ? `{${labels}}` : name ? "" : "{}");
};

export interface Drawing {
  series: Series[];
  stacked: boolean;
  from: number;
  to: number;
  step: number;
  zoom?: (a: number, b: number) => void;
  marks?: { at: number; limit: number | null }; // a moment, and a value
  exemplars?: Exemplar[];
  height?: number;
}

function drawExemplars(u: uPlot, exemplars: Exemplar[]): void {
  const size = 5 * devicePixelRatio;
  u.ctx.save();
  u.ctx.fillStyle = css("--critical");
  for (const e of exemplars) {
    const x = u.valToPos(e.timestamp, "x", true), y = u.valToPos(Number(e.value), "y", true);
    const inside = x >= u.bbox.left && x <= u.bbox.left + u.bbox.width;
    if (!inside) continue;
    const shown = Math.max(u.bbox.top, Math.min(u.bbox.top + u.bbox.height, y));
    u.ctx.beginPath();
    for (const [dx, dy] of [[0, -size], [size, 0], [0, size], [-size, 0]]) u.ctx.lineTo(x + dx, shown + dy);
    u.ctx.fill();
  }
  u.ctx.restore();
}

function drawMarks(u: uPlot, { at, limit }: NonNullable<Drawing["marks"]>): void {
  const { left, top, width, height } = u.bbox;
  const x = u.valToPos(at / 1000, "x", true), y = limit === null ? -1 : u.valToPos(limit, "y", true);
  u.ctx.save();
  u.ctx.strokeStyle = css("--critical");
  u.ctx.lineWidth = devicePixelRatio;
  u.ctx.setLineDash([4 * devicePixelRatio, 4 * devicePixelRatio]);
  u.ctx.beginPath();
  if (x >= left && x <= left + width) u.ctx.moveTo(x, top), u.ctx.lineTo(x, top + height);
  if (y >= top && y <= top + height) u.ctx.moveTo(left, y), u.ctx.lineTo(left + width, y);
  u.ctx.stroke();
  u.ctx.restore();
}

export function draw(host: HTMLElement, d: Drawing): { destroy: () => void } {
  const start = Math.round(d.from / 1000), count = Math.floor((d.to - d.from) / 1000 / d.step) + 1;
  const times = Array.from({ length: count }, (_, i) => start + i * d.step);
  const first = d.series[0]?.values?.[0]?.[0] ?? d.series[0]?.histograms?.[0]?.[0] ?? start;
  const shift = (((first - start) % d.step) + d.step) % d.step;
  const rows = d.series.map((s) => {
    const row: (number | null)[] = new Array<number | null>(count).fill(null);
    const put = (t: number, v: number) => {
      const i = Math.round((t - start - shift) / d.step);
      if (i >= 0 && i < count) row[i] = Number.isFinite(v) ? v : null;
    };
    s.values?.forEach(([t, v]) => put(t, Number(v)));
    return row;
  });
  if (d.stacked)
    for (let i = 1; i < rows.length; i++) rows[i] = rows[i].map((v, k) => (v ?? 0) + (rows[i - 1][k] ?? 0));
  const heat = heatOf(d.series);
  const line = { stroke: () => css("--line"), width: 1 };
  const axis = { stroke: () => css("--dim"), grid: line, ticks: line };
  const plot = new uPlot({
    width: host.clientWidth || 600,
    height: d.height ?? Math.max(220, Math.min(420, innerHeight / 2)),
    cursor: { drag: { x: true, y: false, setScale: false } },
    scales: {
      x: { min: start, max: start + (count - 1) * d.step },
      y: heat ? { distr: 3, range: [heat.low, heat.high] } : { range: (_u, min, max) => uPlot.rangeNum(Math.min(min, d.marks?.limit ?? min), Math.max(max, d.marks?.limit ?? max), 0.1, true) },
    },
    axes: [{ ...axis, values: (_u, ticks) => ticks.map((t) => {
      const at = shifted(new Date(t * 1000));
      const two = (n: number) => String(n).padStart(2, "0");
      const day = d.to - d.from > 2 * 86400e3 || (at.getUTCHours() === 0 && at.getUTCMinutes() === 0);
      return (day ? `${two(at.getUTCMonth() + 1)}-${two(at.getUTCDate())} ` : "") + `${two(at.getUTCHours())}:${two(at.getUTCMinutes())}`;
    }) }, { ...axis, size: 70 }],
    series: [{ value: (_u, t) => (t ? new Date(t * 1000).toISOString().slice(0, 19) + "Z" : "–") },
      ...d.series.map((s, i) => ({ label: nameOf(s.metric), stroke: COLOURS[i % COLOURS.length], width: 1.5, spanGaps: false,
        fill: d.stacked ? COLOURS[i % COLOURS.length] + "40" : undefined }))],
    legend: { show: !d.marks, live: d.series.length <= 50 },
    hooks: { draw: [(u) => {
      if (heat) drawHeat(u, heat, d.step, css("--link"));
      if (d.marks) drawMarks(u, d.marks);
      if (d.exemplars) drawExemplars(u, d.exemplars);
    }], setSelect: [(u) => {
      if (u.select.width < 4 || !d.zoom) return;
      d.zoom(u.posToVal(u.select.left, "x") * 1000, u.posToVal(u.select.left + u.select.width, "x") * 1000);
    }] },
  }, [times.map((t) => t + shift), ...rows], host);
  const fit = new ResizeObserver(() => plot.setSize({ width: host.clientWidth, height: plot.height }));
  fit.observe(host);
  const dark = matchMedia("(prefers-color-scheme: dark)"), recolour = () => plot.redraw(false);
  const theme = new MutationObserver(recolour);
  dark.addEventListener("change", recolour);
  theme.observe(document.documentElement, { attributeFilter: ["data-theme"] });
  return { destroy: () => { fit.disconnect(); theme.disconnect(); dark.removeEventListener("change", recolour); plot.destroy(); } };
}
