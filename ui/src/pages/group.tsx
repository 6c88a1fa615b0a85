/* One row of the alert list: an alert group, and its alerts when it is expanded.
 *
 * A route may group by any labels, so a group can contain unrelated alerts. The row therefore lists
 * every alert name with its severity, count, summary and first alerts. It shows an annotation for a
 * group or a name only if all of those alerts share it. The server computes these summaries, and the
 * other alerts are loaded on expansion. */
import { useContext, useState } from "preact/hooks";
import { get, useLive, useOwn } from "../api";
import { HiddenLabels } from "../hidden_labels";
import { equals, fromLabels, showMatcher } from "../matchers";
import {
  AnnotationLinks,
  DayBars,
  LabelList,
  Loaded,
  Paged,
  Severity,
  Text,
  Time,
  alertsCount,
  severityStyle,
  summaryOf,
  useDay,
} from "../parts";
import { IfMaySilence } from "../roles";
import { ALL_STATES, alertsLink, labelsLink } from "../router";
import { now, span } from "../time";
import type {
  Acks,
  Alert,
  AlertName,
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
  NAMES_PAGE = 20,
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

/* Returns the alert name if all alerts share it, and otherwise the group's labels. */
export const titleOf = (g: Group) =>
  g.labels.alertname ??
  g.common.alertname ??
  (Object.entries(g.labels)
    .map(([name, value]) => `${name}=${value}`)
    .join(", ") ||
    "Ungrouped");

/* Returns the names of an alert's labels that its row does not already show, with the affected object
 * first. */
function labelNames(alert: Alert, g: Group, hidden: string[]): string[] {
  const labels = Object.fromEntries(
    Object.entries(alert.labels).filter(
      ([name]) =>
        !Object.hasOwn(g.labels, name) && !["alertname", "severity", ...hidden].includes(name),
    ),
  );
  const object = objectLabel(labels);
  return [...new Set([...(object ? [object] : []), ...Object.keys(labels)])];
}

const withoutShared = (annotations: Labels, g: Group): Labels =>
  Object.fromEntries(
    Object.entries(annotations).filter(([name]) => !Object.hasOwn(g.annotations, name)),
  );

function Summary({ annotations }: { annotations: Labels }) {
  const summary = summaryOf(annotations);
  return (
    <div class="summary">
      {summary && <Text text={shorten(summary) + " "} />}
      <AnnotationLinks annotations={annotations} />
    </div>
  );
}

/* Lists the first alerts of one name, each as a link to its page. A line has the affected object and
 * the labels that distinguish the alert from the others of its name or, if there are none, of its
 * group. `annotations` are those that all `count` alerts share. */
function FirstAlerts({
  g,
  of: { examples, count, annotations },
  expand,
}: {
  g: Group;
  of: { examples: Alert[]; count: number; annotations: Labels };
  expand: () => void;
}) {
  const hidden = useContext(HiddenLabels);
  const distinguishes = (name: string) =>
    count > 1
      ? examples.some((a) => a.labels[name] !== examples[0].labels[name])
      : g.count === 1 || Object.hasOwn(g.varying, name);

  const line = (a: Alert, i: number) => {
    const names = labelNames(a, g, hidden).filter(
      (name, k) => distinguishes(name) || (k === 0 && OBJECT_LABELS.includes(name)),
    );
    const summary = summaryOf(a.annotations) !== summaryOf(annotations) && summaryOf(a.annotations);
    const { silencedBy, inhibitedBy } = a.status;
    const state = silencedBy.length ? "silenced" : inhibitedBy.length ? "inhibited" : "";
    const age = now() - Date.parse(a.startsAt);
    return (
      <li key={a.fingerprint}>
        <a href={`#/alert/${a.fingerprint}`}>
          {names.map((name, k) => (
            <>
              {name}={k ? shorten(a.labels[name]) : <b>{shorten(a.labels[name])}</b>}
              {"\u2003"}
            </>
          ))}
          {summary ? shorten(summary) : !names.length && "Details"}
        </a>
        {i === examples.length - 1 && count > examples.length && (
          <button class="cell" onClick={expand}>
            +{count - examples.length} more
          </button>
        )}
        <span class="age" title={`Started at ${a.startsAt}`}>
          {state && state + " · "}
          {span(age)}
        </span>
      </li>
    );
  };
  return <ul class="first">{examples.map(line)}</ul>;
}

function AlertNames({ g, pick, expand }: GroupProps & { expand: () => void }) {
  const rank = (n: AlertName) => severityRank(highestSeverity(n.severities));
  const names = [...g.alertNames!].sort(
    (a, b) => rank(a) - rank(b) || b.count - a.count || a.name.localeCompare(b.name),
  );
  const omitted = g.varying.alertname - names.length;
  return (
    <ul class="names">
      <Paged items={names} size={NAMES_PAGE}>
        {(n) => (
          <li key={n.name} class={n.active ? "entry" : "entry handled"}>
            <Severity labels={{ severity: highestSeverity(n.severities) }} />
            <div class="about">
              <button
                class="cell"
                title="Filter by this alert name"
                onClick={(e) => pick("alertname", n.name, e.altKey)}
              >
                {n.name || "(no name)"}
              </button>{" "}
              <span class="count">{n.count}</span>
              <Summary annotations={withoutShared(n.annotations, g)} />
            </div>
            <FirstAlerts g={g} of={n} expand={expand} />
          </li>
        )}
      </Paged>
      {omitted > 0 && <li class="entry dim">and {omitted} more alert names</li>}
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
  const severity = highestSeverity(g.severities);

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
    <li
      class={`row ${severityStyle(severity)} ${g.states.active ? "" : "handled"} ${open ? "open" : ""}`}
    >
      <div class="head">
        <button class="name" aria-expanded={open} onClick={toggle}>
          {!g.alertNames && <Severity labels={{ severity }} />} <b>{titleOf(g)}</b>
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
      {g.alertNames || open ? (
        <Summary annotations={g.annotations} />
      ) : (
        <div class="entry">
          <Summary annotations={g.annotations} />
          <FirstAlerts g={g} of={g} expand={toggle} />
        </div>
      )}
      {g.alertNames && !open && <AlertNames {...props} expand={toggle} />}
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
function ownLabels(alert: Alert, g: Group, hidden: string[]): Labels {
  const names = labelNames(alert, g, hidden).filter((name) => Object.hasOwn(g.varying, name));
  return Object.fromEntries(names.map((name) => [name, alert.labels[name]]));
}

function ExpandedGroup(props: GroupProps) {
  const { g, query, session, pick, silence, reload } = props;
  const hidden = useContext(HiddenLabels);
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
    const own = withoutShared(a.annotations, g);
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
            <LabelList labels={ownLabels(a, g, hidden)} pick={pick} />
          </div>
          {texts.map((text, i) => (
            <span class={i ? "dim" : undefined}>
              <Text text={shorten(text)} />{" "}
            </span>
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
      <LabelList
        labels={g.alertNames ? { ...g.labels, ...g.common } : g.common}
        pick={pick}
        skip={hidden}
      />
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
