/* The dialog that creates or extends an acknowledgement. It is downloaded when it first opens. */
import "../preloaded";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { useAction } from "../action";
import { authorOf, loadAuthor, saveAuthor } from "../author";
import { Conflict, explainConflict, getLatest, hasEnded, useClash } from "../conflict";
import { Dialog } from "../dialog";
import { Time, alertsCount } from "../parts";
import { formatDuration, formatExactDuration, formatTime, now } from "../time";
import type { Session, Silence } from "../types";
import { useUnsaved } from "../unsaved";
import {
  type AckFields,
  type ShownAck,
  ackDurationProblem,
  ackDurations,
  defaultAckDuration,
  parseAckDuration,
  postAck,
} from "./ack";

/* Asks for the duration, the name and a comment. `children` say what is acknowledged. */
export default function AckFieldsDialog({
  title,
  verb,
  currentEnd = 0,
  initial,
  session,
  submit,
  close,
  children,
}: {
  title: string;
  verb: string;
  currentEnd?: number; // of what is extended, in Unix milliseconds
  initial: { durationMs: number; comment: string };
  session: Session;
  submit: ((fields: AckFields, requestId: string) => Promise<string>) | null; // null disables the button
  close: () => void;
  children: ComponentChildren;
}) {
  const [knownAuthor] = useState(session.user ?? loadAuthor());
  const [author, setAuthor] = useState(knownAuthor);
  const [duration, setDuration] = useState(formatExactDuration(initial.durationMs));
  const durationMs = parseAckDuration(duration);
  const problem = ackDurationProblem(duration, session);
  const lostMs = problem ? 0 : currentEnd - now() - durationMs;
  const isShorter = lostMs >= 60_000;
  const [comment, setComment] = useState<string>();
  const clash = useClash("the comment", initial.comment, comment, setComment);
  const action = useAction();
  useUnsaved(!!comment);

  const save = async (requestId: string) => {
    const createdBy = author.trim();
    const fields = { createdBy, duration: formatExactDuration(durationMs), comment };
    const result = await submit!(fields, requestId);
    if (!session.user) saveAuthor(createdBy);
    close();
    return result;
  };
  return (
    <Dialog class="ack" label={title} close={close}>
      <form
        class="silence"
        onSubmit={(e) => {
          e.preventDefault();
          action.run(save);
        }}
      >
        {children}
        <fieldset>
          <legend>Duration from now</legend>
          {ackDurations(session).map((choice) => (
            <button
              type="button"
              aria-pressed={choice === durationMs}
              onClick={() => setDuration(formatExactDuration(choice))}
            >
              {formatExactDuration(choice)}
            </button>
          ))}
          <input
            aria-label="Duration"
            size={6}
            value={duration}
            aria-invalid={!!problem}
            onInput={(e) => setDuration(e.currentTarget.value)}
          />
          <span class={problem ? "trouble" : "dim"}>
            {problem || `until ${formatTime(now() + durationMs)}`}
          </span>
        </fieldset>
        <label class="field">
          Your name
          <input
            name="author"
            required
            pattern=".*\S.*"
            autocomplete="username"
            autofocus={!knownAuthor}
            readOnly={!!session.user}
            value={author}
            onInput={(e) => setAuthor(e.currentTarget.value)}
          />
        </label>
        <label class="field">
          Comment
          <input
            name="comment"
            placeholder="optional"
            autofocus={!!knownAuthor}
            value={comment ?? initial.comment}
            onInput={(e) => setComment(e.currentTarget.value)}
          />
        </label>
        {clash}
        <div class="actions">
          {isShorter && (
            <span class="warn">This shortens the acknowledgement by {formatDuration(lostMs)}.</span>
          )}
          <button class="primary" disabled={!submit || !!problem || !!clash}>
            {isShorter ? "Shorten" : verb}
          </button>
          <button type="button" onClick={close}>
            Cancel
          </button>
        </div>
      </form>
    </Dialog>
  );
}

/* Gives acknowledgements a new end. The user becomes their author. The duration that is proposed is
 * the shortest from the default upwards that ends later than they do. */
export function ExtendDialog({
  shown,
  session,
  close,
}: {
  shown: ShownAck[];
  session: Session;
  close: () => void;
}) {
  const [acks, setAcks] = useState(shown);
  const ends = acks.map((ack) => Date.parse(ack.expiresAt));
  const choices = ackDurations(session).filter((ms) => ms >= defaultAckDuration(session));
  const durationMs = choices.find((ms) => now() + ms > Math.max(...ends)) ?? choices.at(-1)!;

  /* Returns a version that the dialog has not shown, and that the request would undo. */
  const findObstacle = (stored: Silence[], fields: AckFields) => {
    const changed = stored.filter(
      (ack, i) =>
        !hasEnded(ack) &&
        (Date.parse(ack.endsAt) !== ends[i] ||
          ack.createdBy !== acks[i].createdBy ||
          ack.comment !== acks[i].comment),
    );
    const end = now() + parseAckDuration(fields.duration);
    const longer = changed.find(
      ({ endsAt }) => Date.parse(endsAt) > Math.max(end + 60_000, ...ends),
    );
    if (!longer) return changed.find(({ createdBy }) => createdBy !== fields.createdBy);
    const question = `${authorOf(longer)} has meanwhile extended it until ${formatTime(longer.endsAt)}. Shorten it?`;
    return confirm(question) ? undefined : longer;
  };
  const submit = async (fields: AckFields) => {
    const stored = await Promise.all(acks.map(({ id }) => getLatest(id)));
    const obstacle = findObstacle(stored, fields);
    if (obstacle) {
      setAcks(stored.map((ack, i) => ({ ...ack, expiresAt: ack.endsAt, alerts: acks[i].alerts })));
      throw new Conflict(obstacle.id, obstacle);
    }

    const [saved] = await Promise.all(
      stored.map((ack) =>
        explainConflict(ack, postAck(`?ifUpdatedAt=${ack.updatedAt}`, { id: ack.id, ...fields })),
      ),
    );
    return `The acknowledgement now ends at ${formatTime(saved.expiresAt)}.`;
  };
  return (
    <AckFieldsDialog
      title="Extend the acknowledgement"
      verb={acks === shown ? "Extend" : "Take over"}
      currentEnd={Math.max(...ends)}
      initial={{ durationMs, comment: acks.length === 1 ? acks[0].comment : "" }}
      session={session}
      submit={submit}
      close={close}
    >
      <h2>Extend the acknowledgement</h2>
      <p class="dim">
        It covers {alertsCount(acks.reduce((sum, ack) => sum + ack.alerts, 0))} and ends at{" "}
        <Time at={Math.min(...ends)} />. You become the responder.
      </p>
    </AckFieldsDialog>
  );
}
