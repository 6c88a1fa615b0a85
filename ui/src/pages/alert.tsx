/* #/alert/<fingerprint>: all about one alert, also when it is over. */
import { useOwn } from "../api";
import { fromLabels } from "../matchers";
import { DayBars, Empty, LabelList, Loaded, Severity, Text, Time, useDay } from "../parts";
import { ALL_STATES, type Place, labelsLink } from "../router";
import type { Event, Groups, Session } from "../types";
import { AckButton, acksOf } from "./ack";
import { AlertState, Source } from "./alerts";
import { Accounts } from "./why";

export function AlertPage({ place, session }: { place: Place; session: Session }) {
  const which = "fingerprint=" + encodeURIComponent(place.arg || "-");
  const live = useOwn<Groups>("groups?" + which);
  const hours = useDay([place.arg])[place.arg];
  return (
    <Loaded live={live}>
      {({ groups, acks }) => {
        const a = groups[0]?.examples[0];
        return !a ? <PastAlert which={which} /> : (
          <>
            <article class="card">
              <h1><Severity labels={a.labels} /> {a.labels.alertname}</h1>
              <p><AlertState a={a} acks={acks} outOfHours={groups.every((g) => g.states.muted)} />; began <Time at={a.startsAt} />, last heard <Time at={a.updatedAt} ago /> <DayBars hours={hours} /></p>
              <LabelList labels={a.labels} />
              <div class="tools">
                <AckButton matchers={fromLabels(a.labels)} firing={1} shown={1} held={acksOf([a], acks)} session={session} done={live.again} />
                <a class="button" href={labelsLink("silences/new", a.labels)}>Silence</a>
                <a class="button" href={labelsLink("alerts", groups[0].labels) + ALL_STATES}>In its group</a>
                <Source a={a} session={session} />
              </div>
              <dl>{Object.entries(a.annotations).map(([n, v]) => <><dt>{n}</dt><dd class="description"><Text text={v} /></dd></>)}</dl>
            </article>
            <Accounts which={which} key={a.status.state} matchers={fromLabels(a.labels)} />
          </>
        );
      }}
    </Loaded>
  );
}

/* The history has the labels of what is over. */
function PastAlert({ which }: { which: string }) {
  return (
    <Loaded live={useOwn<{ events: Event[] }>("events?limit=1&" + which)}>
      {({ events: [e] }) => e ? <Accounts which={which} matchers={fromLabels(e.labels)} /> : <Empty>No alert has this fingerprint, and none had it as far back as the history goes.</Empty>}
    </Loaded>
  );
}
