/* The modal dialog of all pages. It shows the failure of an action at its top, where no scrolling
 * hides it. useLive() does not refresh the page behind it, so that it stays until it is closed. */
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { ActionResult } from "./action";
import { useLatest } from "./latest";
import { mayDiscard } from "./unsaved";

/* Opens at once. A change of the URL closes it, and so does Escape unless the user keeps unsaved
 * work. `close` must then remove it. */
export function Dialog(props: {
  label: string;
  class?: string;
  close: () => void;
  children: ComponentChildren;
}) {
  const dialog = useRef<HTMLDialogElement>(null);
  const close = useLatest(props.close);
  useLayoutEffect(() => {
    const element = dialog.current!;
    const abort = new AbortController();
    const options = { signal: abort.signal };
    element.showModal();

    // A browser lets a page prevent only the first of several requests to close a dialog.
    let reopens = false;
    const onCancel = (e: Event) => {
      if (mayDiscard()) return;
      e.preventDefault();
      reopens = !e.cancelable;
    };
    const onClose = () => {
      if (reopens) element.showModal();
      else close();
      reopens = false;
    };
    element.addEventListener("cancel", onCancel, options);
    element.addEventListener("close", onClose, options);
    addEventListener("place", () => element.close(), options);
    return () => abort.abort();
  }, [close]);
  return (
    <dialog ref={dialog} class={props.class} aria-label={props.label}>
      <ActionResult />
      {props.children}
    </dialog>
  );
}
