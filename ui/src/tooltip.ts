/* The tooltip of a graph. It describes the sample or the heatmap cell that is nearest to the
 * pointer. On a touch screen, a tap shows it. */
import type uPlot from "uplot";
import { formatTime } from "./time";
import type { Labels } from "./types";

export interface Tip {
  at: number; // Unix time in seconds
  value: number;
  labels: Labels;
  color?: string;
}

const GAP_PX = 12;

function element(tag: string, className: string, ...children: (Node | string)[]): HTMLElement {
  const node = document.createElement(tag);
  node.className = className;
  node.append(...children);
  return node;
}

function contentsOf({ at, value, labels, color }: Tip): HTMLElement[] {
  const { __name__: name, ...rest } = labels;
  const swatch = element("i", "");
  swatch.style.background = color ?? "var(--link)";
  /* Rounding removes floating-point noise such as 0.30000000000000004. */
  const rounded = Number.isInteger(value) ? value : Number(value.toPrecision(8));
  return [
    element(
      "div",
      "reading",
      swatch,
      element("b", "", String(rounded)),
      element("span", "dim", formatTime(at * 1000, true)),
    ),
    ...(name ? [element("b", "", name)] : []),
    ...Object.entries(rest).map(([label, text]) =>
      element("div", "", element("span", "dim", label + "="), text),
    ),
  ];
}

/* Returns a uPlot plugin that shows what `describe` returns for the cursor's position, if anything. */
export function tooltip(describe: (plot: uPlot) => Tip | undefined): uPlot.Plugin {
  const box = element("div", "tooltip");
  box.setAttribute("role", "tooltip");
  box.hidden = true;

  const update = (plot: uPlot) => {
    const { left = -1, top = -1, event } = plot.cursor;
    /* The cursor also follows the pointer on other panels. */
    const isPointedAt = left >= 0 && plot.over.contains((event?.target ?? null) as Node | null);
    const tip = isPointedAt ? describe(plot) : undefined;
    box.hidden = !tip;
    if (!tip) return;

    box.replaceChildren(...contentsOf(tip));
    const { offsetWidth: width, offsetHeight: height } = box;
    const fitsRight = left + GAP_PX + width <= plot.over.clientWidth;
    const x = fitsRight ? left + GAP_PX : Math.max(-plot.over.offsetLeft, left - GAP_PX - width);
    const y =
      top + GAP_PX + height <= plot.over.clientHeight ? top + GAP_PX : top - GAP_PX - height;
    box.style.translate = `${x}px ${y}px`;
  };
  return { hooks: { init: (plot) => plot.over.append(box), setCursor: update } };
}
