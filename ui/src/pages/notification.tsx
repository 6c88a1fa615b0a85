/* The page that .GroupURL, .AckURL and .SilenceURL open, at
 * notification?group=<ID>&alerts=<fingerprints>. It shows those alerts and every other alert of the
 * group that is firing now, because an outage spreads after its first message. Without the list,
 * the parameters filter, receiver and group select the alerts.
 *
 * Chat and mail programs open links on their own, so nothing changes until the user presses a
 * button. form=silence only opens the form. */
import "../preloaded";
import { useState } from "preact/hooks";
import { useAction } from "../action";
import { hasStatus, useTocsinApi } from "../api";
import { loadAuthor, saveAuthor } from "../author";
import { filterOf, filterParams, formatFilter } from "../matchers";
import { alertText, inRankOrder, rankLabels } from "../naming";
import {
  AnnotationLinks,
  Empty,
  LabelList,
  LinkedText,
  Loaded,
  Severity,
  alertsCount,
  textsOf,
} from "../parts";
import { IfMaySilence, formatScopes, isInScope, possibleScope, useScopes } from "../roles";
import { ALL_STATES, type Place, alertsLink, navigate, withParams } from "../router";
import { formatExactDuration } from "../time";
import type { Acks, Session } from "../types";
import {
  ACK_ALERTS_MAX,
  ackDurationProblem,
  ackDurations,
  createAck,
  defaultAckDuration,
  parseAckDuration,
} from "./ack";
import {
  type Incident,
  IncidentCard,
  type Member,
  MemberState,
  annotationsOf,
  firingCount,
  knownCount,
} from "./incident";
import { type Page, answerPage } from "./incident_pages";
import { PageButton } from "./page_dialog";
import { RelatedLinks } from "./related";
import { SilenceDialog } from "./silence";
import { type IsLocal, type Source, SourceLink, useIsLocal } from "./source";
import { TimelineCard } from "./why";

const MEMBERS_PAGE = 50;

function selectionOf(place: Place): URLSearchParams {
  const isListed = !!place.params.get("alerts");
  const selection = filterParams(isListed ? [] : filterOf(place.query).matchers);
  for (const name of isListed ? ["alerts", "group"] : ["receiver", "group"]) {
    const value = place.params.get(name);
    if (value) selection.set(name, value);
  }
  return selection;
}

/* A page has room for only some alerts in its link. The group still selects all that fire. */
function incidentLink(selection: URLSearchParams): string {
  const params = new URLSearchParams(selection);
  if (params.has("alerts")) params.set("alerts", params.get("alerts")!.split(",", 50).join(","));
  return `#/notification?${params}`;
}

function sourceOf({ alert, labels, beganAt, resolvedAt, generatorURL }: Member): Source {
  return alert ?? { labels, generatorURL, startsAt: beganAt ?? resolvedAt! };
}

const unacknowledgedCount = (incident: Incident) => firingCount(incident) - incident.ackedCount;

/* Explains why the actions are missing, or why Ack does not cover all alerts. */
function Limitation({ incident }: { incident: Incident }) {
  const scopes = useScopes();
  const offered = incident.unacknowledged.length;
  const omitted = unacknowledgedCount(incident) - offered;
  if (scopes.length === 0)
    return <p>You need the silence role to acknowledge or silence alerts.</p>;
  if (omitted > 0 && offered === ACK_ALERTS_MAX)
    return <p>Ack covers the {offered} most severe alerts. Press it again for the others.</p>;

  const outside = possibleScope(scopes, incident.common) ? omitted : firingCount(incident);
  if (outside === 0) return null;
  return (
    <p>
      You cannot acknowledge or silence {alertsCount(outside)} outside your scope,{" "}
      {formatScopes(scopes)}.
    </p>
  );
}

export default function NotificationPage({ place, session }: { place: Place; session: Session }) {
  const selection = selectionOf(place);
  const filter = filterOf(place.query);

  // A link that was cut off must not offer to acknowledge more alerts than it named.
  const isComplete = ["alerts", "receiver", "group"].some((name) => selection.has(name));
  const live = useTocsinApi<Incident>(
    isComplete ? `incident?${selection}&limit=${MEMBERS_PAGE}` : null,
  );
  const isLocal = useIsLocal(live.data?.members.map(sourceOf) ?? [], session);
  const setForm = (form: string | null) => navigate(withParams(place, { form }), true);
  const notified = selection.get("alerts")?.split(",");
  const listLink = (
    <a href={alertsLink(formatFilter(filter.matchers), ALL_STATES)}>Show the current alerts</a>
  );
  if (!isComplete) return <Empty>This link is incomplete. {listLink}</Empty>;

  const content = (incident: Incident) => {
    const { members, counts } = incident;
    if (members.length === 0)
      return (
        <Empty>
          This replica has no record of these alerts. They ended before its history begins, or they
          have not reached it. {listLink}
        </Empty>
      );
    const joined = notified ? knownCount(incident) + counts.unknown - notified.length : 0;
    return (
      <div class="narrow">
        <IncidentCard incident={incident} joined={joined} session={session} reload={live.reload}>
          <IfMaySilence common={incident.common}>
            {incident.unacknowledged.length > 0 && (
              <AckForm
                fingerprints={incident.unacknowledged}
                total={unacknowledgedCount(incident)}
                pages={incident.pages}
                isUrgent={counts.active > 0}
                session={session}
                done={live.reload}
              />
            )}
            {counts.silenced < firingCount(incident) && !incident.common.__page__ && (
              <button onClick={() => setForm("silence")}>Silence</button>
            )}
          </IfMaySilence>
          <PageButton
            session={session}
            link={incidentLink(selection)}
            fingerprints={members.filter((m) => !m.resolvedAt).map((m) => m.fingerprint)}
            done={live.reload}
          />
          <Limitation incident={incident} />
        </IncidentCard>
        {firingCount(incident) === 0 && (
          <TimelineCard
            fingerprint={members[0].fingerprint}
            title={members.length > 1 ? `Timeline of ${alertText(members[0].labels)}` : "Timeline"}
          />
        )}
        <h2>{notified ? "Alerts" : "Current and past alerts"}</h2>
        {members.map((member) => (
          <MemberCard
            key={member.fingerprint}
            member={member}
            acks={incident.acks}
            isLocal={isLocal}
            isNew={notified?.includes(member.fingerprint) === false}
          />
        ))}
        <p class="dim">
          {knownCount(incident) > members.length &&
            `Showing ${members.length} of ${knownCount(incident)} alerts. `}
          {counts.unknown > 0 && `This replica has no record of ${alertsCount(counts.unknown)}. `}
        </p>
        <RelatedLinks alerts={members.map((member) => member.labels)} />
        {place.params.get("form") === "silence" && firingCount(incident) > 0 && (
          <IfMaySilence common={incident.common}>
            <SilenceDialog
              target={{ path: "incident?" + selection }}
              session={session}
              close={() => setForm(null)}
              done={live.reload}
            />
          </IfMaySilence>
        )}
      </div>
    );
  };
  return <Loaded live={live}>{content}</Loaded>;
}

