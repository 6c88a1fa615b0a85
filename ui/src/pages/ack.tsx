/* The controls that create, extend and remove acknowledgements.
 *
 * The dialog loads the alerts when it opens, lists them, and sends exactly their fingerprints. An
 * alert that starts firing while the dialog is open is therefore not acknowledged. */
import type { ComponentProps } from "preact";
import { useState } from "preact/hooks";
import { useAction } from "../action";
import { get, send, useLive } from "../api";
import { authorOf, loadAuthor } from "../author";
import { LazyPage, Loaded, alertsCount } from "../parts";
import { IfMaySilence, isInScope, useScopes } from "../roles";
import { HOUR_MS, formatExactDuration, formatTime, parseDuration, toDurationSyntax } from "../time";
import type { Acks, Alert, Session, Silence } from "../types";

/* The server accepts at most this many alerts in one acknowledgement. */
export const ACK_ALERTS_MAX = 5000;

/* `total` exceeds the length of `alerts` if a group does not fit into one acknowledgement. */
export type LoadAlerts = (signal: AbortSignal) => Promise<{ alerts: Alert[]; total: number }>;

/* The server stores an acknowledgement as a silence with this annotation. */
export const isAck = (silence: Silence) => !!silence.annotations?.ack_alerts;

const DURATIONS_MS = [0.25, 0.5, 1, 4, 12, 24].map((hours) => hours * HOUR_MS);

export const defaultAckDuration = (session: Session) =>
  Math.min(4 * HOUR_MS, session.ackMaxAgeMs ?? Infinity);

/* Returns the durations to offer, in ascending order. The server's limit replaces longer ones. */
export const ackDurations = (session: Session) => [
  ...new Set(DURATIONS_MS.map((ms) => Math.min(ms, session.ackMaxAgeMs ?? Infinity))),
];

/* Returns milliseconds, or 0 if the text is invalid. */
export const parseAckDuration = (text: string) => parseDuration(toDurationSyntax(text)) ?? 0;

/* Returns why the text is not the duration of an acknowledgement, or "". */
export function ackDurationProblem(text: string, session: Session): string {
  const ms = parseAckDuration(text);
  if (ms < 1) return "Enter a duration such as 45m or 2h30m.";
  const maxMs = session.ackMaxAgeMs ?? Infinity;
  return ms > maxMs ? `An acknowledgement lasts at most ${formatExactDuration(maxMs)}.` : "";
}

export const postAck = (query: string, body: object) =>
  send<{ alerts: number; expiresAt: string }>("POST", "api/v2/tocsin/acks" + query, body);

export async function createAck(fingerprints: string[], fields: AckFields, requestId: string) {
  const ack = await postAck("?requestId=" + requestId, { fingerprints, ...fields });
  return `You have acknowledged ${alertsCount(ack.alerts)} until ${formatTime(ack.expiresAt)}.`;
}

/* Reads acknowledgements again, because a colleague may have changed them since the last refresh. */
const currentAcks = (ids: string[]) =>
  Promise.all(ids.map((id) => get<Silence>(`api/v2/silence/${id}`)));

const authorsOf = (acks: Silence[]) => [...new Set(acks.map(authorOf))].join(" and ");

/* Removes acknowledgements. The user confirms that if one is somebody else's, or if they also cover
 * `othersCount` alerts that are not displayed. */
export async function removeAcks(ids: string[], session: Session, othersCount = 0) {
  const active = (await currentAcks(ids)).filter(({ status }) => status.state !== "expired");
  if (active.length === 0) return "The acknowledgement had already ended.";

  const user = session.user ?? loadAuthor();
  const noun = `acknowledgement${active.length > 1 ? "s" : ""} of ${authorsOf(active)}`;
  const question = [
    active.some((ack) => ack.createdBy !== user) && `This removes the ${noun}.`,
    othersCount > 0 &&
      `This also unacknowledges ${alertsCount(othersCount)} acknowledged at the same time.`,
  ].filter(Boolean);
  if (question.length > 0 && !confirm(question.join(" "))) return "";
  await Promise.all(active.map(({ id }) => send("DELETE", `api/v2/silence/${id}`)));
  return `You have removed the ${noun}.`;
}

/* `path` is the request below api/v2/tocsin/ that selects the alerts, if `load` may find none. */
export function AckButton({
  title = "Ack",
  load,
  path,
  session,
  done,
}: {
  title?: string;
  load: LoadAlerts;
  path?: string;
  session: Session;
  done: () => void;
}) {
  const [open, setOpen] = useState(false);
  return (
    <IfMaySilence>
      <button
        class="primary"
        data-key="a"
        title="Stop the escalation and the repeats for a time"
        onClick={() => setOpen(true)}
      >
        {title}
      </button>
      {open && (
        <AckDialog
          load={load}
          path={path}
          session={session}
          close={() => setOpen(false)}
          done={done}
        />
      )}
    </IfMaySilence>
  );
}

/* Says why an acknowledgement has no buttons. */
export const OutsideScope = () => (
  <IfMaySilence>
    <div class="dim">
      You cannot change this acknowledgement: it covers alerts outside your scope.
    </div>
  </IfMaySilence>
);

/* Extends or removes the acknowledgements named in `counts`, which holds how many of the displayed
 * alerts each one covers. If some are the user's own, the controls apply only to those. */
