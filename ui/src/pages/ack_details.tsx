/* The detail page of an acknowledgement. */
import { useAction } from "../action";
import { useTocsinApi } from "../api";
import { authorOf } from "../author";
import { alertText } from "../naming";
import { LinkedText, Time, alertsCount } from "../parts";
import { IfMaySilence } from "../roles";
import type { Session, Silence } from "../types";
import { ExtendButton, OutsideScope, removeAcks } from "./ack";
import type { Incident } from "./incident";

const ALERTS_SHOWN = 50;

export default function AckDetails({
  silence,
  session,
  reload,
}: {
  silence: Silence;
  session: Session;
  reload: () => void;
}) {
  const action = useAction(reload);
  const fingerprints = silence.annotations!.ack_alerts.split(","),
    shown = fingerprints.slice(0, ALERTS_SHOWN);
  const incident = useTocsinApi<Incident>(
    `incident?limit=${ALERTS_SHOWN}&alerts=${encodeURIComponent(shown.join())}`,
  ).data;
  const nameOf = (fingerprint: string) => {
    const member = incident?.members.find((other) => other.fingerprint === fingerprint);
    return member ? alertText(member.labels) : fingerprint;
  };
  const isPermitted =
    !session.scopes || (!!incident?.acks[silence.id] && !incident.acks[silence.id].outsideScope);
  const expired = silence.status.state === "expired";
  return (
    <article class="card">
      <h1>
        Acknowledgement <span class="dim">{silence.status.state}</span>
      </h1>
      <p>
        <LinkedText text={silence.comment} />
      </p>
      <p>
        By {authorOf(silence)}, from <Time at={silence.startsAt} full /> until{" "}
        <Time at={silence.endsAt} full /> (<Time at={silence.endsAt} ago />
        ).
      </p>
      <p>
        It was created for {alertsCount(fingerprints.length)} and ends for each when that alert
        resolves.
      </p>
      <p class="labels">
        {shown.map((fp) => (
          <a class="label" href={`#/alert/${fp}`}>
            {nameOf(fp)}
          </a>
        ))}
        {fingerprints.length > shown.length && `and ${fingerprints.length - shown.length} more`}
      </p>
      {!expired &&
        !isPermitted &&
        incident &&
        (incident.acks[silence.id] ? (
          <OutsideScope />
        ) : (
          <div class="dim">
            You cannot change this acknowledgement: no alert in your scope is firing.
          </div>
        ))}
      {!expired && isPermitted && (
        <IfMaySilence>
          <ExtendButton
            acks={[{ ...silence, expiresAt: silence.endsAt, alerts: fingerprints.length }]}
            session={session}
            done={reload}
          />{" "}
          <button onClick={() => action.run(() => removeAcks([silence.id], session))}>
            Unacknowledge
          </button>
        </IfMaySilence>
      )}
    </article>
  );
}
