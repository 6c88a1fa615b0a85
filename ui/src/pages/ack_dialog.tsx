/* The dialog that creates or extends an acknowledgement. It is downloaded when it first opens. */
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { useMutation } from "../api";
import { loadAuthor, saveAuthor } from "../author";
import { ErrorMessage } from "../parts";
import { formatExactDuration, formatTime, now } from "../time";
import type { Session } from "../types";
import { type AckFields, ackDurations } from "./ack";

/* Asks for the duration, the name and a comment. `children` say what is acknowledged. */
export default function AckFieldsDialog({
  title,
  action,
  initial,
  session,
  submit,
  close,
  children,
}: {
  title: string;
  action: string;
  initial: { durationMs: number; comment: string };
  session: Session;
  submit: ((fields: AckFields) => Promise<unknown>) | null; // null disables the button
  close: () => void;
  children: ComponentChildren;
}) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [knownAuthor] = useState(session.user ?? loadAuthor());
  const [author, setAuthor] = useState(knownAuthor);
  const [durationMs, setDurationMs] = useState(initial.durationMs);
  const [comment, setComment] = useState<string>();
  const [mutate, error] = useMutation();
  useEffect(() => {
    dialog.current?.showModal();
    addEventListener("hashchange", close);
    return () => removeEventListener("hashchange", close);
  }, []);

  const save = async () => {
    const createdBy = author.trim();
    await submit?.({ createdBy, duration: formatExactDuration(durationMs), comment });
    if (!session.user) saveAuthor(createdBy);
    close();
  };
  return (
    <dialog ref={dialog} class="ack" onClose={close} aria-label={title}>
      <form
        class="silence"
        onSubmit={(e) => {
          e.preventDefault();
          mutate(save);
        }}
      >
        {children}
        <fieldset>
          <legend>Duration from now</legend>
          {ackDurations(session).map((choice) => (
            <button
              type="button"
              aria-pressed={choice === durationMs}
              onClick={() => setDurationMs(choice)}
            >
              {formatExactDuration(choice)}
            </button>
          ))}
          <span class="dim">until {formatTime(now() + durationMs)}</span>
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
        <ErrorMessage text={error} />
        <div class="actions">
          <button class="primary" disabled={!submit}>
            {action}
          </button>
          <button type="button" onClick={close}>
            Cancel
          </button>
        </div>
      </form>
    </dialog>
  );
}
