/* The card at the top of the pages for a notification, a group and an alert. It has what the person
 * on call needs on the first screen of a phone: the problem, the runbook, who was notified, the next
 * escalation step, and the actions. Long texts are cut here, and the pages repeat them in full. */
import type { ComponentChildren } from "preact";
import { get, useLive, useTocsinApi } from "../api";
import { authorOf } from "../author";
import { alertText } from "../naming";
import {
  ExternalLink,
  Paged,
  Severity,
  Time,
  alertsCount,
  runbookOf,
  severityStyle,
  textsOf,
} from "../parts";
import { splitInterval } from "../recurring";
import { now } from "../time";
import type { Acks, Alert, Labels, Session, Silence, States } from "../types";
import { destinationParts } from "../words";
import { AckActions, OutsideScope } from "./ack";
import { briefError } from "./deliveries";
import { AlertState } from "./group";
import { type Page, PageNotice } from "./incident_pages";
import type { Interval } from "./silence_parts";

export interface Member {
  fingerprint: string;
  state: keyof States | "resolved";
  labels: Labels;
  resolvedAt?: string;
  staleUntil?: string;
  ackIds?: string[];
  alert?: Alert; // absent if only the history has the alert

  // Only for a resolved member. The annotations and the URL are those of its incident's record.
  beganAt?: string;
  annotations?: Labels;
  generatorURL?: string;
}
interface Delivery {
  integration: string;
  kind: "route" | "escalation" | "fallback";
  sentAt?: string;
  failedAt?: string; // present if the last attempt failed
  error?: string;
}
export interface Incident {
  members: Member[]; // the first ones, ordered by state and severity
  counts: Record<Member["state"] | "unknown", number>;
  ackedCount: number;
  unacknowledged: string[];
  common: Labels; // the labels that all firing members share
  acks: Record<string, Acks[string] & { members: number }>;
  deliveries: Delivery[];
  escalation:
    | { state: "scheduled"; receiver: string; member?: string; step: number; at: string }
    | { state: keyof typeof ESCALATION_TEXTS };
  nextNotificationAt?: string;
  pages: Page[];
  truncated: boolean;
}

const ESCALATION_TEXTS = {
  none: "None is configured",
  waiting: "Starts with the first notification",
  postponed: "Postponed; resumes with the next notification",
  finished: "No further step",
  stopped: "Stopped",
};
const DELIVERIES_SHOWN = 3;
const SILENCES_SHOWN = 2;

export const annotationsOf = (member: Member) =>
  member.annotations ?? member.alert?.annotations ?? {};

export const knownCount = ({ counts }: Incident) =>
  Object.values(counts).reduce((sum, count) => sum + count) - counts.unknown;
export const firingCount = (incident: Incident) => knownCount(incident) - incident.counts.resolved;

/* Returns a text such as "2 firing, 1 resolved". */
export const describeCounts = ({ counts }: Incident) =>
  Object.entries(counts)
    .filter(([, count]) => count > 0)
    .map(([state, count]) => `${count} ${state === "active" ? "firing" : state}`)
    .join(", ");

export function MemberState({ member, acks }: { member: Member; acks: Acks }) {
  return member.resolvedAt ? (
    <>
      ✓&nbsp;resolved at <Time at={member.resolvedAt} />
    </>
  ) : (
    <AlertState
      alert={member.alert!}
      ackIds={member.ackIds}
      acks={acks}
      mutedByInterval={member.state === "muted"}
    />
  );
}

function DeliveryLine({ integration, kind, sentAt, failedAt, error }: Delivery) {
  const [title, service] = destinationParts(integration);
  return (
    <div class={failedAt ? "clamp trouble" : "clamp"} title={error}>
      <b>{title}</b>
      {kind !== "route" && ` (${kind})`}
      {service && ` by ${service}`}
      {sentAt && (
        <>
          {" "}
          at <Time at={sentAt} />
        </>
      )}
      {failedAt && `${sentAt ? ", then" : ""} failed: ${briefError(error)}`}
    </div>
  );
}

