/* One row of the alert list: an alert group, and its alerts when it is expanded.
 *
 * A route may group by any labels, so a group can contain unrelated alerts. The row therefore lists
 * every alert name with its count, and shows a label or an annotation as the group's only if all
 * alerts share it. The server computes those summaries; the alerts are loaded on expansion. */
import { useState } from "preact/hooks";
import { get, useLive, useOwn } from "../api";
import { equals, fromLabels, showMatcher } from "../matchers";
import {
  AnnotationLinks,
  DayBars,
  LabelList,
  Loaded,
  Severity,
  Text,
  Time,
  alertsCount,
  summaryOf,
  useDay,
} from "../parts";
import { IfMaySilence } from "../roles";
import { ALL_STATES, alertsLink, labelsLink } from "../router";
import { now } from "../time";
import type {
  Acks,
  Alert,
  Event,
  Group,
  GroupAlerts,
  Labels,
  Match,
  Matcher,
  Mutes,
  Session,
} from "../types";
import { ACK_ALERTS_MAX, AckButton, AlertAckButton, UnackButton } from "./ack";
import { AlertGraph, SourceLink, useIsLocal } from "./source";

const PAGE = 200,
  MEMBERS_MAX = 2000;
const TEXT_MAX = 200; // The alert's own page has the full text.
const shorten = (text: string) => (text.length > TEXT_MAX ? text.slice(0, TEXT_MAX) + "…" : text);

/* Unknown severities rank between warning and info. */
const SEVERITIES = ["critical", "page", "error", "warning", "info", "none"];
export const severityRank = (severity = "") =>
  SEVERITIES.indexOf(severity.toLowerCase()) + 1 || SEVERITIES.indexOf("warning") + 1.5;
export const highestSeverity = (severities: string[]) =>
  [...severities].sort((a, b) => severityRank(a) - severityRank(b))[0] ?? "";

/* Labels that name the affected object, most specific first. Workloads precede `pod`, and `instance` is last,
 * because for a workload's metrics those two labels identify the exporter. */
const OBJECT_LABELS = [
  "persistentvolumeclaim",
  "persistentvolume",
  "deployment",
  "statefulset",
  "daemonset",
  "job_name",
  "horizontalpodautoscaler",
  "pod",
  "node",
  "host",
  "hostname",
  "instance",
];
const objectLabel = (labels: Labels) => OBJECT_LABELS.find((name) => labels[name]);

export const fetchLastNotifications = async (query: string, signal: AbortSignal) =>
  (
    await get<{ events: Event[] }>(
      "api/v2/tocsin/events?kind=notification&latest=true&" + query,
      signal,
    )
  ).events;
export const useLastNotifications = (query: string | null) =>
  useLive(query ? (signal) => fetchLastNotifications(query, signal) : null, query ?? "").data;

/* Excludes the notifications of an earlier group that had the same labels. */
export const belongsTo = (e: Event, g: Group) =>
  e.groupId === g.id && (e.at >= g.since || Date.parse(g.since) > now());

export const Attempt = ({ e }: { e: Event }) => (
  <span class={e.ok ? "dim" : "trouble"}>
    ✉ {e.receiver} <Time at={e.at} /> {e.ok ? "✓" : `✖ ${e.error}`}
  </span>
);

interface GroupProps {
  g: Group;
  query: URLSearchParams; // the parameters with which the list was loaded
  session: Session;
  pick: (name: string, value: string, negated: boolean) => void; // adds a matcher to the filter
  silence: (matchers: Matcher[]) => void;
  reload: () => void;
}

function fetchAlerts({ g, query }: GroupProps, overrides: Labels, signal: AbortSignal) {
  const params = new URLSearchParams(query);
  for (const [name, value] of Object.entries({ group: g.id, ...overrides }))
    params.set(name, value);
  return get<GroupAlerts>("api/v2/tocsin/alerts?" + params, signal);
}

