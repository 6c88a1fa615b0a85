/* The History page. A timeline shows when each alert name fired and when notifications were
 * sent, and a table below it lists the events. */
import { useRef, useState } from "preact/hooks";
import { get, useLive } from "../api";
import { filterOf, filterParams, showFilter } from "../matchers";
import { Empty, Loaded, Time, Words } from "../parts";
import { type Place, go, withParams } from "../router";
import { clock, full, now, parseSpan } from "../time";
import type { Event } from "../types";
import { FilterBox } from "./alerts";

const KINDS = {
  alert: "alerts",
  group: "groups",
  notification: "notifications",
  silence: "silences",
  cluster: "cluster",
};
const SPANS = ["1h", "6h", "1d", "1w"];
const WIDTH = 1000,
  LANES = 12,
  HEIGHT = 18,
  ROWS = 300;

/* Shortens very long words by removing the middle, which is the least distinctive part. */
const shortened = (text: string) =>
  text.replace(/\S{120,}/g, (word) => `${word.slice(0, 40)}…${word.slice(-20)}`);

interface Lane {
  name: string;
  fires: [number, number][];
  notifications: { at: number; ok: boolean; text: string }[];
}

/* Builds one timeline lane per alert name from events ordered newest first. A lane shows the
 * periods in which any alert with that name was firing. */
function lanesOf(events: Event[], from: number, to: number): Lane[] {
  const lanes = new Map<string, Lane & { firing: Set<string>; since: number }>();
  const laneOf = (name: string) => {
    if (!lanes.has(name))
      lanes.set(name, { name, fires: [], notifications: [], firing: new Set(), since: from });
    return lanes.get(name)!;
  };
  for (const e of [...events].reverse()) {
    const at = Date.parse(e.at);
    if (e.kind === "notification") {
      /* The labels of a notification are those of its group, which need not include the alert name. */
      for (const name of e.labels.alertname ? [e.labels.alertname] : (e.alertNames ?? []))
        laneOf(name).notifications.push({ at, ok: e.ok, text: e.text });
      continue;
    }
    if (!e.labels.alertname) continue;
    const lane = laneOf(e.labels.alertname),
      alertKey = JSON.stringify(e.labels);
    if (e.text.startsWith("firing")) {
      if (!lane.firing.size) lane.since = at;
      lane.firing.add(alertKey);
    } else if (e.text.startsWith("resolved")) {
      const was = lane.firing.delete(alertKey) || !lane.fires.length;
      if (was && !lane.firing.size) lane.fires.push([lane.since, at]);
    }
  }
  for (const lane of lanes.values()) if (lane.firing.size) lane.fires.push([lane.since, to]);
  return [...lanes.values()].sort(
    (a, b) => b.fires.length + b.notifications.length - a.fires.length - a.notifications.length,
  );
}

/* Collapses repeated identical events for one alert or notification target into one row, even if
 * unrelated events occur between them. */
function runsOf(events: Event[]): { e: Event; times: number; since: string }[] {
  const runs: { e: Event; times: number; since: string }[] = [];
  const lastOf = new Map<string, number>();
  for (const e of events) {
    const thing = e.receiver ? e.groupId + e.receiver : JSON.stringify(e.labels);
    const last = runs[lastOf.get(thing) ?? -1];
    if (last?.e.text === e.text) (last.times++, (last.since = e.at));
    else lastOf.set(thing, runs.push({ e, times: 1, since: e.at }) - 1);
  }
  return runs;
}

