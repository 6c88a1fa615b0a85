/* The notice of the silence form that says why it cannot be saved yet, and offers a way on. */
import { formatFilter } from "../matchers";
import { ALL_STATES, alertsLink } from "../router";
import type { Matcher } from "../types";

/* Names a proposed silence that the policy forbids. `drop` is absent if it is the only one. */
export const ForbiddenSilence = ({ set, drop }: { set: Matcher[]; drop?: () => void }) => (
  <p class="warn">
    The alerts <code>{formatFilter(set)}</code> lack a label that the policy requires.{" "}
    {drop && (
      <button type="button" onClick={drop}>
        Leave them out
      </button>
    )}{" "}
    <a href={alertsLink(formatFilter(set), ALL_STATES)}>Show them to Ack instead</a>
  </p>
);
