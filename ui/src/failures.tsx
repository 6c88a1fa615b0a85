/* Shows the failed requests that no part of the page reports itself, so that missing data is never
 * taken for an absence of problems. The notice is at the edge of the window, and within a modal
 * dialog while one is open. */
import { createPortal } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, useUnreportedFailures } from "./api";
import { RetryButton } from "./parts";
import { shorten } from "./words";

const describe = (error: Error) =>
  error instanceof ApiError && error.subject
    ? `The request for ${error.subject} failed: ${shorten(error.message)}`
    : shorten(error.message);

/* Returns the open dialog, outside of which nothing can be clicked. */
function useOpenDialog(): Element | null {
  const find = () => document.querySelector("dialog[open]");
  const [dialog, setDialog] = useState(find);
  useEffect(() => {
    const observer = new MutationObserver(() => setDialog(find()));
    observer.observe(document.body, { subtree: true, childList: true, attributeFilter: ["open"] });
    setDialog(find());
    return () => observer.disconnect();
  }, []);
  return dialog;
}

/* A dismissed failure stays away although each refresh repeats it. */
function Notice({ errors }: { errors: Error[] }) {
  const [dismissed, setDismissed] = useState<string[]>([]);
  const dialog = useOpenDialog();
  const texts = [...new Set(errors.map(describe))].filter((text) => !dismissed.includes(text));
  if (texts.length === 0) return null;

  const notice = (
    <div class="action-result load-failure">
      <p class="failure">
        <span class="trouble" role="alert">
          This page is incomplete. {texts[0]}
          {texts.length > 1 && ` (and ${texts.length - 1} more)`} <RetryButton error={errors[0]} />
        </span>
        <button
          type="button"
          aria-label="Dismiss"
          onClick={() => setDismissed([...dismissed, ...texts])}
        >
          ✕
        </button>
      </p>
    </div>
  );
  return dialog ? createPortal(notice, dialog) : notice;
}

export function LoadFailures() {
  const errors = useUnreportedFailures();
  return errors.length ? <Notice errors={errors} /> : null;
}
