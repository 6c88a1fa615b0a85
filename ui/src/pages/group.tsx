/* One row of the alert list: an alert group, and its alerts when it is expanded.
 *
 * A route may group by any labels, so a group can contain unrelated alerts. The row therefore lists
 * every alert name with its severity, count, summary and first alerts. It shows an annotation for a
 * group or a name only if all of those alerts share it. The server computes these summaries, and the
 * other alerts are loaded on expansion. */
import { useContext } from "preact/hooks";
import { get } from "../api";
import { authorOf } from "../author";
import { HiddenLabels } from "../hidden_labels";
import { Icon } from "../icons";
import { locationLabels, rankLabels } from "../naming";
import {
  AnnotationLinks,
  ActivityBars,
  LabelList,
  LazyPage,
  Paged,
  Severity,
  LinkedText,
  Time,
  severityStyle,
  summaryOf,
  textsOf,
} from "../parts";
import { IfMaySilence } from "../roles";
import { labelsLink } from "../router";
import { now, formatDuration } from "../time";
import type {
  Acks,
  Alert,
  BriefGroup,
  Group,
  GroupAlerts,
  Labels,
  Session,
  SilenceTarget,
} from "../types";
import { shorten } from "../words";
import { ACK_ALERTS_MAX, AckActions, AckButton, OutsideScope } from "./ack";
import { Deliveries, Escalations } from "./deliveries";

const NAMES_PAGE = 20;

export interface GroupProps {
  group: Group;
  query: URLSearchParams; // the parameters with which the list was loaded
  session: Session;
  pick: (name: string, value: string, negated: boolean) => void; // adds a matcher to the filter
  silence: (target: SilenceTarget) => void;
  reload: () => void;
}

/* Returns the request for the group's alerts, below api/v2/tocsin/. */
export function alertsPath({ group, query }: GroupProps, overrides: Labels = {}) {
  const params = new URLSearchParams(query);
  for (const [name, value] of Object.entries({ group: group.id, ...overrides }))
    params.set(name, value);
  return "alerts?" + params;
}

export const fetchAlerts = (props: GroupProps, overrides: Labels, signal: AbortSignal) =>
  get<GroupAlerts>("api/v2/tocsin/" + alertsPath(props, overrides), signal);

/* Returns the alert name if all alerts share it, and otherwise the group's labels or its receiver. */
export const titleOf = (group: BriefGroup) =>
  group.labels.alertname ??
  group.common.alertname ??
  (Object.entries(group.labels)
    .map(([name, value]) => `${name}=${value}`)
    .join(", ") ||
    `Alerts for ${group.receiver}`);

/* Returns the names of the labels that identify an alert on its card: what is affected, where it is if
 * that varies, and what is needed to tell it from the `listed` alerts of its name. */
export function identifyingLabels(alert: Alert, listed: Alert[], group: Group, hidden: string[]) {
  const { affected, other, scrape } = rankLabels(alert.labels);
  const location = locationLabels(alert.labels);
  const names: string[] = [];
  let similar = listed.filter(({ labels }) => labels.alertname === alert.labels.alertname);
  for (const name of [...affected, ...other, ...scrape]) {
    if (Object.hasOwn(group.labels, name) || hidden.includes(name)) continue;
    const same = similar.filter(({ labels }) => labels[name] === alert.labels[name]);
    const isNamed =
      affected.includes(name) || (location.includes(name) && Object.hasOwn(group.varying, name));
    if (isNamed || same.length < similar.length) names.push(name);
    similar = same;
  }
  return names;
}

export const withoutShared = (annotations: Labels, group: Group): Labels =>
  Object.fromEntries(
    Object.entries(annotations).filter(([name]) => !Object.hasOwn(group.annotations, name)),
  );

function Summary({ annotations }: { annotations: Labels }) {
  const summary = summaryOf(annotations);
  return (
    <div class="summary">
      {summary && <LinkedText text={shorten(summary) + " "} />}
      <AnnotationLinks annotations={annotations} />
    </div>
  );
}

/* Lists the first alerts of one name, each as a link to its page. It says what is affected and
 * has the description. `annotations` are those that all `count` alerts share. */