/* Names the objects that `count` alerts are about, given the labels of some of them. Omits a label that is in `shown`. */
function AffectedObjects({
  examples,
  count,
  shown,
}: {
  examples: Labels[];
  count: number;
  shown: Labels;
}) {
  const name = objectLabel(examples[0]);
  if (!name || shown[name]) return null;
  const values = [...new Set(examples.map((labels) => labels[name]).filter(Boolean))];
  return (
    <span class="objects">
      {name}: {values.join(", ")}
      {count > examples.length && ", …"}
    </span>
  );
}

function AlertNames({ g, pick }: GroupProps) {
  const rank = (severities: string[]) => severityRank(highestSeverity(severities));
  const names = [...g.alertNames!].sort(
    (a, b) =>
      rank(a.severities) - rank(b.severities) || b.count - a.count || a.name.localeCompare(b.name),
  );
  const omitted = g.varying.alertname - names.length;
  return (
    <ul class="names">
      {names.map((n) => (
        <li class={n.active ? "" : "handled"}>
          <Severity labels={{ severity: highestSeverity(n.severities) }} />
          <button
            class="cell"
            title="Filter by this alert name"
            onClick={(e) => pick("alertname", n.name, e.altKey)}
          >
            {n.name || "(no name)"}
          </button>
          <span class="count">{n.count}</span>
          <AffectedObjects examples={n.exampleLabels} count={n.count} shown={g.labels} />
        </li>
      ))}
      {omitted > 0 && <li class="dim">and {omitted} more alert names</li>}
    </ul>
  );
}

export function GroupRow({
  last,
  hours,
  filter,
  acks,
  open,
  toggle,
  ...props
}: GroupProps & {
  last: Event | undefined;
  hours: number[] | undefined;
  filter: Matcher[];
  acks: Acks;
  open: boolean;
  toggle: () => void;
}) {
  const { g, query, session, pick, silence, reload } = props;
  const shared: Labels = { ...g.common, ...g.labels };
  const title =
    shared.alertname ??
    (Object.entries(g.labels)
      .map(([name, value]) => `${name}=${value}`)
      .join(", ") ||
      "Ungrouped");
  const summary = summaryOf(g.annotations);

  /* The group labels alone would also silence alerts with the same labels on other routes. */
  const matchers = [...fromLabels(shared), ...filter.filter((m) => !Object.hasOwn(shared, m.name))];

  const ackCounts = g.ackCounts ?? {};
  const acknowledged = Object.values(ackCounts).reduce((sum, count) => sum + count, 0);
  const distinct = (field: "createdBy" | "comment") => [
    ...new Set(
      Object.keys(ackCounts)
        .map((id) => acks[id][field])
        .filter(Boolean),
    ),
  ];
  const authors = distinct("createdBy").join(", "),
    comments = distinct("comment").join("; ");
  const loadUnacknowledged = (signal: AbortSignal) =>
    fetchAlerts(props, { acknowledged: "false", limit: String(ACK_ALERTS_MAX) }, signal);
  return (
    <li class={`row ${g.states.active ? "" : "handled"} ${open ? "open" : ""}`}>
      <div class="head">
        <button class="name" aria-expanded={open} onClick={toggle}>
          <Severity labels={{ severity: highestSeverity(g.severities) }} /> <b>{title}</b>
        </button>
        {shared.alertname && (
          <LabelList labels={g.labels} pick={pick} skip={["alertname", "severity"]} />
        )}
        <span class="count">{g.count}</span>
        {g.states.silenced > 0 && <span>◌ {g.states.silenced} silenced</span>}
        {g.states.inhibited > 0 && <span>⊘ {g.states.inhibited} inhibited</span>}
        {g.states.muted > 0 && (
          <span title="Muted by a time interval">◷ {g.states.muted} muted</span>
        )}
        <span class="facts">
          <span class="dim">
            {Date.parse(g.since) > now() ? "starts" : "started"} <Time at={g.since} ago />
          </span>
          <DayBars hours={hours} />
          {last && !open ? (
            <Attempt e={last} />
          ) : (
            !query.has("by") && <span class="dim">receiver: {g.receiver}</span>
          )}
        </span>
      </div>
      <span class="actions">
        {acknowledged === g.count ? (
          <UnackButton counts={ackCounts} acks={acks} done={reload} />
        ) : (
          <AckButton load={loadUnacknowledged} session={session} done={reload} />
        )}
        <IfMaySilence>
          <button data-key="s" onClick={() => silence(matchers)}>
            Silence
          </button>
        </IfMaySilence>
        <a
          class="button"
          data-key="w"
          href={labelsLink("why", Object.keys(shared).length ? shared : g.examples[0].labels)}
        >
          Why
        </a>
      </span>
      <div class="summary">
        {summary && (
          <>
            <Text text={shorten(summary)} />{" "}
          </>
        )}
        <AnnotationLinks annotations={g.annotations} />
        {!open && !g.alertNames && (
          <AffectedObjects
            examples={g.examples.map((a) => a.labels)}
            count={g.count}
            shown={g.labels}
          />
        )}
      </div>
      {g.alertNames && <AlertNames {...props} />}
      {acknowledged > 0 && (
        <div class="acked">
          ◐ {acknowledged < g.count && acknowledged + " "}acknowledged by {authors}
          {comments && (
            <>
              : <Text text={shorten(comments)} />
            </>
          )}
        </div>
      )}
      {open && <ExpandedGroup {...props} />}
    </li>
  );
}

