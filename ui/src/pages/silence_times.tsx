/* The start and the duration in the silence form. Times are Unix milliseconds. */
import { useMemo, useRef, useState } from "preact/hooks";
import {
  HOUR_MS,
  formatFullTime,
  fromField,
  now,
  parseDuration,
  toDurationSyntax,
  toField,
} from "../time";
import type { Silence } from "../types";
import { formatRemaining } from "./silence_parts";

const DURATIONS = ["30m", "1h", "2h", "8h", "1d", "3d", "1w"];
const RECURRING_DURATIONS = ["1w", "30d", "90d", "365d"];
const MINUTE_MS = 60_000;

/* The API accepts only years of four digits. */
const YEAR_10000_MS = Date.UTC(10_000);

export type Times = ReturnType<typeof useTimes>;

/* What the user has not changed follows `current`, the unexpired silence that is being edited. If
 * somebody expires it, the times stay as they are shown. */
export function useTimes(
  initial: { duration?: string; start?: number },
  current: Silence | undefined,
  isRecurring: boolean,
) {
  const [typedDuration, setDuration] = useState<string>();
  const [typedStart, setStart] = useState<number>();
  const lastCurrent = useRef(current);
  const shown = (lastCurrent.current = current ?? lastCurrent.current);
  const stored = useMemo(() => {
    if (!shown) return undefined;
    const start = Date.parse(shown.startsAt),
      end = Date.parse(shown.endsAt);
    return { start, end, duration: formatRemaining(start, end) };
  }, [shown]);

  const hasStarted = shown?.status.state === "active";
  const start = hasStarted ? stored!.start : (typedStart ?? stored?.start ?? initial.start ?? 0);
  const duration =
    typedDuration ?? stored?.duration ?? initial.duration ?? (isRecurring ? "30d" : "2h");
  const parsedMs = parseDuration(toDurationSyntax(duration)) ?? 0;
  const durationMs = Math.max(start, now()) + parsedMs < YEAR_10000_MS ? parsedMs : 0;

  // The end of an edit stays as it is shown, so that a second attempt is the same request.
  const chosen = useMemo(() => ({ at: now(), start, duration }), [duration, start]);
  const end = () => {
    if (!stored) return Math.max(start, now()) + durationMs;
    if (start === stored.start && duration === stored.duration) return stored.end;
    return Math.max(start, chosen.at) + durationMs;
  };
  return {
    start, // 0 for now
    setStart,
    hasStarted,
    duration,
    durationMs, // 0 if the duration is invalid
    setDuration,
    end,
    presets: isRecurring ? RECURRING_DURATIONS : DURATIONS,
    reset: () => {
      setDuration(undefined);
      setStart(undefined);
    },
    isChanged: typedDuration !== undefined || typedStart !== undefined,
  };
}

function StartField({ times: { start, setStart } }: { times: Times }) {
  if (!start)
    return (
      <button type="button" onClick={() => setStart(now() + HOUR_MS - (now() % MINUTE_MS))}>
        Start later
      </button>
    );
  return (
    <>
      <label>
        from{" "}
        <input
          type="datetime-local"
          required
          defaultValue={toField(start)}
          onInput={(e) => setStart(fromField(e.currentTarget.value) || start)}
        />
      </label>
      <button type="button" onClick={() => setStart(0)}>
        Start now
      </button>
      {start <= now() && (
        <span class="warn" role="status">
          This start is in the past, so the silence begins at once.
        </span>
      )}
    </>
  );
}

export function TimeFields({ times }: { times: Times }) {
  const { duration, durationMs, setDuration } = times;
  return (
    <fieldset>
      <legend>Duration</legend>
      {times.presets.map((preset) => (
        <button
          type="button"
          aria-pressed={preset === duration}
          onClick={() => setDuration(preset)}
        >
          {preset}
        </button>
      ))}
      <input
        aria-label="Duration"
        size={Math.max(6, duration.length)}
        value={duration}
        aria-invalid={!durationMs}
        onInput={(e) => setDuration(e.currentTarget.value)}
      />
      {!times.hasStarted && <StartField times={times} />}
      {durationMs > 0 && <span class="dim">until {formatFullTime(times.end())}</span>}
    </fieldset>
  );
}
