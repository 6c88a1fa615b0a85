/* The detail page of one alert, at #/alert/<fingerprint>. It also shows resolved alerts. */
import "../preloaded";
import { useState } from "preact/hooks";
import { hasStatus, useTocsinApi } from "../api";
import { fromLabels } from "../matchers";
import { inRankOrder } from "../naming";
import {
  ActivityBars,
  Empty,
  LabelList,
  Loaded,
  LinkedText,
  Time,
  useHourlyActivity,
} from "../parts";
import { IfMaySilence } from "../roles";
import { ALL_STATES, type Place, labelsLink } from "../router";
import type { Acks, Alert, Groups, Session } from "../types";
import { AckButton } from "./ack";
import { type Incident, IncidentCard, type Member, MemberState } from "./incident";
import { RelatedLinks } from "./related";
import { SilenceDialog } from "./silence";
import { AlertGraph, SourceLink, useIsLocal } from "./source";
import { Explanations } from "./why";

export default function AlertPage({ place, session }: { place: Place; session: Session }) {
  const path = "incident?alerts=" + encodeURIComponent(place.id || "-");
  const live = useTocsinApi<Incident>(path);
  const [isSilencing, setIsSilencing] = useState(false);
  const notFound = (
    <Empty title="No current or past alert has this fingerprint">
      <a href="#/alerts">Show the firing alerts</a>
    </Empty>
  );
  if (hasStatus(live.error, 400)) return notFound;

  const content = (incident: Incident) => {
    const [member] = incident.members;
    if (!member) return notFound;
    const { alert, labels, ackIds } = member;
    return (
      <div class="narrow">
        <IncidentCard incident={incident} session={session} reload={live.reload}>
          <IfMaySilence labels={labels}>
            {alert && !ackIds && (
              <AckButton
                load={async () => ({ alerts: [alert], total: 1 })}
                session={session}
                done={live.reload}
              />
            )}
            {!labels.__page__ && <button onClick={() => setIsSilencing(true)}>Silence</button>}
          </IfMaySilence>
        </IncidentCard>
        {isSilencing && (
          <SilenceDialog
            target={{ path }}
            session={session}
            close={() => setIsSilencing(false)}
            done={live.reload}
          />
        )}
        {alert && <Details member={member} alert={alert} acks={incident.acks} session={session} />}
        <RelatedLinks alerts={[labels]} />
        <Explanations
          fingerprint={member.fingerprint}
          key={member.state + ackIds}
          matchers={fromLabels(labels)}
          session={session}
        />
      </div>
    );
  };
  return <Loaded live={live}>{content}</Loaded>;
}

function Details({
  member,
  alert,
  acks,
  session,
}: {
  member: Member;
  alert: Alert;
  acks: Acks;
  session: Session;
}) {
  const { fingerprint } = alert;
  const group = useTocsinApi<Groups>("groups?fingerprint=" + fingerprint, 60_000).data?.groups[0];
  const hours = useHourlyActivity([fingerprint])[fingerprint];
  const isLocal = useIsLocal([alert], session);
  return (
    <article class="card">
      <h2>Details</h2>
      <p>
        <MemberState member={member} acks={acks} />; started <Time at={alert.startsAt} />, last
        received <Time at={alert.updatedAt} ago /> <ActivityBars hours={hours} />
      </p>
      <dl>
        {Object.entries(alert.annotations).map(([name, value]) => (
          <>
            <dt>{name}</dt>
            <dd class="description">
              <LinkedText text={value} />
            </dd>
          </>
        ))}
      </dl>
      <LabelList labels={inRankOrder(alert.labels)} />
      <div class="tools">
        {group && (
          <a class="button" href={labelsLink("alerts", group.labels) + ALL_STATES}>
            Show group
          </a>
        )}
        <SourceLink alert={alert} isLocal={isLocal} />
      </div>
      <AlertGraph alerts={[alert]} isLocal={isLocal} />
    </article>
  );
}