export function AckActions({
  counts,
  acks,
  session,
  done,
}: {
  counts: Record<string, number>;
  acks: Acks;
  session: Session;
  done: () => void;
}) {
  const action = useAction(done);
  const user = session.user ?? loadAuthor();
  const permitted = Object.keys(counts).filter((id) => !acks[id].outsideScope);
  const own = permitted.filter((id) => acks[id].createdBy === user);
  const ids = own.length ? own : permitted;
  if (ids.length === 0) return null;

  const othersCount = ids.reduce((sum, id) => sum + acks[id].alerts - counts[id], 0);
  return (
    <IfMaySilence>
      <ExtendButton acks={ids.map((id) => ({ id, ...acks[id] }))} session={session} done={done} />
      <button onClick={() => action.run(() => removeAcks(ids, session, othersCount))}>
        Unacknowledge{own.length > 0 && own.length < permitted.length && " mine"}
      </button>
    </IfMaySilence>
  );
}

/* Shows the controls for one alert. `ackIds` names the acknowledgements that cover it. */
export function AlertAckButton({
  alert,
  ackIds,
  acks,
  session,
  done,
}: {
  alert: Alert;
  ackIds: string[] | undefined;
  acks: Acks;
  session: Session;
  done: () => void;
}) {
  if (!isInScope(useScopes(), alert.labels)) return null;
  return ackIds ? (
    <AckActions
      counts={Object.fromEntries(ackIds.map((id) => [id, 1]))}
      acks={acks}
      session={session}
      done={done}
    />
  ) : (
    <AckButton load={async () => ({ alerts: [alert], total: 1 })} session={session} done={done} />
  );
}

function countByName(alerts: Alert[]): [string, number][] {
  const counts = new Map<string, number>();
  for (const { labels } of alerts)
    counts.set(labels.alertname ?? "", (counts.get(labels.alertname ?? "") ?? 0) + 1);
  return [...counts].sort((a, b) => b[1] - a[1] || a[0].localeCompare(b[0]));
}

export interface AckFields {
  createdBy: string;
  duration: string;
  comment?: string; // absent if the user has not changed it
}

const AckFieldsDialog = (props: ComponentProps<typeof import("./ack_dialog").default>) => (
  <LazyPage
    quiet
    load={async () => ({ default: (await import("./alert_views")).AckFieldsDialog })}
    {...props}
  />
);

function AckDialog({
  load,
  path,
  session,
  close,
  done,
}: {
  load: LoadAlerts;
  path: string | undefined;
  session: Session;
  close: () => void;
  done: () => void;
}) {
  const scopes = useScopes();
  const loadPermitted: LoadAlerts = async (signal) => {
    const { alerts, total } = await load(signal);
    return { alerts: alerts.filter((alert) => isInScope(scopes, alert.labels)), total };
  };
  const selection = useLive(loadPermitted, "ack", 0);
  const fingerprints = selection.data?.alerts.map((alert) => alert.fingerprint) ?? [];
  const submit = (fields: AckFields, requestId: string) =>
    createAck(fingerprints, fields, requestId).then((result) => (done(), result));
  return (
    <AckFieldsDialog
      title="Acknowledge alerts"
      verb="Acknowledge"
      initial={{ durationMs: defaultAckDuration(session), comment: "" }}
      session={session}
      submit={fingerprints.length ? submit : null}
      close={close}
    >
      <Loaded live={selection}>
        {({ alerts, total }) =>
          alerts.length === 0 ? (
            <>
              <h2>Nothing {session.scopes && "in your scope "}is left to acknowledge</h2>
              {path && (
                <LazyPage
                  load={async () => ({ default: (await import("./silence")).Handled })}
                  path={path}
                />
              )}
            </>
          ) : (
            <>
              <h2>
                Acknowledge {alertsCount(alerts.length)}
                {total > alerts.length && ` of ${total}`}
              </h2>
              {alerts.length === ACK_ALERTS_MAX && total > alerts.length && (
                <p>These are the most severe alerts. Acknowledge again for the others.</p>
              )}
              <p class="labels">
                {countByName(alerts).map(([name, count]) => (
                  <span class="label">
                    {name} × {count}
                  </span>
                ))}
              </p>
            </>
          )
        }
      </Loaded>
      <p class="dim">
        Escalation and repeated notifications stop until these alerts resolve or the acknowledgement
        expires. New alerts and resolutions are still notified.
        {session.scopes && " Only the alerts in your scope are included."}
      </p>
    </AckFieldsDialog>
  );
}

export type ShownAck = Acks[string] & { id: string };

export function ExtendButton({
  acks,
  session,
  done,
}: {
  acks: ShownAck[];
  session: Session;
  done: () => void;
}) {
  const [open, setOpen] = useState(false);

  // A reload may remove this button and its dialog, so it waits until the dialog closes.
  const close = () => {
    setOpen(false);
    done();
  };
  return (
    <>
      <button onClick={() => setOpen(true)}>Extend</button>
      {open && (
        <LazyPage
          quiet
          load={async () => ({ default: (await import("./alert_views")).ExtendDialog })}
          shown={acks}
          session={session}
          close={close}
        />
      )}
    </>
  );
}
