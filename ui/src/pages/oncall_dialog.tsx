/* The dialog that creates or edits an override. The server computes the shifts that would result. */
import { useRef, useState } from "preact/hooks";
import { useAction } from "../action";
import { type Live, get, hasStatus, send, useTocsinApi } from "../api";
import { authorOf, loadAuthor, saveAuthor } from "../author";
import { Conflict, SaveButton, explainConflict, overrideLink, useClash } from "../conflict";
import { Dialog } from "../dialog";
import { withFieldLabel } from "../field_names";
import { useSettled } from "../latest";
import { ErrorMessage } from "../parts";
import type { Override, OverrideEffect, Period, Rotation, Session, Shift } from "../types";
import { useUnsaved } from "../unsaved";
import {
  OVERRIDES,
  PeriodParts,
  describeReplacement,
  formatPeriod,
  localPart,
} from "./oncall_parts";

const LABELS = { member: "Give to", startsAt: "From", endsAt: "Until", receiver: "Rotation" };
const TYPING_PAUSE_MS = 200;

interface Preview extends OverrideEffect {
  shifts: Shift[];
  truncated: boolean;
  replaces: Override[];
  alreadyOnDuty: boolean;
}

/* A field that follows the stored value until the user changes it. */
function useField(name: string, stored: string) {
  const [typed, setTyped] = useState<string>();
  return {
    value: typed ?? stored,
    changed: typed === stored ? undefined : typed,
    clash: useClash(name, stored, typed, setTyped),
    input: {
      value: typed ?? stored,
      onInput: (e: { currentTarget: { value: string } }) => setTyped(e.currentTarget.value),
    },
  };
}

const describeOverride = (override: Override) =>
  `the override for ${override.member} by ${authorOf(override)}, ${formatPeriod(override)}`;

function Outcome(props: {
  live: Live<Preview>;
  rotation: Rotation;
  member: string;
  isNew: boolean;
}) {
  const { live, rotation, member, isNew } = props;
  if (hasStatus(live.error, 409))
    return <p class="warn">The override has ended or been replaced.</p>;
  if (live.error) return <ErrorMessage text={withFieldLabel(live.error.message, LABELS)} />;
  if (!live.data) return <p class="dim">Calculating the shifts…</p>;

  const { shifts, truncated, replaces, alreadyOnDuty, replaced, alsoOnDutyFor } = live.data;
  return (
    <>
      {replaces.map((other) => (
        <p class="warn">In this period, it replaces {describeOverride(other)}.</p>
      ))}
      {replaced && <p class="warn">It is {describeReplacement(live.data, rotation.overrides)}.</p>}
      {isNew && alreadyOnDuty && <p class="warn">{member} is already on duty in this period.</p>}
      {alsoOnDutyFor && (
        <p class="warn">
          {member} is then also on duty for {alsoOnDutyFor}.
        </p>
      )}
      <h3>Resulting shifts</h3>
      <ul>
        {shifts.map((shift) => (
          <li class={shift.override === "preview" ? "planned" : undefined}>
            <b>{shift.member}</b> <PeriodParts {...shift} />
          </li>
        ))}
        {truncated && <li class="dim">Further shifts are not shown.</li>}
      </ul>
    </>
  );
}

