/* Converts the panels of the Query page to and from the URL. The parameters are those of Prometheus
 * (g0.expr, g0.tab, ...), so existing links keep working. */
import { HOUR_MS, formatExactDuration, parseDuration } from "../time";

export interface Panel {
  expr: string;
  tab: string;
  tree: boolean;
  range: number; // milliseconds
  invalidRange?: string; // the URL's range, if the default has to replace it
  invalidEnd?: string; // the URL's end, if now has to replace it
  end: number | null; // Unix milliseconds, or null for now
  step: number | null;
  density: string; // determines the step if step (in seconds) is null
  mode: string;
  yMin: number | null;
  exemplars: boolean;
}

const PANELS_MAX = 20;
export const POINTS: Record<string, number> = { low: 100, medium: 250, high: 750 };
export const MODES = ["lines", "stacked", "heatmap"];

/* Parses a step, which is a number of seconds or a duration, into seconds. 0 means none. */
const parseStep = (text: string) => Number(text) || (parseDuration(text) ?? 0) / 1000;

/* Parses a Unix time in seconds, or a date with an optional time and zone. The default zone is UTC.
 * Returns null if the text is invalid. A URL turns the plus sign of a zone into a space. */
function parseEnd(text: string): number | null {
  if (/^\d{9,10}(\.\d+)?$/.test(text)) return Math.round(Number(text) * 1000);
  const parts = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::[\d.]+)?)(Z|[ +-]\d\d:\d\d)?)?$/.exec(text);
  if (!parts) return null;
  const [, date, time = "00:00", zone = "Z"] = parts;
  return Date.parse(`${date}T${time}${zone.replace(" ", "+")}`) || null;
}

export function panelsOf(params: URLSearchParams): Panel[] {
  const panels: Panel[] = [];
  for (let i = 0; i === 0 || (params.has(`g${i}.expr`) && i < PANELS_MAX); i++) {
    const param = (name: string) => params.get(`g${i}.${name}`);
    const stepText = param("res_step") || param("step_input") || "";
    const step = param("res_type") === "auto" ? 0 : parseStep(stepText);
    const yMin = parseFloat(param("y_axis_min") ?? "");
    const range = param("range_input") || "1h";
    const tab = param("tab");
    const isGraph = tab === "0" || tab === "graph";

    // Prometheus keeps a time for each tab in its links.
    const end =
      param(isGraph ? "end_input" : "moment_input") ||
      param(isGraph ? "moment_input" : "end_input") ||
      "";
    panels.push({
      expr: param("expr") ?? "",
      tab: isGraph ? "graph" : "table",
      range: parseDuration(range) || HOUR_MS,
      invalidRange: parseDuration(range) ? undefined : range,
      end: parseEnd(end),
      invalidEnd: end && !parseEnd(end) ? end : undefined,
      tree: param("show_tree") === "1" || tab === "explain" || tab === "tree",
      step: step > 0 ? step : null,
      density: Object.keys(POINTS).find((d) => d === param("res_density")) ?? "medium",
      mode:
        MODES.find((option) => option === param("display_mode")) ??
        (param("stacked") === "1" ? "stacked" : "lines"),
      yMin: Number.isFinite(yMin) ? yMin : null,
      exemplars: param("show_exemplars") === "1",
    });
  }
  return panels;
}

export function urlOf(panels: Panel[]): string {
  const params = new URLSearchParams();
  panels.forEach((panel, i) => {
    const put = (name: string, value: string | null) =>
      value !== null && params.set(`g${i}.${name}`, value);
    put("expr", panel.expr);
    put("tab", panel.tab);
    put("range_input", formatExactDuration(panel.range));
    put(
      panel.tab === "table" ? "moment_input" : "end_input",
      panel.end
        ? new Date(panel.end)
            .toISOString()
            .replace(/(\.000)?Z/, "")
            .replace("T", " ")
        : null,
    );
    if (panel.step) {
      put("res_type", "custom");
      put("res_step", String(panel.step));
    } else if (panel.density !== "medium") {
      put("res_type", "auto");
      put("res_density", panel.density);
    }
    put("display_mode", panel.mode !== "lines" ? panel.mode : null);
    put("y_axis_min", panel.yMin?.toString() ?? null);
    put("show_tree", panel.tree ? "1" : null);
    put("show_exemplars", panel.exemplars ? "1" : null);
  });
  return "query?" + params.toString().replace(/\+/g, "%20");
}
