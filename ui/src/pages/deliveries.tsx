/* The delivery results on a card of the alert list or a tile of the grid. */
import { Time } from "../parts";
import type { BriefGroup, Delivery } from "../types";

const isDerived = (delivery: Delivery) => !!(delivery.step || delivery.fallbackFor);

function Result({ delivery: { integration, result, at, error } }: { delivery: Delivery }) {
  if (!at) return <>{integration} not notified yet</>;
  if (result === "earlier")
    return (
      <>
        {integration} last notified <Time at={at} />, before these alerts
      </>
    );
  return (
    <>
      {integration} <Time at={at} /> {result === "sent" ? "✓" : `✖ ${error}`}
    </>
  );
}

/* Shows the results for the group's own receiver. */
export function Deliveries({ group }: { group: BriefGroup }) {
  const omitted = group.deliveriesTotal - group.deliveries.length;
  return (
    <span class="deliveries dim">
      {group.deliveries
        .filter((delivery) => !isDerived(delivery))
        .map((delivery) => (
          <span class={delivery.result === "failed" ? "trouble" : undefined}>
            ✉ <Result delivery={delivery} />
          </span>
        ))}
      {omitted > 0 && <span>and {omitted} more integrations</span>}
      {!group.deliveriesTotal && `${group.receiver} has no integrations`}
    </span>
  );
}

/* Shows the escalation steps and fallbacks that the group has reached. */
export function Escalations({ group }: { group: BriefGroup }) {
  const reached = group.deliveries.filter(isDerived).sort((a, b) => (a.step ?? 0) - (b.step ?? 0));
  return reached.length ? (
    <div class="escalations">
      {reached.map((delivery) => (
        <span class={delivery.result === "failed" ? "trouble" : undefined}>
          <b>
            {delivery.fallbackFor
              ? `↪ Fallback for ${delivery.fallbackFor}:`
              : `↑ Escalated, step ${delivery.step}:`}
          </b>{" "}
          <Result delivery={delivery} />
        </span>
      ))}
    </div>
  ) : null;
}