/* Edits `override`, or without one, swaps `shift`. */
export function OverrideDialog(props: {
  rotation: Rotation;
  shift: Shift;
  override?: Override;
  session: Session;
  close: () => void;
}) {
  const { rotation, shift, session, close } = props;
  const [stored, setStored] = useState(props.override);
  const [hasEnded, setEnded] = useState(false);
  const [author, setAuthor] = useState(session.user ?? loadAuthor());
  const shown = stored ?? shift;
  const member = useField(`“${LABELS.member}”`, stored?.member ?? "");
  const start = useField(`“${LABELS.startsAt}”`, localPart(shown.startsAt));
  const end = useField(`“${LABELS.endsAt}”`, localPart(shown.endsAt));
  const comment = useField("the comment", stored?.comment ?? "");
  const fields = [member, start, end, comment];
  const action = useAction(undefined, LABELS);
  useUnsaved(fields.some(({ changed }) => changed !== undefined));

  // A second override for the same member could not shorten the first, so the first is edited.
  const movesOneEnd = start.changed === undefined || end.changed === undefined;
  const underlying = rotation.overrides.find(
    (other) => other.id === shift.override && other.member === member.value && !other.replaced,
  );
  const edited = hasEnded ? undefined : (stored ?? (movesOneEnd ? underlying : undefined));

  // A time that the user has not changed keeps its seconds and its offset.
  const request = {
    receiver: rotation.receiver,
    member: member.value,
    startsAt: start.changed ?? shown.startsAt,
    endsAt: end.changed ?? shown.endsAt,
    ...(edited && { id: edited.id }),
  };
  const isComplete = rotation.members.includes(member.value) && !!start.value && !!end.value;
  const isReversed = !!end.value && end.value < start.value;
  const requestId = action.requestId() + (stored?.id ?? "");
  const path = `oncall/preview?${new URLSearchParams({ ...request, requestId })}`;
  const settled = useSettled(isComplete && !isReversed ? path : null, TYPING_PAUSE_MS);
  const preview = useTocsinApi<Preview>(settled, 0);

  /* Fails if the dialog has not shown an override that would be replaced. The POST reports all other
   * problems, and must also work while the server rejects reads. */
  const checkReplaced = async () => {
    const fresh = await get<Preview>("api/v2/tocsin/" + path).catch(() => undefined);
    const unseen = fresh?.replaces.find(
      ({ id, updatedAt }) =>
        !preview.data?.replaces.some((seen) => seen.id === id && seen.updatedAt === updatedAt),
    );
    if (!unseen) return fresh;
    preview.reload();
    const text = `Not saved: this would replace ${describeOverride(unseen)}. Check the resulting shifts.`;
    throw Object.assign(new Error(text), { link: overrideLink(unseen.id) });
  };

  const createdBy = author.trim();
  const mayBeStored = useRef(false); // An attempt has had no response.
  const post = async (seen?: { id: string; updatedAt: string }) => {
    const params = new URLSearchParams({ requestId, ...(seen && { ifUpdatedAt: seen.updatedAt }) });
    const body = { ...request, createdBy, comment: stored ? comment.value : comment.changed };
    try {
      return await explainConflict(seen, send<Period>("POST", `${OVERRIDES}?${params}`, body));
    } catch (e) {
      const wasUnanswered = mayBeStored.current;
      mayBeStored.current = !hasStatus(e, 409) && (wasUnanswered || !hasStatus(e, 400));
      if (!(e instanceof Conflict)) throw e;

      const query = new URLSearchParams({ receiver: rotation.receiver });
      const [{ overrides }] = await get<Rotation[]>(`api/v2/tocsin/oncall?${query}`);
      const current = overrides.find(({ id }) => id === e.current.id);
      if (wasUnanswered && current?.id === seen?.id && current?.createdBy === createdBy)
        return post(current);
      setStored(current ?? stored);
      setEnded(!current);
      throw e;
    }
  };
  const save = async () => {
    const outcome = await checkReplaced();
    const period: Period = await post(edited);
    if (!session.user) saveAuthor(createdBy);
    close();
    if (outcome?.replaced)
      return `The override is saved, but is ${describeReplacement(outcome, rotation.overrides)}.`;
    const isRedundant = outcome?.alreadyOnDuty && !edited && !mayBeStored.current;
    return `${member.value} is on duty from ${formatPeriod(period)}.${isRedundant ? " No shift has changed." : ""}`;
  };

  const title = stored ? "Edit an override" : "Swap a shift";
  return (
    <Dialog class="ack" label={title} close={close}>
      <form
        class="silence"
        onSubmit={(e) => {
          e.preventDefault();
          action.run(save);
        }}
      >
        <h2>
          {title} of {rotation.receiver}
        </h2>
        <p class="dim">Times are in {rotation.location}. A start in the past means now.</p>
        <label class="field">
          {LABELS.member}
          <select name="member" required {...member.input}>
            <option value="">Choose a member</option>
            {[...new Set(rotation.members)].map((name) => (
              <option value={name}>{name}</option>
            ))}
          </select>
        </label>
        <label class="field">
          {LABELS.startsAt}
          <input name="startsAt" type="datetime-local" required {...start.input} />
        </label>
        <label class="field">
          {LABELS.endsAt}
          <input
            name="endsAt"
            type="datetime-local"
            required
            aria-invalid={isReversed}
            {...end.input}
          />
        </label>
        <label class="field">
          Your name
          <input
            name="createdBy"
            required
            pattern=".*\S.*"
            readOnly={!!session.user}
            value={author}
            onInput={(e) => setAuthor(e.currentTarget.value)}
          />
        </label>
        <label class="field">
          Comment
          <input name="comment" placeholder="optional" {...comment.input} />
        </label>
        {fields.map(({ clash }) => clash)}
        <div class="outcome" aria-live="polite">
          {edited && !stored && (
            <p class="warn">
              {member.value} already has this shift, so this changes {describeOverride(edited)}.
            </p>
          )}
          {isReversed && <ErrorMessage text="Until: must be after From. Check its date." />}
          {isComplete && !isReversed && (
            <Outcome live={preview} rotation={rotation} member={member.value} isNew={!edited} />
          )}
        </div>
        <div class="actions">
          <SaveButton recreates={hasEnded} disabled={fields.some(({ clash }) => clash)}>
            {hasEnded ? "Create override" : "Save override"}
          </SaveButton>
          <button type="button" onClick={close}>
            Cancel
          </button>
        </div>
      </form>
    </Dialog>
  );
}
