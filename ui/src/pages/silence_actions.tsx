/* The requests that change silences, the silence policy that limits them, and a silence's buttons. */
import { useAction } from "../action";
import { get, send } from "../api";
import { checkBeforeEnding, explainConflict, getSilence } from "../conflict";
import { exactLabels, formatFilter } from "../matchers";
import { alertsCount } from "../parts";
import { isInScope, useScopes } from "../roles";
import { DAY_MS, HOUR_MS, formatExactDuration, formatIso, formatTime, now } from "../time";
import type { Matcher, Mutes, Session, Silence } from "../types";
import { recreatedTimes } from "./silence_parts";

/* The excess over the policy's duration that the server accepts. */
const POLICY_SKEW_MS = 10_000;

/* Returns why the silence policy forbids these silences, or "". */
export function matchersProblem(sets: Matcher[][], session: Session): string {
  const missing = session.requiredMatchers?.find((name) =>
    sets.some((set) => !exactLabels(set)[name]),
  );
  return missing ? `The silence policy requires a matcher of the form ${missing}="value".` : "";
}

/* Returns why the silence policy forbids a silence with these times, or "". */
export function durationProblem(start: number, end: number, session: Session): string {
  const maxMs = session.silenceMaxDurationMs ?? Infinity;
  if (end - Math.max(start, now()) <= maxMs + POLICY_SKEW_MS) return "";
  return `Too long: the silence policy limits a silence to ${formatExactDuration(maxMs)}.`;
}

/* Creates a silence, or changes `seen` unless somebody else has. Returns the resulting ID. */
export async function postSilence(
  fields: Omit<Silence, "id" | "status" | "updatedAt">,
  seen: Silence | undefined,
  requestId: string,
): Promise<string> {
  const params = new URLSearchParams({ requestId, ...(seen && { ifUpdatedAt: seen.updatedAt }) });
  const body = { ...fields, id: seen?.id };
  const request = send<{ silenceID: string }>("POST", `api/v2/silences?${params}`, body);
  return (await explainConflict(seen, request)).silenceID;
}

/* The display lags behind a series of clicks, so an action builds on the result of the previous
 * extension if that is newer. */
const extended = new Map<string, Silence>();
function lastSeen(shown: Silence): Silence {
  const last = extended.get(shown.id);
  return last && last.updatedAt > shown.updatedAt ? last : shown;
}

export async function extend(shown: Silence, durationMs: number, requestId: string) {
  const seen = lastSeen(shown);
  const { matchers, startsAt, createdBy, comment, annotations } = seen;
  const endsAt = formatIso(Date.parse(seen.endsAt) + durationMs);
  const id = await postSilence(
    { matchers, startsAt, endsAt, createdBy, comment, annotations },
    seen,
    requestId + seen.id,
  );
  extended.set(id, await getSilence(id));
  return `The silence now ends at ${formatTime(endsAt)}.`;
}

export async function expire(silences: Silence[]): Promise<string> {
  const mutes = await get<Mutes>("api/v2/tocsin/mutes");
  const muted = silences.reduce((n, silence) => n + (mutes[silence.id] ?? 0), 0);
  if (muted && !confirm(`${alertsCount(muted)} may notify again.`)) return "";
  for (const silence of silences) await checkBeforeEnding(lastSeen(silence), "Not expired");
  for (const silence of silences) await send("DELETE", `api/v2/silence/${silence.id}`);
  return silences.length > 1 ? `${silences.length} silences have ended.` : "The silence has ended.";
}

/* Links to a new silence like an expired one. */
function recreateLink(silence: Silence): string {
  const { matchers, comment } = silence;
  const params = new URLSearchParams({ filter: formatFilter(matchers), comment });
  const { start, duration } = recreatedTimes(silence);
  if (start) params.set("start", formatIso(start));
  if (duration) params.set("duration", duration);
  return "#/silences/new?" + params.toString().replace(/\+/g, "%20");
}

export function Actions({
  silence,
  session,
  reload,
}: {
  silence: Silence;
  session: Session;
  reload: () => void;
}) {
  const action = useAction(reload);
  if (!isInScope(useScopes(), exactLabels(silence.matchers))) return null;

  const extendButton = (durationMs: number) => {
    const problem =
      matchersProblem([silence.matchers], session) ||
      durationProblem(
        Date.parse(silence.startsAt),
        Date.parse(silence.endsAt) + durationMs,
        session,
      );
    return (
      <button
        disabled={!!problem}
        title={problem}
        onClick={() => action.enqueue((requestId) => extend(silence, durationMs, requestId))}
      >
        +{formatExactDuration(durationMs)}
      </button>
    );
  };
  return (
    <span class="actions">
      {silence.status.state === "expired" ? (
        <a class="button" href={recreateLink(silence)}>
          Recreate
        </a>
      ) : (
        <>
          {extendButton(HOUR_MS)}
          {extendButton(DAY_MS)}
          <a class="button" href={`#/silences/${silence.id}/edit`}>
            Edit
          </a>
          <button onClick={() => action.run(() => expire([silence]))}>Expire</button>
        </>
      )}
    </span>
  );
}
