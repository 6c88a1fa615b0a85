/* Explains why a dialog has nothing to silence or to acknowledge. Usually a colleague was faster. */
import { useTocsinApi } from "../api";
import { authorOf } from "../author";
import { Loaded, Paged, Time } from "../parts";
import { formatScopes, isInScope, useScopes } from "../roles";
import type { GroupAlerts } from "../types";
import { type Incident, SilenceNotice } from "./incident";

const SILENCES_SHOWN = 3;

/* `path` is the request below api/v2/tocsin/ that has selected the alerts. */
export function Handled({ path }: { path: string }) {
  const [endpoint, query] = path.split("?");
  const params = new URLSearchParams(query);
  for (const state of ["active", "acknowledged", "silenced", "inhibited", "muted"])
    params.set(state, "true");
  for (const result of ["undelivered", "escalated", "fallback"]) params.delete(result);
  const live = useTocsinApi<GroupAlerts | Incident>(`${endpoint}?${params}`, 0);
  const scopes = useScopes();

  const explain = (data: GroupAlerts | Incident) => {
    const alerts =
      "alerts" in data
        ? data.alerts
        : data.members.flatMap(({ state, alert }) => (state === "resolved" ? [] : [alert!]));
    if (alerts.length === 0) return <p>These alerts have ended.</p>;
    if (!alerts.some(({ labels }) => isInScope(scopes, labels)))
      return <p>These alerts are outside your scope, {formatScopes(scopes)}.</p>;

    const silences = [...new Set(alerts.flatMap(({ status }) => status.silencedBy))];
    const acks = Object.entries(data.acks);
    if (silences.length + acks.length === 0)
      return <p>These alerts are now in a state that the list hides.</p>;
    return (
      <>
        <Paged items={silences} size={SILENCES_SHOWN} as="div">
          {(id) => <SilenceNotice key={id} id={id} count={0} />}
        </Paged>
        {acks.map(([id, ack]) => (
          <div class="taken-by">
            <div class="clamp">
              <a href={`#/silences/${id}`}>Acknowledged by {authorOf(ack)}</a> until{" "}
              <Time at={ack.expiresAt} />
              {ack.comment && `: ${ack.comment}`}
            </div>
          </div>
        ))}
      </>
    );
  };
  return <Loaded live={live}>{explain}</Loaded>;
}