function FirstAlerts({
  group,
  of: { examples, count, annotations },
  expand,
}: {
  group: Group;
  of: { examples: Alert[]; count: number; annotations: Labels };
  expand: () => void;
}) {
  const hidden = useContext(HiddenLabels);
  const line = (alert: Alert, i: number) => {
    const names = identifyingLabels(alert, examples, group, hidden);
    const shownTexts = i === 0 ? [summaryOf(annotations)] : textsOf(annotations);
    const text = textsOf(alert.annotations)
      .filter((own) => !shownTexts.includes(own))
      .map(shorten)
      .join(" · ");
    const { silencedBy, inhibitedBy } = alert.status;
    let state = "";
    if (silencedBy.length) state = "silenced";
    else if (inhibitedBy.length) state = "inhibited";
    const age = now() - Date.parse(alert.startsAt);
    return (
      <li key={alert.fingerprint}>
        <a href={`#/alert/${alert.fingerprint}`}>
          {names.map((name) => (
            <>
              <span class="pair">
                {name}=<b>{shorten(alert.labels[name])}</b>
              </span>{" "}
            </>
          ))}
          {text ? <span class="clamp">{text}</span> : !names.length && "Details"}
        </a>
        <span class="age" title={`Start: ${alert.startsAt}`}>
          {state && state + " · "}
          {age < -1000 ? `starts in ${formatDuration(-age)}` : formatDuration(age)}
        </span>
      </li>
    );
  };
  return (
    <ul class="first">
      {examples.map(line)}
      {count > examples.length && (
        <li>
          <button class="cell" onClick={expand}>
            +{count - examples.length} more
          </button>
        </li>
      )}
    </ul>
  );
}

function AlertNames({ group, pick, expand }: GroupProps & { expand: () => void }) {
  const names = group.alertNames!;
  const omitted = group.varying.alertname - names.length;
  return (
    <ul class="names">
      <Paged items={names} size={NAMES_PAGE}>
        {(alertName) => (
          <li key={alertName.name} class={alertName.active ? "entry" : "entry handled"}>
            <Severity labels={{ severity: alertName.severities[0] }} />
            <div class="about">
              <button
                class="cell"
                title="Filter by this alert name"
                onClick={(e) => pick("alertname", alertName.name, e.altKey)}
              >
                {alertName.name || "(no name)"}
              </button>{" "}
              <span class="count">{alertName.count}</span>
              <Summary annotations={withoutShared(alertName.annotations, group)} />
            </div>
            <FirstAlerts group={group} of={alertName} expand={expand} />
          </li>
        )}
      </Paged>
      {omitted > 0 && <li class="entry dim">and {omitted} more alert names</li>}
    </ul>
  );
}

