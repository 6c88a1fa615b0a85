/* The Why page. It shows the server's step-by-step explanation of why an alert did or did not
 * cause a notification. */
import "../preloaded";
import { useTocsinApi } from "../api";
import { filterOf, filterParams, formatFilter, formatMatcher, operator } from "../matchers";
import { alertText } from "../naming";
import {
  AnnotationLinks,
  Empty,
  ErrorMessage,
  LabelList,
  LinkedText,
  Loaded,
  ServerText,
  Time,
  isLink,
  textsOf,
} from "../parts";
import { type Place, navigate, labelsLink, withParams } from "../router";
import type { Labels, Matcher, Session } from "../types";
import { FilterBox } from "./filter_box";
import { PastSourceLink } from "./source";

interface Step {
  step: string;
  ok: boolean | null;
  text: string;
  route?: number;
  beganAt?: string;
}
export interface Why {
  summary: string;
  labels: Labels;
  annotations?: Labels;
  annotationsOmitted?: number;
  generatorURL?: string;
  matchesTotal?: number; // absent if all matching alerts are explained
  incident?: { beganAt: string };
  steps: Step[];
  timeline: { at: string; event: string; text: string }[];
  warnings?: string[];
  notFound?: true; // the alert is made up from the filter
  similarName?: string;
}

/* Returns the link that explains the incident of an alert with this start. */
export const incidentWhyLink = (labels: Labels, beganAt: string) =>
  `${labelsLink("why", labels)}&time=${encodeURIComponent(beganAt)}`;

/* States what the history lacks. */
export const Warnings = ({ warnings = [] }: { warnings?: string[] }) =>
  warnings.length ? (
    <p class="warn">
      <ServerText text={warnings.join(" ")} />
    </p>
  ) : null;

const NoText = ({ why }: { why: Why }) =>
  why.incident ? <p class="dim">No text of this incident is on record.</p> : null;

/* Shows the text of an incident with its links, or says that it is no longer known. */
function IncidentText({ why, session }: { why: Why; session: Session }) {
  const { annotations, generatorURL, labels, timeline } = why;
  if (!annotations) return <NoText why={why} />;
  const texts = textsOf(annotations);
  const others = Object.entries(annotations).filter(
    (pair) => !texts.includes(pair[1]) && !isLink(pair),
  );
  return (
    <>
      {[...texts, ...others.map((pair) => pair.join(": "))].map((text) => (
        <div class="description">
          <LinkedText text={text} />
        </div>
      ))}
      {why.annotationsOmitted && (
        <p class="dim">Annotations that were too large for the history: {why.annotationsOmitted}</p>
      )}
      <p class="incident-links">
        <AnnotationLinks annotations={annotations} />
        {timeline.length > 0 && (
          <PastSourceLink
            alert={{ labels, generatorURL, startsAt: timeline[0].at }}
            session={session}
          />
        )}
      </p>
    </>
  );
}

function Entries({ why }: { why: Why }) {
  return (
    <ol class="incident-timeline" aria-label="Timeline">
      {why.timeline.map(({ at, event, text }) => (
        <li data-event={event}>
          <Time at={at} seconds /> <b>{event}</b>{" "}
          <span>
            <ServerText text={text} />
          </span>
        </li>
      ))}
    </ol>
  );
}

/* Lists what happened to an incident, below its text. */
export const IncidentTimeline = ({ why, session }: { why: Why; session: Session }) => (
  <>
    <IncidentText why={why} session={session} />
    <Entries why={why} />
  </>
);

/* Shows the timeline of an alert's last incident, on a page that already has its text. */
export function TimelineCard({ fingerprint, title }: { fingerprint: string; title: string }) {
  const live = useTocsinApi<Why[]>("why?fingerprint=" + fingerprint);
  return (
    <article class="card">
      <h2>{title}</h2>
      <Loaded live={live}>
        {([why]) => (
          <>
            {!why.annotations && <NoText why={why} />}
            <Entries why={why} />
            <Warnings warnings={why.warnings} />
            <p class="dim">
              This is the alert's last incident.{" "}
              <a href={labelsLink("history", why.labels) + "&span=1w"}>Show earlier ones</a>
            </p>
          </>
        )}
      </Loaded>
    </article>
  );
}

/* Makes a route key readable by removing the root route's empty matcher list, with which every
 * key begins. */
