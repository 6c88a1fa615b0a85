/* The page that a notification's .AckURL opens, at notification?filter=<labels>&alerts=<fingerprints>.
 *
 * Chat and mail programs open links on their own, so the page only shows the alerts and their
 * escalation state. The user acknowledges them in the usual dialog. */
import { useState } from "preact/hooks";
import { get, useLive, useTocsinApi } from "../api";
import { filterOf, filterParams, fromLabels } from "../matchers";
import { Empty, LabelList, Loaded, Severity, LinkedText, ServerText, alertsCount } from "../parts";
import type { Place } from "../router";
import type { Alert, Session } from "../types";
import { ACK_ALERTS_MAX, AckButton } from "./ack";
import type { Why } from "./why";

/* Each alert that is shown costs one request for its state. */
const SHOWN_MAX = 10;
const STATE_STEPS = ["ack", "escalation", "fallback"];

export default function AckLinkPage({ place, session }: { place: Place; session: Session }) {
  const filter = filterParams(filterOf(place.query).matchers);
  const wanted = place.params.get("alerts")?.split(",");
  const [changes, setChanges] = useState(0);
  const live = useLive(async (signal) => {
    const all = await get<Alert[]>("api/v2/alerts?" + filter, signal);
    return wanted ? all.filter((alert) => wanted.includes(alert.fingerprint)) : all;
  }, place.query);

  return (
    <Loaded live={live}>
      {(alerts) =>
        alerts.length === 0 ? (
          <Empty>None of the alerts in this notification is firing any more.</Empty>
        ) : (
          <>
            <section class="card">
              <h2>{alertsCount(alerts.length)} firing</h2>
              <p>An acknowledgement stops the escalation and the repeats of these alerts.</p>
              <div class="tools">
                <AckButton
                  load={async () => ({
                    alerts: alerts.slice(0, ACK_ALERTS_MAX),
                    total: alerts.length,
                  })}
                  session={session}
                  done={() => setChanges(changes + 1)}
                />
              </div>
            </section>
            {alerts.slice(0, SHOWN_MAX).map((alert) => (
              <AlertCard key={alert.fingerprint} alert={alert} changes={changes} />
            ))}
            {alerts.length > SHOWN_MAX && (
              <p class="dim">The first {SHOWN_MAX} alerts are shown.</p>
            )}
          </>
        )
      }
    </Loaded>
  );
}

function AlertCard({ alert, changes }: { alert: Alert; changes: number }) {
  const filter = filterParams(fromLabels(alert.labels));
  const why = useTocsinApi<Why[]>(
    `why?${filter}&fingerprint=${alert.fingerprint}`,
    undefined,
    String(changes),
  );
  const steps = why.data?.[0]?.steps.filter((step) => STATE_STEPS.includes(step.step)) ?? [];
  return (
    <article class="card">
      <h2>
        <Severity labels={alert.labels} />{" "}
        <a href={"#/alert/" + alert.fingerprint}>{alert.labels.alertname ?? "Alert"}</a>
      </h2>
      {alert.annotations.summary && (
        <p>
          <LinkedText text={alert.annotations.summary} />
        </p>
      )}
      <LabelList labels={alert.labels} />
      {steps.map((step) => (
        <p>
          <b>{step.step === "ack" ? "acknowledged" : step.step}</b> <ServerText text={step.text} />
        </p>
      ))}
    </article>
  );
}