/* Lists failures first, and then the latest deliveries. */
function Deliveries({ deliveries }: { deliveries: Delivery[] }) {
  const lines = [...deliveries]
    .sort(
      (a, b) =>
        Number(!a.failedAt) - Number(!b.failedAt) || (b.sentAt ?? "").localeCompare(a.sentAt ?? ""),
    )
    .map((delivery) => <DeliveryLine {...delivery} />);
  return (
    <>
      {lines.length === 0 && "No notification is recorded"}
      {lines.slice(0, DELIVERIES_SHOWN)}
      {lines.length > DELIVERIES_SHOWN && (
        <details>
          <summary>{lines.length - DELIVERIES_SHOWN} more</summary>
          {lines.slice(DELIVERIES_SHOWN)}
        </details>
      )}
    </>
  );
}

function Escalation({ escalation, deliveries }: Incident) {
  if (escalation.state === "waiting" && deliveries.some(({ kind }) => kind === "escalation"))
    return (
      <>Finished for the earlier alerts; starts for the others with their first notification</>
    );
  if (escalation.state !== "scheduled") return <>{ESCALATION_TEXTS[escalation.state]}</>;
  return (
    <>
      Step {escalation.step} to <b>{escalation.member ?? escalation.receiver}</b>
      {escalation.member && ` (${escalation.receiver})`} <Time at={escalation.at} ago />, at{" "}
      <Time at={escalation.at} />
    </>
  );
}

/* Unacknowledge does not take the place of Ack, where a double tap would press it. */
function Acknowledgements({
  incident,
  session,
  reload,
}: {
  incident: Incident;
  session: Session;
  reload: () => void;
}) {
  const { acks, members } = incident;
  const entries = Object.entries(acks);
  if (entries.length === 0) return null;
  return (
    <div class="taken-by">
      <div>
        {entries.map(([id, ack]) => (
          <div class="clamp">
            {!members[0].ackIds?.includes(id) &&
              `${alertsCount(ack.members).replace(" ", " other ")}: `}
            <a href={`#/silences/${id}`}>Acknowledged by {authorOf(ack)}</a> until{" "}
            <Time at={ack.expiresAt} />
            {ack.comment && `: ${ack.comment}`}
          </div>
        ))}
        {entries.every(([, ack]) => ack.outsideScope) && <OutsideScope />}
      </div>
      <div class="actions">
        <AckActions
          counts={Object.fromEntries(entries.map(([id, ack]) => [id, ack.members]))}
          acks={acks}
          session={session}
          done={reload}
        />
      </div>
    </div>
  );
}

/* States who set a silence and until when. It covers `count` of the alerts, or all if that is 0. */
export function SilenceNotice({ id, count }: { id: string; count: number }) {
  const { data } = useLive((signal) => get<Silence>("api/v2/silence/" + id, signal), id);
  const { during } = splitInterval(data?.matchers ?? []);
  const intervals = useTocsinApi<Interval[]>(during ? "intervals" : null).data;
  if (!data || (during && !intervals)) return null;

  // A recurring silence stops muting at the end of its current window.
  const interval = intervals?.find(({ name }) => name === during);
  const windowEnd = (interval?.active && Date.parse(interval.until ?? "")) || Infinity;
  const end = Math.min(windowEnd, Date.parse(data.endsAt));
  return (
    <div class="taken-by silenced">
      <div class="clamp">
        {count > 0 && `${alertsCount(count)}: `}
        <a href={`#/silences/${id}`}>
          Silenced{data.createdBy && ` by ${data.createdBy}`}
        </a> until <Time at={end} />
        {end === windowEnd && `, when this window of ${during} ends`}
        {data.comment && `: ${data.comment}`}
      </div>
    </div>
  );
}

