/* What happens if a colleague has changed a silence, an acknowledgement or an override since the page
 * has loaded it. The server stores all three as silences.
 *
 * The action then fails with the cause and a link to the colleague's version. A form continues with
 * that version, and keeps only the fields that the user has changed. If both have changed a field, the
 * user must choose. Saving again therefore undoes nothing that the user has not decided to undo. */
import "./preloaded";
import type { ComponentChildren } from "preact";
import { useRef, useState } from "preact/hooks";
import { ApiError, get, hasStatus } from "./api";
import { authorOf } from "./author";
import { exactLabels, formatFilter } from "./matchers";
import { isAck } from "./pages/ack";
import { splitInterval } from "./recurring";
import { formatFullTime } from "./time";
import type { Silence } from "./types";
import { shorten } from "./words";

/* The version of a record that the user has seen. */
type Seen = Pick<Silence, "id" | "updatedAt">;

const REPLACEMENTS_MAX = 50;

export const getSilence = (id: string, signal?: AbortSignal) =>
  get<Silence>(`api/v2/silence/${encodeURIComponent(id)}?planned=true`, signal);

/* Returns a silence or, if it has been replaced, the last of its successors. */
export async function getLatest(id: string, signal?: AbortSignal): Promise<Silence> {
  let silence = await getSilence(id, signal);
  for (let i = 0; silence.replacedBy && i < REPLACEMENTS_MAX; i++)
    silence = await getSilence(silence.replacedBy, signal);
  return silence;
}

export const hasEnded = (silence: Silence) => silence.status.state === "expired";
export const overrideLink = (id: string) => `#/oncall?override=${id}`;

/* An override's period is left to its link, which shows it in the location of the rotation. */
function describe(current: Silence): { noun: string; state: string; link: string } {
  const author = `by ${authorOf(current)}`;
  const member = exactLabels(current.matchers).tocsin_member;
  if (member)
    return { noun: "override", state: `for ${member} ${author}`, link: overrideLink(current.id) };

  const state = `${author}, until ${formatFullTime(current.endsAt)}`;
  const link = `#/silences/${current.id}`;
  if (isAck(current)) return { noun: "acknowledgement", state, link };
  const matchers = formatFilter(splitInterval(current.matchers).matchers);
  return { noun: "silence", state: `for ${shorten(matchers)} ${state}`, link };
}

/* The failure of an action on the record `id`, which has become `current`. If that record is an
 * earlier attempt, the request must keep failing, or it would create the record a second time. */
export class Conflict extends ApiError {
  readonly link: string;
  readonly keepsRequestId: boolean;

  constructor(
    id: string,
    readonly current: Silence,
    { outcome = "Not saved", isAttempt = false } = {},
  ) {
    const { noun, state, link } = describe(current);
    const verb = noun === "silence" ? "expired" : "ended";
    const comment = current.comment && `: “${shorten(current.comment)}”`;
    const cause = hasEnded(current)
      ? `has already ${verb}`
      : `has been ${current.id === id ? "changed" : "replaced"}. It is now ${state}${comment}`;
    super(409, `${outcome}: the ${noun} ${cause}.`);
    this.link = link;
    this.keepsRequestId = isAttempt && !hasEnded(current);
  }
}

const differs = (current: Silence, seen: Seen) =>
  current.id !== seen.id || current.updatedAt !== seen.updatedAt;

/* Waits for a request that stores a record, and turns status 409 into a Conflict. `seen` is absent
 * for a new record, of which an earlier attempt may have been changed. */
export async function explainConflict<T>(seen: Seen | undefined, request: Promise<T>): Promise<T> {
  try {
    return await request;
  } catch (e) {
    if (!hasStatus(e, 409)) throw e;
    const { message } = e as Error;
    const id = seen?.id ?? /stored as (\S+),/.exec(message)?.[1];
    const current = id && (await getLatest(id).catch(() => undefined));
    if (current && (!seen || hasEnded(current) || differs(current, seen)))
      throw new Conflict(id, current, { isAttempt: !seen });
    throw new ApiError(409, `Not saved: ${message.replace(/^id: /, "")}.`);
  }
}

/* Fails with a Conflict if ending a record would end a version that the user has not seen, or would
 * leave its successor running. */
export async function checkBeforeEnding(seen: Seen, outcome: string): Promise<void> {
  const current = await getLatest(seen.id);
  if (!hasEnded(current) && differs(current, seen))
    throw new Conflict(seen.id, current, { outcome });
}

/* Returns a question if a colleague has changed a field after the user began to change it, and
 * otherwise null. The form must not be saved meanwhile. `mine` is absent while the field follows
 * `theirs`, and `keep` sets it. */
export function useClash(
  name: string,
  theirs: string | undefined,
  mine: string | undefined,
  keep: (mine: string | undefined) => void,
) {
  const base = useRef(theirs);
  const [, setAnswers] = useState(0);
  if (theirs === undefined || mine === undefined || mine === theirs) base.current = theirs;
  if (base.current === theirs) return null;

  const choices = {
    ...(name === "the comment" && { both: `${theirs}; ${mine}` }),
    theirs: undefined,
    mine,
  };
  const choose = (value: string | undefined) => {
    base.current = theirs;
    setAnswers((count) => count + 1);
    keep(value);
  };
  return (
    <div role="alert">
      <p class="warn">
        Somebody else has changed {name} to “{theirs}”.
      </p>
      <div class="actions">
        {Object.entries(choices).map(([whose, value]) => (
          <button type="button" onClick={() => choose(value)}>
            Keep {whose}
          </button>
        ))}
      </div>
    </div>
  );
}

/* The button that saves a form. If that brings back a record that has ended, it is another button,
 * which Enter does not press, so that repeating the failed attempt does nothing. */
export function SaveButton(props: {
  recreates: boolean;
  disabled: boolean;
  children: ComponentChildren;
}) {
  const { recreates, ...button } = props;
  if (!recreates) return <button key="save" class="primary" {...button} />;
  return (
    <>
      <span class="warn">It has ended, so this creates it again.</span>
      <button
        key="recreate"
        type="button"
        class="primary"
        onClick={(e) => e.currentTarget.form!.requestSubmit()}
        {...button}
      />
    </>
  );
}
