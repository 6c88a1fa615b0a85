/* Runs the actions of all pages, which is whatever changes something on the server, and shows their
 * results. An action runs once, however its button is clicked, and may be repeated after a lost
 * response.
 *
 * A page does not place the result. It appears at the edge of the window, or at the top of the open
 * Dialog, so it is in view even if the button has scrolled away or a refresh has removed it. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { hasStatus } from "./api";
import type { Conflict } from "./conflict";
import { type FieldLabels, withFieldLabel } from "./field_names";
import { useLatest } from "./latest";
import { ErrorMessage } from "./parts";

const SUCCESS_SHOWN_MS = 6000;

/* The result of the last action. A failure stays until the user dismisses it, acts again, or leaves
 * its page or dialog. An error may have a `link` to its cause. */
let result: { text: string; isFailure?: true; link?: string } | undefined;
let resultTimer = 0;

/* The functions that redraw each mounted ActionResult. The last one shows the result. */
const views: (() => void)[] = [];

function showResult(next?: typeof result) {
  result = next;
  clearTimeout(resultTimer);
  if (next && !next.isFailure) resultTimer = setTimeout(() => showResult(), SUCCESS_SHOWN_MS);
  for (const redraw of views) redraw();
}

/* Only the application and Dialog render this. A failure ends with the `page` that it was for. */
export function ActionResult({ page }: { page?: string }) {
  const [, setCount] = useState(0);
  const redraw = useLatest(() => setCount((count) => count + 1));
  useLayoutEffect(() => {
    views.push(redraw);
    if (!page) showResult();
    return () => {
      views.splice(views.indexOf(redraw), 1);
      showResult(result?.isFailure ? undefined : result);
    };
  }, [redraw, page]);

  const shown = views.at(-1) === redraw ? result : undefined;
  return (
    <div class="action-result" aria-live="polite">
      {shown?.isFailure && (
        <p class="failure">
          {shown.link ? (
            <span class="trouble" role="alert">
              {shown.text} <a href={shown.link}>Show it</a>
            </span>
          ) : (
            <ErrorMessage text={shown.text} />
          )}
          <button type="button" aria-label="Dismiss" onClick={() => showResult()}>
            ✕
          </button>
        </p>
      )}
      {shown && !shown.isFailure && <p>✓ {shown.text}</p>}
    </div>
  );
}

/* The second click of a double click is dropped if the first has started an action. A fast response
 * may have put another button under the pointer by then. */
let hasActed = false;
addEventListener(
  "click",
  (e) => {
    if (e.detail <= 1) hasActed = false;
    if (!hasActed) return;
    e.preventDefault();
    e.stopPropagation();
  },
  true,
);

/* `requestId` stays the same until the work has succeeded or met a conflict. With it, the server
 * recognizes a repetition of a request that creates something. The result is a sentence that says
 * what was done. It is "" if the user has declined, or if the result is a page of its own. */
type Work = (requestId: string) => Promise<string>;

export interface Action {
  run: (work: Work) => void; // does nothing while other work is in progress
  enqueue: (work: Work) => void; // for a button of which every click counts, such as +1h
  requestId: () => string; // the one that the next work gets
}

/* crypto.randomUUID() requires HTTPS. */
const newRequestId = () => crypto.getRandomValues(new Uint32Array(4)).join("-");

/* Calls `done` when no work is left, also after a failure, which discards the work that waits. A
 * dialog passes none, and closes itself at the end of its work. Errors name fields by their `labels`. */
export function useAction(done?: () => void, labels?: FieldLabels): Action {
  const queue = useRef<Work[]>([]).current;
  const pendingId = useRef("");
  const requestId = () => (pendingId.current ||= newRequestId());
  const finish = useLatest(() => done?.());

  const drain = async () => {
    showResult();
    try {
      for (; queue.length > 0; queue.shift()) {
        const text = await queue[0](requestId());
        pendingId.current = "";
        if (text) showResult({ text });
      }
    } catch (e) {
      const { message, link, keepsRequestId } = e as Error & Partial<Conflict>;
      if (hasStatus(e, 409) && !keepsRequestId) pendingId.current = "";
      showResult({ text: withFieldLabel(message, labels), isFailure: true, link });
      queue.length = 0;
    }
    finish();
  };
  const enqueue = (work: Work) => {
    if (queue.push(work) === 1) void drain();
  };
  const run = (work: Work) => {
    hasActed = true;
    if (queue.length === 0) enqueue(work);
  };
  return { run, enqueue, requestId };
}
