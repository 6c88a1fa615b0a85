/* The pages that create, show and edit one silence. The list and the dialog share most of their code
 * with these, so they are exported here and loaded as one file. */
import "../preloaded";
import "./alert_views";
import { hasStatus, useLive, useTocsinApi } from "../api";
import { authorOf } from "../author";
import { getLatest, getSilence } from "../conflict";
import { filterOf } from "../matchers";
import { Empty, LinkedText, Loaded, Time } from "../parts";
import { type Place, navigate } from "../router";
import { formatRelative } from "../time";
import type { Session, Silence } from "../types";
import { isAck } from "./ack";
import AckDetails from "./ack_details";
import { Actions } from "./silence_actions";
import { SilenceForm } from "./silence_form";
import {
  type Interval,
  MatcherLabels,
  Recurrence,
  affectedAlertsLink,
  recreatedTimes,
} from "./silence_parts";

export { Handled } from "./handled";
export { SilenceDialog } from "./silence_dialog";
export { SilencesPage } from "./silences";

/* Says who created a silence, and for which period. */
function Period({ silence }: { silence: Silence }) {
  const [start, end] = silence.planned?.split("/").map(Date.parse) ?? [];
  return start && end ? (
    <p>
      by {authorOf(silence)}, planned from <Time at={start} full /> until <Time at={end} full />,
      and expired early, <Time at={silence.endsAt} ago />
    </p>
  ) : (
    <p>
      by {authorOf(silence)}, from <Time at={silence.startsAt} full /> until{" "}
      <Time at={silence.endsAt} full /> ({formatRelative(silence.endsAt)})
    </p>
  );
}

export function NewSilencePage({ place, session }: { place: Place; session: Session }) {
  const filter = filterOf(place.query);
  const params = place.params;
  return (
    <section class="card">
      <h1>New silence</h1>
      <SilenceForm
        key={place.query}
        session={session}
        rest={filter.rest}
        done={({ id }) => navigate(`#/silences/${id}`)}
        initial={{
          matchers: filter.matchers,
          comment: params.get("comment") ?? undefined,
          duration: params.get("duration") ?? undefined,
          start: Date.parse(params.get("start") ?? "") || undefined,
          author: params.get("author") ?? undefined,
        }}
      />
    </section>
  );
}

export function SilencePage({
  place,
  session,
  edit,
}: {
  place: Place;
  session: Session;
  edit?: boolean;
}) {
  const id = place.id;
  const intervals = useTocsinApi<Interval[]>(edit ? null : "intervals").data;

  // An edit of a replaced silence would bring it back beside its successor.
  const load = edit ? getLatest : getSilence;
  const live = useLive((signal) => load(id, signal), "silence " + id, edit ? 0 : undefined);
  // The status is 422 if the ID is malformed.
  if (hasStatus(live.error, 404) || hasStatus(live.error, 422))
    return (
      <Empty title="This silence does not exist">
        An expired silence is deleted after some days.{" "}
        <a href="#/silences">Show the current silences</a>
      </Empty>
    );
  return (
    <Loaded live={live}>
      {(silence) => {
        if (isAck(silence))
          return <AckDetails silence={silence} session={session} reload={live.reload} />;
        if (edit)
          return (
            <section class="card">
              <h1>Edit silence</h1>
              {silence.id !== id && (
                <p class="warn">
                  Replaced: you are now editing{" "}
                  <a href={`#/silences/${silence.id}`}>the new silence</a>.
                </p>
              )}
              <Period silence={silence} />
              <SilenceForm
                initial={{ matchers: silence.matchers, ...recreatedTimes(silence) }}
                existing={silence}
                reload={live.reload}
                session={session}
                done={(saved) => navigate(`#/silences/${saved.id}`)}
              />
            </section>
          );
        return (
          <article class="card">
            <h1>
              Silence <span class="dim">{silence.status.state}</span>
            </h1>
            <p class="labels">
              <MatcherLabels silence={silence} />
            </p>
            <Recurrence silence={silence} intervals={intervals} />
            <p>
              <LinkedText text={silence.comment} />
              {silence.status.error && <span class="warn"> ({silence.status.error})</span>}
            </p>
            <Period silence={silence} />
            {silence.replacedBy && (
              <p class="warn">
                Replaced by <a href={`#/silences/${silence.replacedBy}`}>another silence</a>.
              </p>
            )}
            {silence.annotations?.sync_owner && (
              <p class="dim">
                Declared in the file of {silence.annotations.sync_owner}. The next{" "}
                <code>silence sync</code> reverts changes that are made here.
              </p>
            )}
            <Actions silence={silence} session={session} reload={live.reload} />
            <p>
              <a href={affectedAlertsLink(silence)}>Affected alerts</a>
            </p>
          </article>
        );
      }}
    </Loaded>
  );
}