export function GroupRow({
  hours,
  acks,
  isGone,
  open,
  toggle,
  ...props
}: GroupProps & {
  hours: number[] | undefined;
  acks: Acks;
  isGone?: boolean;
  open: boolean;
  toggle: () => void;
}) {
  const { group, session, pick, silence, reload } = props;
  const shared: Labels = { ...group.common, ...group.labels };
  const severity = group.severities[0] ?? "";

  // The head has the group labels, unless they are its title, and says where all alerts are.
  const hidden = useContext(HiddenLabels);
  const headLabels = shared.alertname ? { ...group.labels } : {};
  for (const name of locationLabels(shared))
    if (group.common[name] && !hidden.includes(name)) headLabels[name] = shared[name];

  const ackCounts = group.ackCounts ?? {};
  const acknowledged = group.ackedCount ?? 0;
  const distinct = (field: "createdBy" | "comment" | "expiresAt") => [
    ...new Set(
      Object.keys(ackCounts)
        .map((id) => acks[id][field])
        .filter(Boolean),
    ),
  ];
  const authors = distinct("createdBy").join(", "),
    comments = distinct("comment").join("; ");
  const ackEnds = distinct("expiresAt").sort();
  const loadUnacknowledged = (signal: AbortSignal) =>
    fetchAlerts(props, { acknowledged: "false", limit: String(ACK_ALERTS_MAX) }, signal);
  return (
    <li
      class={`row ${severityStyle(severity)} ${group.states.active ? "" : "handled"} ${open ? "open" : ""} ${isGone ? "gone" : ""}`}
    >
      <div class="head">
        <button class="name" aria-expanded={open} onClick={toggle}>
          {!group.alertNames && <Severity labels={{ severity }} />} <b>{titleOf(group)}</b>
        </button>
        <span class="count">{group.count}</span>
        <LabelList labels={headLabels} pick={pick} skip={["alertname", "severity", "__page__"]} />
        {(["silenced", "inhibited", "muted"] as const).map(
          (state) =>
            group.states[state] > 0 && (
              <span>
                <Icon name={state} /> {group.states[state]} {state}
              </span>
            ),
        )}
      </div>
      <span class="facts">
        <span class="dim">
          {Date.parse(group.since) > now() ? "starts" : "started"} <Time at={group.since} ago />
        </span>
        <ActivityBars hours={hours} />
      </span>
      <span class="actions">
        <IfMaySilence common={shared} varying={group.varying}>
          {acknowledged === group.count ? (
            <AckActions counts={ackCounts} acks={acks} session={session} done={reload} />
          ) : (
            <AckButton
              load={loadUnacknowledged}
              path={alertsPath(props)}
              session={session}
              done={reload}
            />
          )}
          {!shared.__page__ && (
            <button data-key="s" onClick={() => silence({ path: alertsPath(props) })}>
              Silence
            </button>
          )}
        </IfMaySilence>
        <a
          class="button"
          data-key="w"
          href={labelsLink("why", Object.keys(shared).length ? shared : group.examples[0].labels)}
        >
          Why
        </a>
      </span>
      {group.alertNames || open ? (
        <Summary annotations={group.annotations} />
      ) : (
        <div class="entry">
          <Summary annotations={group.annotations} />
          <FirstAlerts group={group} of={group} expand={toggle} />
        </div>
      )}
      {group.alertNames && !open && <AlertNames {...props} expand={toggle} />}
      {acknowledged > 0 && (
        <div class="acked">
          <Icon name="acknowledged" /> {acknowledged < group.count && acknowledged + " "}
          acknowledged{authors && ` by ${authors}`} until {ackEnds.length > 1 && "at least "}
          <Time at={ackEnds[0]} />
          {comments && (
            <>
              : <LinkedText text={shorten(comments)} />
            </>
          )}
          {Object.keys(ackCounts).every((id) => acks[id].outsideScope) && <OutsideScope />}
        </div>
      )}
      <div class="results">
        <Deliveries group={group} />
        <Escalations group={group} />
      </div>
      {open && (
        <LazyPage
          load={async () => ({ default: (await import("./alert_views")).ExpandedGroup })}
          {...props}
        />
      )}
    </li>
  );
}

export function AlertState({
  alert,
  ackIds,
  acks,
  mutedByInterval,
}: {
  alert: Alert;
  ackIds: string[] | undefined;
  acks: Acks;
  mutedByInterval: boolean;
}) {
  const { silencedBy, inhibitedBy } = alert.status;
  if (silencedBy.length)
    return (
      <>
        <Icon name="silenced" />
        &nbsp;
        {silencedBy.map((id) => (
          <a href={`#/silences/${id}`}>silenced</a>
        ))}
      </>
    );
  if (ackIds)
    return (
      <>
        <Icon name="acknowledged" />
        &nbsp;
        {ackIds.map((id, i) => (
          <>
            {i > 0 && "; "}
            <a href={`#/silences/${id}`}>acknowledged by {authorOf(acks[id])}</a> until{" "}
            <Time at={acks[id].expiresAt} />
            {acks[id].comment && <LinkedText text={": " + shorten(acks[id].comment)} />}
          </>
        ))}
      </>
    );
  if (inhibitedBy.length)
    return (
      <>
        <Icon name="inhibited" />
        &nbsp;<a href={`#/alert/${inhibitedBy[0]}`}>inhibited</a>
      </>
    );
  return (
    <>
      <Icon name={mutedByInterval ? "muted" : "active"} />
      &nbsp;{mutedByInterval ? "muted by a time interval" : "firing"}
    </>
  );
}
