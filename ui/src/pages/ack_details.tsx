/* The detail page of an acknowledgement. */
import { useMutation } from "../api";
import { authorOf } from "../author";
import { ErrorMessage, LinkedText, Time, alertsCount } from "../parts";
import { IfMaySilence } from "../roles";
import type { Session, Silence } from "../types";
import { ExtendButton, removeAck } from "./ack";

export default function AckDetails({
  silence,
  session,
  reload,
}: {
  silence: Silence;
  session: Session;
  reload: () => void;
}) {
  const [mutate, error] = useMutation(reload);
  const fingerprints = silence.annotations!.ack_alerts.split(","),
    shown = fingerprints.slice(0, 50);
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
        By {authorOf(silence)}, from <Time at={silence.startsAt} /> until{" "}
        <Time at={silence.endsAt} /> (<Time at={silence.endsAt} ago />
        ).
      </p>
      <p>
        It was created for {alertsCount(fingerprints.length)} and ends for each when that alert
        resolves.
      </p>
      <p class="labels">
        {shown.map((fp) => (
          <a class="label" href={`#/alert/${fp}`}>
            {fp}
          </a>
        ))}
        {fingerprints.length > shown.length && `and ${fingerprints.length - shown.length} more`}
      </p>
      {!expired && (
        <IfMaySilence>
          <ExtendButton
            acks={[{ ...silence, expiresAt: silence.endsAt, alerts: fingerprints.length }]}
            session={session}
            done={reload}
          />{" "}
          <button onClick={() => mutate(() => removeAck(silence.id))}>Unacknowledge</button>
        </IfMaySilence>
      )}{" "}
      <ErrorMessage text={error} />
    </article>
  );
}