const plainRoute = (text: string) =>
  text.replace(/^{}\//, "").replace(/^{} /, "the default ").replace(" -> ", " → ");

function shapeOf({ ok }: Step): string {
  if (ok === null) return "·";
  return ok ? "✓" : "✖";
}

export function WhyPage({ place, session }: { place: Place; session: Session }) {
  const filter = filterOf(place.query);
  return (
    <>
      <h1>Why</h1>
      <FilterBox
        filter={filter}
        setMatchers={(matchers) =>
          navigate(
            withParams(place, {
              filter: formatFilter(matchers),
              fingerprint: null,
              time: null,
              new: null,
            }),
          )
        }
      />
      {filter.matchers.length ? (
        <Explanations
          matchers={filter.matchers}
          session={session}
          fingerprint={place.params.get("fingerprint")}
          time={place.params.get("time")}
          isNew={place.params.has("new")}
        />
      ) : (
        <Empty>Enter an alert's labels. The alert does not have to exist.</Empty>
      )}
    </>
  );
}

export function Explanations({
  matchers,
  session,
  fingerprint,
  time,
  isNew,
}: {
  matchers: Matcher[];
  session: Session;
  fingerprint: string | null;
  time?: string | null;
  isNew?: boolean;
}) {
  const params = filterParams(matchers);
  if (fingerprint) params.set("fingerprint", fingerprint);
  if (time) params.set("time", time);
  if (isNew) params.set("new", "true");

  // A made-up alert has only the labels of the exact matchers.
  const inexact = matchers.find((matcher) => operator(matcher) !== "=");
  const live = useTocsinApi<Why[]>("why?" + params);
  const total = live.data?.[0]?.matchesTotal;
  return (
    <>
      {total && (
        <p class="warn">
          {total} alerts match, and {live.data!.length} are shown, the worst first. Add matchers, or{" "}
          <a href={`#/history?span=30d&filter=${encodeURIComponent(formatFilter(matchers))}`}>
            list all in the history
          </a>
          .
        </p>
      )}
      <Loaded live={live}>
        {(all) =>
          all.map((explanation) =>
            inexact && (explanation.notFound || isNew) ? (
              <p>
                <ErrorMessage
                  text={`No known alert matches. To explain a made-up one, replace ${formatMatcher(inexact)} with a value, as in ${inexact.name}="value".`}
                />
              </p>
            ) : (
              <article class="card">
                <h2>{alertText(explanation.labels)}</h2>
                <p>
                  <ServerText text={explanation.summary} />
                  {explanation.similarName && (
                    <>
                      {" "}
                      <a
                        href={labelsLink("why", {
                          ...explanation.labels,
                          alertname: explanation.similarName,
                        })}
                      >
                        Did you mean {explanation.similarName}?
                      </a>
                    </>
                  )}
                </p>
                <LabelList labels={explanation.labels} />
                <ol class="steps">
                  {explanation.steps.map((step) => (
                    <li class={step.ok === false ? "stop" : ""}>
                      <span aria-hidden="true">{shapeOf(step)}</span> <b>{step.step}</b>{" "}
                      <span>
                        <ServerText
                          text={step.step === "route" ? plainRoute(step.text) : step.text}
                        />
                        {step.route !== undefined && (
                          <>
                            {" "}
                            · <a href={"config?route=" + step.route}>in the configuration</a>
                          </>
                        )}
                        {step.beganAt && (
                          <>
                            {" "}
                            ·{" "}
                            <a href={incidentWhyLink(explanation.labels, step.beganAt)}>explain</a>
                          </>
                        )}
                        {step.step === "rule" && (
                          <>
                            {" "}
                            ·{" "}
                            <a
                              href={
                                "rules?search=" + encodeURIComponent(explanation.labels.alertname)
                              }
                            >
                              show rule
                            </a>
                          </>
                        )}
                      </span>
                    </li>
                  ))}
                </ol>
                {explanation.timeline.length > 0 && (
                  <>
                    <h3>Timeline</h3>
                    <IncidentTimeline why={explanation} session={session} />
                  </>
                )}
                <Warnings warnings={explanation.warnings} />
                <p>
                  <a href={labelsLink("history", explanation.labels) + "&span=30d"}>
                    Alert history
                  </a>{" "}
                  · <a href={labelsLink("routes", explanation.labels)}>Routing tree</a>
                </p>
              </article>
            ),
          )
        }
      </Loaded>
    </>
  );
}