function Silences({ incident }: { incident: Incident }) {
  const silenced = incident.members.filter((member) => member.state === "silenced");
  const ids = silenced.flatMap((member) => member.alert!.status.silencedBy);
  const coversAll = incident.counts.silenced === firingCount(incident);
  const distinct = [...new Set(ids)];
  return (
    <Paged items={distinct} size={SILENCES_SHOWN} as="div">
      {(id) => (
        <SilenceNotice
          key={id}
          id={id}
          count={coversAll ? 0 : ids.filter((other) => other === id).length}
        />
      )}
    </Paged>
  );
}

/* `children` are the actions, which are shown while an alert is firing. `joined` is the number of
 * firing alerts that the message did not have. */
export function IncidentCard({
  incident,
  joined = 0,
  session,
  reload,
  children,
}: {
  incident: Incident;
  joined?: number;
  session: Session;
  reload: () => void;
  children: ComponentChildren;
}) {
  const lead = incident.members[0];
  const annotations = annotationsOf(lead);
  const runbook = runbookOf(annotations);
  const others = knownCount(incident) - 1;
  const isFiring = firingCount(incident) > 0;
  const startVerb = Date.parse(lead.alert?.startsAt ?? "") > now() ? "starts" : "started";
  const style = incident.counts.active ? severityStyle(lead.labels.severity ?? "") : "handled";

  // Above the headline, they would appear to cover an alert that nobody has acknowledged.
  const acknowledgements = (
    <Acknowledgements incident={incident} session={session} reload={reload} />
  );
  return (
    <section class={`card incident ${style}`}>
      <div role="status">
        {lead.ackIds && acknowledgements}
        {lead.state === "silenced" && <Silences incident={incident} />}
        <p>
          {lead.labels.severity && <Severity labels={lead.labels} />}{" "}
          <b>{describeCounts(incident)}</b>{" "}
          <span class="dim">
            · {isFiring ? startVerb : "ended"}{" "}
            <Time at={lead.resolvedAt ?? lead.alert!.startsAt} ago />
          </span>
        </p>
      </div>
      <h1 class="clamp">{alertText(lead.labels)}</h1>
      {textsOf(annotations).map((text) => (
        <p class="clamp">{text}</p>
      ))}
      {others > joined && <p class="dim">and {alertsCount(others).replace(" ", " more ")} below</p>}
      {joined > 0 && (
        <p class="joined">
          {alertsCount(joined).replace(" ", " more ")} of this group {joined > 1 ? "are" : "is"}{" "}
          firing
        </p>
      )}
      <dl>
        {lead.staleUntil && (
          <>
            <dt>Stale</dt>
            <dd>
              Not renewed; ends at <Time at={lead.staleUntil} /> without a new report
            </dd>
          </>
        )}
        <dt>Notified</dt>
        <dd>
          <Deliveries deliveries={incident.deliveries} />
        </dd>
        {isFiring && (
          <>
            <dt>Escalation</dt>
            <dd>
              <Escalation {...incident} />
            </dd>
          </>
        )}
        {incident.nextNotificationAt && (
          <>
            <dt>Next message</dt>
            <dd>
              Due <Time at={incident.nextNotificationAt} ago />, at{" "}
              <Time at={incident.nextNotificationAt} />
            </dd>
          </>
        )}
      </dl>
      {incident.truncated && (
        <p class="warn">
          There are too many alerts to check all, so these facts may be incomplete.
        </p>
      )}
      <div class="actions">
        {isFiring && children}
        {runbook && <ExternalLink href={runbook.trim()}>Runbook</ExternalLink>}
      </div>
      {!lead.ackIds && acknowledgements}
      {lead.state !== "silenced" && <Silences incident={incident} />}
      {incident.pages.map((page) => (
        <PageNotice key={page.fingerprint} page={page} session={session} done={reload} />
      ))}
    </section>
  );
}