/* Acknowledges with one tap, unless the user chooses another duration. It asks for a name only if
 * neither the login nor the browser has one. It also answers the open pages, except those of the
 * user, who still needs the help. */
function AckForm({
  fingerprints,
  total,
  pages,
  isUrgent,
  session,
  done,
}: {
  fingerprints: string[];
  total: number; // includes the alerts that this acknowledgement cannot cover
  pages: Page[];
  isUrgent: boolean; // an alert is neither muted nor acknowledged
  session: Session;
  done: () => void;
}) {
  const [knownAuthor] = useState(session.user ?? loadAuthor());
  const [author, setAuthor] = useState(knownAuthor);
  const [preset, setPreset] = useState(formatExactDuration(defaultAckDuration(session)));
  const [typed, setTyped] = useState(""); // applies if the preset is empty
  const action = useAction(done);
  const scopes = useScopes();
  const answerable = pages.filter(
    (page) => page.open && page.createdBy !== author.trim() && isInScope(scopes, page.labels),
  );
  const submit = async (requestId: string) => {
    const problem = ackDurationProblem(preset || typed, session);
    if (problem) throw new Error(`Duration: ${problem}`);
    const duration = formatExactDuration(parseAckDuration(preset || typed));
    const result = await createAck(fingerprints, { createdBy: author.trim(), duration }, requestId);
    if (!session.user) saveAuthor(author.trim());
    for (const page of answerable)
      await answerPage(page, author.trim(), requestId).catch((error: Error) => {
        if (!hasStatus(error, 409)) throw error; // 409 means that the page has just ended.
      });
    return result;
  };
  return (
    <form
      onSubmit={(e) => {
        e.preventDefault();
        action.run(submit);
      }}
    >
      {!preset && (
        <input
          aria-label="Duration"
          placeholder="Duration, such as 45m or 2h30m"
          value={typed}
          onInput={(e) => setTyped(e.currentTarget.value)}
        />
      )}
      {!knownAuthor && (
        <input
          name="author"
          aria-label="Your name"
          placeholder="Your name"
          required
          pattern=".*\S.*"
          autocomplete="username"
          value={author}
          onInput={(e) => setAuthor(e.currentTarget.value)}
        />
      )}
      <button
        class={isUrgent ? "primary" : undefined}
        title="Stop the escalation and the repeats for a time"
      >
        Ack{total > fingerprints.length && ` ${fingerprints.length} of`}
        {total > 1 && ` ${alertsCount(total)}`}
        {answerable.length > 0 && " and answer"}
      </button>
      <select
        aria-label="Duration of the acknowledgement"
        value={preset}
        onChange={(e) => setPreset(e.currentTarget.value)}
      >
        {ackDurations(session)
          .map(formatExactDuration)
          .map((choice) => (
            <option value={choice}>for {choice}</option>
          ))}
        <option value="">other…</option>
      </select>
    </form>
  );
}

function MemberCard({
  member,
  acks,
  isLocal,
  isNew,
}: {
  member: Member;
  acks: Acks;
  isLocal: IsLocal;
  isNew: boolean;
}) {
  const annotations = annotationsOf(member);
  return (
    <article class={member.state === "active" ? "card member" : "card member handled"}>
      <h3>
        <a href={"#/alert/" + member.fingerprint}>{alertText(member.labels)}</a>
      </h3>
      <p class="head">
        {member.labels.severity && <Severity labels={member.labels} />}
        <span>
          <MemberState member={member} acks={acks} />
        </span>
        {isNew && <span class="count">not in the message</span>}
        <AnnotationLinks annotations={annotations} />
        <SourceLink alert={sourceOf(member)} isLocal={isLocal} />
      </p>
      {textsOf(annotations).map((text) => (
        <div class="description">
          <LinkedText text={text} />
        </div>
      ))}
      <LabelList
        labels={inRankOrder(member.labels)}
        skip={["alertname", "severity", ...rankLabels(member.labels).scrape]}
      />
    </article>
  );
}
