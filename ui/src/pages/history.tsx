/* The History page. A timeline shows when each alert name fired and when notifications were
 * sent, and a table below it lists the events. */
import { useRef, useState } from "preact/hooks";
import { get, useLive } from "../api";
import { filterOf, filterParams, formatFilter } from "../matchers";
import { Empty, Loaded, Time, ServerText } from "../parts";
import { type Place, navigate, withParams } from "../router";
import { DAY_MS, formatTime, formatIso, now, parseDuration } from "../time";
import type { HistoryEvent } from "../types";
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
  LANES_MAX = 12,
  HEIGHT = 18,
  ROWS_MAX = 300;

/* Shortens very long words by removing the middle, which is the least distinctive part. */
const shortened = (text: string) =>
  text.replace(/\S{120,}/g, (word) => `${word.slice(0, 40)}…${word.slice(-20)}`);

interface Lane {
  name: string;
  periods: [number, number][];
  notifications: { at: number; ok: boolean; text: string }[];
}

/* Builds one timeline lane per alert name from events ordered newest first. A lane shows the
 * periods in which any alert with that name was firing. */
function lanesOf(events: HistoryEvent[], from: number, to: number): Lane[] {
  const lanes = new Map<string, Lane & { firing: Set<string>; since: number }>();
  const laneOf = (name: string) => {
    if (!lanes.has(name))
      lanes.set(name, { name, periods: [], notifications: [], firing: new Set(), since: from });
    return lanes.get(name)!;
  };
  for (const event of [...events].reverse()) {
    const at = Date.parse(event.at);
    if (event.kind === "notification") {
      /* The labels of a notification are those of its group, which need not include the alert name. */
      for (const name of event.labels.alertname
        ? [event.labels.alertname]
        : (event.alertNames ?? []))
        laneOf(name).notifications.push({ at, ok: event.ok, text: event.text });
      continue;
    }
    if (!event.labels.alertname) continue;
    const lane = laneOf(event.labels.alertname),
      alertKey = JSON.stringify(event.labels);
    if (event.text.startsWith("firing")) {
      if (!lane.firing.size) lane.since = at;
      lane.firing.add(alertKey);
    } else if (event.text.startsWith("resolved")) {
      // The first resolution may end a period that began before the time range.
      const wasFiring = lane.firing.delete(alertKey) || !lane.periods.length;
      if (wasFiring && !lane.firing.size) lane.periods.push([lane.since, at]);
    }
  }
  for (const lane of lanes.values()) if (lane.firing.size) lane.periods.push([lane.since, to]);
  return [...lanes.values()].sort(
    (a, b) => b.periods.length + b.notifications.length - a.periods.length - a.notifications.length,
  );
}

interface Run {
  event: HistoryEvent; // the newest one
  times: number;
  since: string;
}

/* Collapses repeated identical events for one alert or notification target into one row, even if
 * unrelated events occur between them. */
function runsOf(events: HistoryEvent[]): Run[] {
  const runs: Run[] = [];
  const lastRuns = new Map<string, Run>();
  for (const event of events) {
    const subject = event.receiver ? event.groupId + event.receiver : JSON.stringify(event.labels);
    const last = lastRuns.get(subject);
    if (last?.event.text === event.text) {
      last.times++;
      last.since = event.at;
    } else {
      const run = { event, times: 1, since: event.at };
      runs.push(run);
      lastRuns.set(subject, run);
    }
  }
  return runs;
}