function Lanes({
  events,
  from,
  to,
  zoom,
}: {
  events: Event[];
  from: number;
  to: number;
  zoom: (from: number, to: number) => void;
}) {
  const pressed = useRef(NaN);
  const timeAt = (e: MouseEvent) =>
    from + ((to - from) * e.offsetX) / (e.currentTarget as Element).clientWidth;
  const released = (e: MouseEvent) => {
    const a = pressed.current,
      b = timeAt(e);
    pressed.current = NaN;
    if (Math.abs(a - b) > (to - from) / 200) zoom(Math.min(a, b), Math.max(a, b));
  };
  const [expanded, setExpanded] = useState(false);
  const all = lanesOf(events, from, to),
    lanes = expanded ? all : all.slice(0, LANES);
  const x = (at: number) => Math.max(0, Math.min(WIDTH, ((at - from) / (to - from)) * WIDTH));
  const timeline = (
    <table class="lanes" aria-hidden="true">
      <tbody>
        {lanes.map((l) => (
          <tr>
            <th>{l.name}</th>
            <td>
              <svg
                viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
                preserveAspectRatio="none"
                onMouseDown={(e) => (pressed.current = timeAt(e))}
                onMouseUp={released}
              >
                <rect class="idle" x={0} y={HEIGHT - 2} width={WIDTH} height={1} />
                {l.fires.map(([a, b]) => (
                  <rect
                    class="fires"
                    x={x(a)}
                    y={4}
                    width={Math.max(2, x(b) - x(a))}
                    height={HEIGHT - 6}
                  />
                ))}
                {l.notifications.map((t) => (
                  <rect
                    class={t.ok ? "sent" : "refused"}
                    x={x(t.at) - 1}
                    y={0}
                    width={3}
                    height={HEIGHT}
                  >
                    <title>{`${clock(t.at, true)} ${t.text}`}</title>
                  </rect>
                ))}
              </svg>
            </td>
          </tr>
        ))}
        <tr class="dim">
          <th />
          <td>
            <span>{clock(from)}</span>
            <span>{clock((from + to) / 2)}</span>
            <span>{clock(to)}</span>
          </td>
        </tr>
      </tbody>
      <caption>
        <i class="fires" /> firing <i class="sent" /> sent <i class="refused" /> failed · drag to
        zoom
      </caption>
    </table>
  );
  return (
    <>
      {timeline}
      {all.length > lanes.length && (
        <p class="dim">
          Showing {lanes.length} of {all.length} alert names.{" "}
          <button onClick={() => setExpanded(true)}>Show all</button>
        </p>
      )}
    </>
  );
}

export default function HistoryPage({ place }: { place: Place }) {
  const filter = filterOf(place.query);
  const kind = place.params.get("kind") ?? "";
  const span = place.params.get("span") ?? "1d";
  const given = place.params.get("to");
  const chosen = place.params.has("span") || place.params.has("from"); // otherwise start at the first event
  const eventParams = new URLSearchParams(place.params);
  eventParams.set("alertNames", "true");
  eventParams.delete("span");
  eventParams.delete("filter");
  filterParams(filter.matchers).forEach((m) => eventParams.append("filter", m));
  if (!eventParams.has("limit")) eventParams.set("limit", "1000");
  const load = async (signal: AbortSignal) => {
    const to = given ? Date.parse(given) : now();
    const from = Date.parse(place.params.get("from") ?? "") || to - (parseSpan(span) ?? 86400e3);
    eventParams.set("from", new Date(from).toISOString());
    return {
      from,
      to,
      ...(await get<{ events: Event[] }>("api/v2/tocsin/events?" + eventParams, signal)),
    };
  };
  const live = useLive(load, "events?" + place.params);
  return (
    <>
      <FilterBox
        matchers={filter.matchers}
        rest={filter.rest}
        set={(ms) => go(withParams(place, { filter: ms.length ? showFilter(ms) : null }))}
      />
      <div class="tools">
        {Object.entries(KINDS).map(([k, name]) => (
          <button
            aria-pressed={kind === k}
            onClick={() => go(withParams(place, { kind: kind === k ? null : k }))}
          >
            {name}
          </button>
        ))}
        <span class="group" role="group" aria-label="Time range">
          {SPANS.map((s) => (
            <button
              aria-pressed={s === span && chosen && !given}
              onClick={() => go(withParams(place, { span: s, from: null, to: null }))}
            >
              {s}
            </button>
          ))}
        </span>
      </div>
      <Loaded live={live}>
        {(d) =>
          d.events.length ? (
            <>
              <Lanes
                events={d.events}
                from={
                  chosen
                    ? d.from
                    : Math.max(
                        d.from,
                        d.to - 1.05 * Math.max(60_000, d.to - Date.parse(d.events.at(-1)!.at)),
                      )
                }
                to={d.to}
                zoom={(a, b) => go(withParams(place, { from: full(a), to: full(b) }))}
              />
              <table class="events">
                <tbody>
                  {runsOf(d.events)
                    .slice(0, ROWS)
                    .map(({ e, times, since }) => (
                      <tr class={e.ok ? "" : "bad"}>
                        <td>
                          <Time at={e.at} seconds />
                        </td>
                        <td>{e.kind}</td>
                        <td>
                          <Words text={shortened(e.text)} />
                          {times > 1 && (
                            <b>
                              {" "}
                              {times} times since <Time at={since} seconds />
                            </b>
                          )}
                        </td>
                        <td class="dim">{e.host ?? e.node}</td>
                      </tr>
                    ))}
                </tbody>
              </table>
              {(runsOf(d.events).length > ROWS ||
                d.events.length >= Number(eventParams.get("limit"))) && (
                <p class="dim">More events exist. Narrow the filter or time range.</p>
              )}
            </>
          ) : (
            <Empty>No events match.</Empty>
          )
        }
      </Loaded>
    </>
  );
}
