/* The detail page of one alert, at #/alert/<fingerprint>. It also shows resolved alerts. */
import { useTocsinApi } from "../api";
import { fromLabels } from "../matchers";
import {
  ActivityBars,
  Empty,
  LabelList,
  Loaded,
  Severity,
  LinkedText,
  Time,
  useHourlyActivity,
} from "../parts";
import { IfMaySilence } from "../roles";
import { ALL_STATES, type Place, labelsLink } from "../router";
import type { HistoryEvent, Groups, Session } from "../types";
import { AlertAckButton } from "./ack";
import { AlertState } from "./group";
import { AlertGraph, SourceLink, useIsLocal } from "./source";
import { Explanations } from "./why";

export function AlertPage({ place, session }: { place: Place; session: Session }) {
  const fingerprintParam = "fingerprint=" + encodeURIComponent(place.id || "-");
  const live = useTocsinApi<Groups>("groups?" + fingerprintParam);
  const hours = useHourlyActivity([place.id])[place.id];
  const isLocal = useIsLocal(live.data?.groups[0]?.examples ?? [], session);
  return (
    <Loaded live={live}>
      {({ groups, acks }) => {
        const alert = groups[0]?.examples[0];
        const [ackId] = Object.keys(groups[0]?.ackCounts ?? {});
        return !alert ? (
          <PastAlert fingerprintParam={fingerprintParam} />
        ) : (
          <>
            <article class="card">
              <h1>
                <Severity labels={alert.labels} /> {alert.labels.alertname}
              </h1>
              <p>
                <AlertState
                  alert={alert}
                  ackId={ackId}
                  acks={acks}
                  mutedByInterval={groups.every((group) => group.states.muted)}
                />
                ; started <Time at={alert.startsAt} />, last received{" "}
                <Time at={alert.updatedAt} ago /> <ActivityBars hours={hours} />
              </p>
              <LabelList labels={alert.labels} />
              <div class="tools">
                <AlertAckButton
                  alert={alert}
                  ackId={ackId}
                  acks={acks}
                  session={session}
                  done={live.reload}
                />
                <IfMaySilence>
                  <a class="button" href={labelsLink("silences/new", alert.labels)}>
                    Silence
                  </a>
                </IfMaySilence>
                <a class="button" href={labelsLink("alerts", groups[0].labels) + ALL_STATES}>
                  Show group
                </a>
                <SourceLink alert={alert} isLocal={isLocal} />
              </div>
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
              <AlertGraph alerts={[alert]} isLocal={isLocal} />
            </article>
            <Explanations
              fingerprintParam={fingerprintParam}
              key={alert.status.state + ackId}
              matchers={fromLabels(alert.labels)}
            />
          </>
        );
      }}
    </Loaded>
  );
}

/* Shows a resolved alert, whose labels are looked up in the event history. */
function PastAlert({ fingerprintParam }: { fingerprintParam: string }) {
  return (
    <Loaded live={useTocsinApi<{ events: HistoryEvent[] }>("events?limit=1&" + fingerprintParam)}>
      {({ events: [event] }) =>
        event ? (
          <Explanations fingerprintParam={fingerprintParam} matchers={fromLabels(event.labels)} />
        ) : (
          <Empty>No current or past alert has this fingerprint.</Empty>
        )
      }
    </Loaded>
  );
}
