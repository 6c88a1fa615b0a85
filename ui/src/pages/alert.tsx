/* The detail page of one alert, at #/alert/<fingerprint>. It also shows resolved alerts. */
import { useOwn } from "../api";
import { fromLabels } from "../matchers";
import { DayBars, Empty, LabelList, Loaded, Severity, Text, Time, useDay } from "../parts";
import { IfMaySilence } from "../roles";
import { ALL_STATES, type Place, labelsLink } from "../router";
import type { Event, Groups, Session } from "../types";
import { AlertAckButton } from "./ack";
import { AlertState } from "./group";
import { AlertGraph, SourceLink, useIsLocal } from "./source";
import { Accounts } from "./why";

export function AlertPage({ place, session }: { place: Place; session: Session }) {
  const which = "fingerprint=" + encodeURIComponent(place.arg || "-");
  const live = useOwn<Groups>("groups?" + which);
  const hours = useDay([place.arg])[place.arg];
  const isLocal = useIsLocal(live.data?.groups[0]?.examples ?? [], session);
  return (
    <Loaded live={live}>
      {({ groups, acks }) => {
        const a = groups[0]?.examples[0];
        const [ackId] = Object.keys(groups[0]?.ackCounts ?? {});
        return !a ? (
          <PastAlert which={which} />
        ) : (
          <>
            <article class="card">
              <h1>
                <Severity labels={a.labels} /> {a.labels.alertname}
              </h1>
              <p>
                <AlertState
                  a={a}
                  ackId={ackId}
                  acks={acks}
                  outOfHours={groups.every((g) => g.states.muted)}
                />
                ; started <Time at={a.startsAt} />, last received <Time at={a.updatedAt} ago />{" "}
                <DayBars hours={hours} />
              </p>
              <LabelList labels={a.labels} />
              <div class="tools">
                <AlertAckButton
                  alert={a}
                  ackId={ackId}
                  acks={acks}
                  session={session}
                  done={live.again}
                />
                <IfMaySilence>
                  <a class="button" href={labelsLink("silences/new", a.labels)}>
                    Silence
                  </a>
                </IfMaySilence>
                <a class="button" href={labelsLink("alerts", groups[0].labels) + ALL_STATES}>
                  Show group
                </a>
                <SourceLink alert={a} isLocal={isLocal} />
              </div>
              <dl>
                {Object.entries(a.annotations).map(([n, v]) => (
                  <>
                    <dt>{n}</dt>
                    <dd class="description">
                      <Text text={v} />
                    </dd>
                  </>
                ))}
              </dl>
              <AlertGraph alerts={[a]} isLocal={isLocal} />
            </article>
            <Accounts which={which} key={a.status.state + ackId} matchers={fromLabels(a.labels)} />
          </>
        );
      }}
    </Loaded>
  );
}

/* Shows a resolved alert, whose labels are looked up in the event history. */
function PastAlert({ which }: { which: string }) {
  return (
    <Loaded live={useOwn<{ events: Event[] }>("events?limit=1&" + which)}>
      {({ events: [e] }) =>
        e ? (
          <Accounts which={which} matchers={fromLabels(e.labels)} />
        ) : (
          <Empty>No current or past alert has this fingerprint.</Empty>
        )
      }
    </Loaded>
  );
}
