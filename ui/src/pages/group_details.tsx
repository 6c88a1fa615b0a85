/* The content of an expanded group. It is loaded on demand, so that the first alerts are drawn sooner. */
import "../preloaded";
import { useContext, useState } from "preact/hooks";
import { useLive, useTocsinApi } from "../api";
import { HiddenLabels } from "../hidden_labels";
import { equals, formatMatcher } from "../matchers";
import { inRankOrder, rankLabels } from "../naming";
import {
  AnnotationLinks,
  ActivityBars,
  LabelList,
  Loaded,
  Severity,
  LinkedText,
  Time,
  alertsCount,
  summaryOf,
  textsOf,
  useHourlyActivity,
  useMutes,
} from "../parts";
import { IfMaySilence } from "../roles";
import { ALL_STATES, alertsLink, labelsLink } from "../router";
import type { Alert, Group, GroupAlerts, Labels, Match } from "../types";
import { shorten } from "../words";
import { AlertAckButton } from "./ack";
import { AlertGraph, SourceLink, useIsLocal } from "./source";
import {
  AlertState,
  type GroupProps,
  alertsPath,
  fetchAlerts,
  identifyingLabels,
  withoutShared,
} from "./group";

const ALERTS_FIRST = 50,
  ALERTS_PAGE = 200,
  MEMBERS_MAX = 2000;

/* The labels that distinguish an alert within its group. Those of the scrape are left to its page,
 * unless they are needed to identify it. */
function ownLabels(alert: Alert, listed: Alert[], group: Group, hidden: string[]): Labels {
  const varying = rankLabels(alert.labels).other.filter(
    (name) => Object.hasOwn(group.varying, name) && !["severity", ...hidden].includes(name),
  );
  const names = [...identifyingLabels(alert, listed, group, hidden), ...varying];
  return Object.fromEntries(names.map((name) => [name, alert.labels[name]]));
}

/* The details of a group: its common labels, graph and a table of its alerts. */
export default function ExpandedGroup(props: GroupProps) {
  const { group, query, session, pick, silence, reload } = props;
  const hidden = useContext(HiddenLabels);
  const [limit, setLimit] = useState(ALERTS_FIRST);
  const live = useLive(
    (signal) => fetchAlerts(props, { limit: String(limit) }, signal),
    `${query} ${group.id}`,
    undefined,
    JSON.stringify([group.count, group.states, group.ackCounts, limit]),
  );
  const alerts = live.data?.alerts ?? [];
  const activity = useHourlyActivity(alerts.map((alert) => alert.fingerprint));
  const mutes = useMutes(alerts.map((alert) => alert.fingerprint));
  const isLocal = useIsLocal(alerts, session);
  const description = group.annotations.description;

  const row = (alert: Alert, { acks, ackIds: allAckIds }: GroupAlerts) => {
    const ownAnnotations = withoutShared(alert.annotations, group);
    const texts = textsOf(ownAnnotations);
    const ackIds = allAckIds[alert.fingerprint],
      inhibited = mutes?.[alert.fingerprint];
    return (
      <tr
        key={alert.fingerprint}
        class={alert.status.state === "suppressed" || ackIds ? "handled" : ""}
      >
        <td class="short">
          <Severity labels={alert.labels} />
        </td>
        <td class="own">
          <div class="labels">
            {group.alertNames && <b>{alert.labels.alertname}</b>}
            <LabelList labels={ownLabels(alert, alerts, group, hidden)} pick={pick} />
          </div>
          {texts.map((text, i) => (
            <span class={i ? "dim" : undefined}>
              <LinkedText text={shorten(text)} />{" "}
            </span>
          ))}
          <AnnotationLinks annotations={ownAnnotations} />
        </td>
        <td class="short" data-name="since">
          <Time at={alert.startsAt} />
        </td>
        <td class="short">
          <ActivityBars hours={activity[alert.fingerprint]} />
        </td>
        <td class="state">
          <AlertState
            alert={alert}
            ackIds={ackIds}
            acks={acks}
            mutedByInterval={!query.has("by") && group.states.muted > 0}
          />
          {inhibited && (
            <>
              ,{" "}
              <a href={`#/alerts?inhibitedBy=${alert.fingerprint}${ALL_STATES}`}>
                inhibits {alertsCount(inhibited)}
              </a>
            </>
          )}
        </td>
        <td class="controls">
          <div class="actions">
            <AlertAckButton
              alert={alert}
              ackIds={ackIds}
              acks={acks}
              session={session}
              done={reload}
            />
            {!alert.labels.__page__ && (
              <IfMaySilence labels={alert.labels}>
                <button
                  onClick={() =>
                    silence({ path: alertsPath(props, { fingerprint: alert.fingerprint }) })
                  }
                >
                  Silence
                </button>
              </IfMaySilence>
            )}
            <a class="button" href={labelsLink("why", alert.labels)}>
              Why
            </a>
            <a class="button" href={`#/alert/${alert.fingerprint}`}>
              Details
            </a>
            <SourceLink alert={alert} isLocal={isLocal} />
          </div>
        </td>
      </tr>
    );
  };
  return (
    <div class="inside">
      <LabelList
        labels={inRankOrder(group.examples[0].labels)}
        pick={pick}
        skip={["__page__", ...hidden, ...Object.keys(group.varying)]}
      />
      {description && description !== summaryOf(group.annotations) && (
        <p class="description">
          <LinkedText text={description} />
        </p>
      )}
      {!query.has("by") && (
        <p class="notified">
          <a href={"notification?group=" + group.id}>Link to this group</a>
        </p>
      )}
      <RelatedAlerts labels={{ ...group.common, ...group.labels }} count={group.count} />
      <AlertGraph alerts={alerts} isLocal={isLocal} />
      <Loaded live={live}>
        {(data) => (
          <div class="scroll">
            {data.total > alerts.length && (
              <p class="dim">
                These are the {alerts.length} most severe of {data.total} alerts.
              </p>
            )}
            <table class="members">
              <thead>
                <tr>
                  {["Severity", "Alert", "Since", "Last 24h", "State", "Actions"].map((title) => (
                    <th>{title}</th>
                  ))}
                </tr>
              </thead>
              <tbody>{alerts.map((alert) => row(alert, data))}</tbody>
            </table>
            {data.total > alerts.length && (
              <p class="dim">
                Showing {alerts.length} of {data.total} alerts.{" "}
                {limit < MEMBERS_MAX ? (
                  <button onClick={() => setLimit(limit + ALERTS_PAGE)}>Show more</button>
                ) : (
                  "Narrow the filter to see the others."
                )}
              </p>
            )}
          </div>
        )}
      </Loaded>
    </div>
  );
}

/* Links to the alerts outside the group that are in the same failure domain. */
function RelatedAlerts({ labels, count }: { labels: Labels; count: number }) {
  const name = [
    "cluster",
    "region",
    "datacenter",
    "zone",
    "environment",
    "env",
    "namespace",
    "instance",
    "job",
  ].find((n) => labels[n]);
  const filter = name ? formatMatcher(equals(name, labels[name])) : "";
  // Hiding every state leaves only the totals in the response.
  const live = useTocsinApi<Match>(
    filter &&
      "match?active=0&acknowledged=0&silenced=0&inhibited=0&muted=0&" +
        new URLSearchParams({ filter }),
  );
  const more = (live.data?.count ?? 0) + (live.data?.alreadySilenced ?? 0) - count;
  if (more <= 0) return null;
  return (
    <p>
      <a href={alertsLink(`{${filter}}`, ALL_STATES)}>
        Also firing with {filter}: {more}
      </a>
    </p>
  );
}