/* The labels that distinguish an alert within its group, with the affected object first. */
function ownLabels(alert: Alert, g: Group): Labels {
  const names = [objectLabel(alert.labels) ?? "", ...Object.keys(alert.labels)].filter(
    (name) => Object.hasOwn(g.varying, name) && !["alertname", "severity", "uid"].includes(name),
  );
  return Object.fromEntries(names.map((name) => [name, alert.labels[name]]));
}

function ExpandedGroup(props: GroupProps) {
  const { g, query, session, pick, silence, reload } = props;
  const [limit, setLimit] = useState(PAGE);
  const live = useLive(
    (signal) => fetchAlerts(props, { limit: String(limit) }, signal),
    `${query} ${g.id}`,
    undefined,
    JSON.stringify([g.count, g.states, g.ackCounts, limit]),
  );
  const alerts = [...(live.data?.alerts ?? [])].sort(
    (a, b) =>
      severityRank(a.labels.severity) - severityRank(b.labels.severity) ||
      (a.labels.alertname ?? "").localeCompare(b.labels.alertname ?? ""),
  );
  const notifications = useLastNotifications(query.has("by") ? null : "group=" + g.id);
  const day = useDay(alerts.map((a) => a.fingerprint));
  const mutes = useOwn<Mutes>("mutes").data;
  const isLocal = useIsLocal(alerts, session);
  const description = g.annotations.description;

  const row = (a: Alert, { acks, acknowledgedBy }: GroupAlerts) => {
    const own = Object.fromEntries(
      Object.entries(a.annotations).filter(([name]) => !Object.hasOwn(g.annotations, name)),
    );
    const texts = [...new Set([summaryOf(own), own.description].filter(Boolean))];
    const ackId = acknowledgedBy[a.fingerprint],
      inhibited = mutes?.[a.fingerprint];
    return (
      <tr key={a.fingerprint} class={a.status.state === "suppressed" || ackId ? "handled" : ""}>
        <td class="short">
          <Severity labels={a.labels} />
        </td>
        <td class="own">
          <div class="labels">
            {g.alertNames && <b>{a.labels.alertname}</b>}
            <LabelList labels={ownLabels(a, g)} pick={pick} />
          </div>
          {texts.map((text) => (
            <>
              <Text text={shorten(text)} />{" "}
            </>
          ))}
          <AnnotationLinks annotations={own} />
        </td>
        <td class="short" data-name="since">
          <Time at={a.startsAt} />
        </td>
        <td class="short">
          <DayBars hours={day[a.fingerprint]} />
        </td>
        <td class="state">
          <AlertState
            a={a}
            ackId={ackId}
            acks={acks}
            outOfHours={!query.has("by") && g.states.muted > 0}
          />
          {inhibited && (
            <>
              ,{" "}
              <a href="#/alerts?active=false&acknowledged=false&inhibited=true">
                inhibits {alertsCount(inhibited)}
              </a>
            </>
          )}
        </td>
        <td class="controls">
          <div class="actions">
            <AlertAckButton alert={a} ackId={ackId} acks={acks} session={session} done={reload} />
            <IfMaySilence>
              <button onClick={() => silence(fromLabels(a.labels))}>Silence</button>
            </IfMaySilence>
            <a class="button" href={labelsLink("why", a.labels)}>
              Why
            </a>
            <a class="button" href={`#/alert/${a.fingerprint}`}>
              Details
            </a>
            <SourceLink alert={a} isLocal={isLocal} />
          </div>
        </td>
      </tr>
    );
  };
  return (
    <div class="inside">
      <LabelList labels={g.alertNames ? { ...g.labels, ...g.common } : g.common} pick={pick} />
      {description && description !== summaryOf(g.annotations) && (
        <p class="description">
          <Text text={description} />
        </p>
      )}
      {notifications && (
        <p class="notified">
          {notifications.map((e) =>
            belongsTo(e, g) || !e.ok ? (
              <Attempt e={e} />
            ) : (
              <span class="dim">✉ {e.receiver} not notified yet</span>
            ),
          )}
          {notifications.length === 0 && (
            <span class="dim">No notification has been recorded for this group.</span>
          )}
          <a href={`#/group/${g.id}`}>Link to this group</a>
        </p>
      )}
      <RelatedAlerts labels={{ ...g.common, ...g.labels }} count={g.count} />
      <AlertGraph alerts={alerts} isLocal={isLocal} />
      <Loaded live={live}>
        {(d) => (
          <div class="scroll">
            <table class="members">
              <thead>
                <tr>
                  {["Severity", "Alert", "Since", "Last 24h", "State", "Actions"].map((title) => (
                    <th>{title}</th>
                  ))}
                </tr>
              </thead>
              <tbody>{alerts.map((a) => row(a, d))}</tbody>
            </table>
            {d.total > alerts.length && (
              <p class="dim">
                Showing {alerts.length} of {d.total} alerts.{" "}
                {limit < MEMBERS_MAX ? (
                  <button onClick={() => setLimit(limit + PAGE)}>Show more</button>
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
  const filter = name ? showMatcher(equals(name, labels[name])) : "";
  const live = useOwn<Match>(filter && "match?" + new URLSearchParams({ filter }));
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

export function AlertState({
  a,
  ackId,
  acks,
  outOfHours,
}: {
  a: Alert;
  ackId: string | undefined;
  acks: Acks;
  outOfHours: boolean;
}) {
  const { silencedBy, inhibitedBy } = a.status;
  if (silencedBy.length)
    return (
      <>
        ◌&nbsp;
        {silencedBy.map((id) => (
          <a href={`#/silences/${id}`}>silenced</a>
        ))}
      </>
    );
  if (ackId) {
    const { createdBy, comment } = acks[ackId];
    return (
      <>
        ◐&nbsp;<a href={`#/silences/${ackId}`}>acknowledged by {createdBy}</a>
        {comment && (
          <>
            : <Text text={shorten(comment)} />
          </>
        )}
      </>
    );
  }
  if (inhibitedBy.length)
    return (
      <>
        ⊘&nbsp;<a href={`#/alert/${inhibitedBy[0]}`}>inhibited</a>
      </>
    );
  return outOfHours ? <>◷&nbsp;muted by a time interval</> : <>▲&nbsp;firing</>;
}