function Lanes({
  events,
  from,
  to,
  zoom,
}: {
  events: HistoryEvent[];
  from: number;
  to: number;
  zoom: (from: number, to: number) => void;
}) {
  const dragStart = useRef(NaN);
  const timeAt = (e: MouseEvent) =>
    from + ((to - from) * e.offsetX) / (e.currentTarget as Element).clientWidth;
  const endDrag = (e: MouseEvent) => {
    const a = dragStart.current,
      b = timeAt(e);
    dragStart.current = NaN;
    // A very short drag is a click.
    if (Math.abs(a - b) > (to - from) / 200) zoom(Math.min(a, b), Math.max(a, b));
  };
  const [expanded, setExpanded] = useState(false);
  const all = lanesOf(events, from, to),
    lanes = expanded ? all : all.slice(0, LANES_MAX);
  const x = (at: number) => Math.max(0, Math.min(WIDTH, ((at - from) / (to - from)) * WIDTH));
  const timeline = (
    <table class="lanes" aria-hidden="true">
      <tbody>
        {lanes.map((lane) => (
          <tr>
            <th>{lane.name}</th>
            <td>
              <svg
                viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
                preserveAspectRatio="none"
                onMouseDown={(e) => {
                  dragStart.current = timeAt(e);
                }}
                onMouseUp={endDrag}
              >
                <rect class="idle" x={0} y={HEIGHT - 2} width={WIDTH} height={1} />
                {lane.periods.map(([a, b]) => (
                  <rect
                    class="fires"
                    x={x(a)}
                    y={4}
                    width={Math.max(2, x(b) - x(a))}
                    height={HEIGHT - 6}
                  />
                ))}
                {lane.notifications.map((notification) => (
                  <rect
                    class={notification.ok ? "sent" : "refused"}
                    x={x(notification.at) - 1}
                    y={0}
                    width={3}
                    height={HEIGHT}
                  >
                    <title>{`${formatTime(notification.at, true)} ${notification.text}`}</title>
                  </rect>
                ))}
              </svg>
            </td>
          </tr>
        ))}
        <tr class="dim">
          <th />
          <td>
            <span>{formatTime(from)}</span>
            <span>{formatTime((from + to) / 2)}</span>
            <span>{formatTime(to)}</span>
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
  const toParam = place.params.get("to");
  const hasRange = place.params.has("span") || place.params.has("from"); // otherwise start at the first event
  const eventParams = new URLSearchParams(place.params);
  eventParams.set("alertNames", "true");
  eventParams.delete("span");
  eventParams.delete("filter");
  filterParams(filter.matchers).forEach((m) => eventParams.append("filter", m));
  if (!eventParams.has("limit")) eventParams.set("limit", "1000");
  const load = async (signal: AbortSignal) => {
    const to = toParam ? Date.parse(toParam) : now();
    const from = Date.parse(place.params.get("from") ?? "") || to - (parseDuration(span) ?? DAY_MS);
    eventParams.set("from", new Date(from).toISOString());
    return {
      from,
      to,
      ...(await get<{ events: HistoryEvent[] }>("api/v2/tocsin/events?" + eventParams, signal)),
    };
  };
  const live = useLive(load, "events?" + place.params);
  return (
    <>
      <FilterBox
        matchers={filter.matchers}
        rest={filter.rest}
        setMatchers={(matchers) =>
          navigate(withParams(place, { filter: matchers.length ? formatFilter(matchers) : null }))
        }
      />
      <div class="tools">
        {Object.entries(KINDS).map(([value, name]) => (
          <button
            aria-pressed={kind === value}
            onClick={() => navigate(withParams(place, { kind: kind === value ? null : value }))}
          >
            {name}
          </button>
        ))}
        <span class="group" role="group" aria-label="Time range">
          {SPANS.map((option) => (
            <button
              aria-pressed={option === span && hasRange && !toParam}
              onClick={() => navigate(withParams(place, { span: option, from: null, to: null }))}
            >
              {option}
            </button>
          ))}
        </span>
      </div>
      <Loaded live={live}>
        {(data) =>
          data.events.length ? (
            <>
              <Lanes
                events={data.events}
                from={
                  hasRange
                    ? data.from
                    : Math.max(
                        data.from,
                        data.to -
                          1.05 * Math.max(60_000, data.to - Date.parse(data.events.at(-1)!.at)),
                      )
                }
                to={data.to}
                zoom={(a, b) =>
                  navigate(withParams(place, { from: formatIso(a), to: formatIso(b) }))
                }
              />
              <table class="events">
                <tbody>
                  {runsOf(data.events)
                    .slice(0, ROWS_MAX)
                    .map(({ event, times, since }) => (
                      <tr class={event.ok ? "" : "bad"}>
                        <td>
                          <Time at={event.at} seconds />
                        </td>
                        <td>{event.kind}</td>
                        <td>
                          <ServerText text={shortened(event.text)} />
                          {times > 1 && (
                            <b>
                              {" "}
                              {times} times since <Time at={since} seconds />
                            </b>
                          )}
                        </td>
                        <td class="dim">{event.host ?? event.node}</td>
                      </tr>
                    ))}
                </tbody>
              </table>
              {(runsOf(data.events).length > ROWS_MAX ||
                data.events.length >= Number(eventParams.get("limit"))) && (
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
