/* The list of silences, with the actions for several at once. */
import { useState } from "preact/hooks";
import { useAction } from "../action";
import { get, useLive, useTocsinApi } from "../api";
import { loadAuthor } from "../author";
import { exactLabels, filterOf, filterParams, formatFilter } from "../matchers";
import { Copy, Empty, LinkedText, Loaded, Search, Time, alertsCount, useMutes } from "../parts";
import { isInScope, useScopes } from "../roles";
import { type Place, navigate, withParams } from "../router";
import { useSteadyRows } from "../steady_rows";
import { HOUR_MS } from "../time";
import type { Session, Silence } from "../types";
import { Actions, expire, extend } from "./silence_actions";
import {
  type Interval,
  MatcherLabels,
  Recurrence,
  affectedAlertsLink,
  commandOf,
  formatRemaining,
} from "./silence_parts";

interface SilenceList {
  silences: Silence[]; // the first ones
  total: number;
  totals: Record<string, number>; // by state
}
const SILENCES_FIRST = 100,
  SILENCES_MAX = 5000;

const endVerb = (silence: Silence) => (silence.replacedBy ? "replaced" : "expired");

export function SilencesPage({ place, session }: { place: Place; session: Session }) {
  const currentUser = session.user ?? loadAuthor(),
    author = place.params.get("author");
  const filter = filterOf(place.query);
  const search = place.params.get("search") ?? "";
  const state = place.params.get("state") ?? "active";
  const params = filterParams(filter.matchers);
  params.set("state", state);
  params.set("search", search);
  params.set("author", author ?? "");
  const [limit, setLimit] = useState(SILENCES_FIRST);
  const live = useLive(
    (signal) => get<SilenceList>(`api/v2/tocsin/silences?${params}&limit=${limit}`, signal),
    String(params),
    undefined,
    String(limit),
  );
  const listed = live.data?.silences ?? [],
    total = live.data?.total ?? 0;
  const mutes = useMutes(listed.map((silence) => silence.id));
  const intervals = useTocsinApi<Interval[]>("intervals").data;
  const scopes = useScopes();
  const maySilence = scopes.length > 0;
  const mayChange = (silence: Silence) => isInScope(scopes, exactLabels(silence.matchers));
  const changeable = listed.filter(mayChange);
  const selectable = maySilence && state !== "expired";
  const [selectedIds, setSelectedIds] = useState<string[]>([]);
  const selected = listed.filter((silence) => selectedIds.includes(silence.id));
  const [rows, updateButton] = useSteadyRows(listed, String(params));
  const action = useAction(live.reload);
  const extendSelected = () =>
    action.run(async (requestId) => {
      for (const silence of selected) await extend(silence, HOUR_MS, requestId);
      return "The selected silences end one hour later.";
    });
  return (
    <>
      <div class="tools">
        {["active", "pending", "expired"].map((option) => (
          <button
            aria-pressed={option === state}
            onClick={() => navigate(withParams(place, { state: option }))}
          >
            {option} {live.data?.totals[option] ?? "–"}
          </button>
        ))}
        <Search place={place} hint="creator, comment, label" name="search" />
        {(author || currentUser) && (
          <button
            aria-pressed={!!author}
            onClick={() => navigate(withParams(place, { author: author ? null : currentUser }))}
          >
            by {author || currentUser}
          </button>
        )}
        {selectable && changeable.length > 0 && (
          <button
            onClick={() =>
              setSelectedIds(selected.length ? [] : changeable.map((silence) => silence.id))
            }
          >
            {selected.length ? `Deselect ${selected.length}` : `Select all ${changeable.length}`}
            {total > listed.length && " shown"}
          </button>
        )}
        {maySilence && (
          <a class="button primary" href="#/silences/new">
            New silence
          </a>
        )}
      </div>
      {selectable && selected.length > 0 && (
        <div class="tools">
          <button onClick={extendSelected}>Extend by 1h</button>
          <button onClick={() => action.run(() => expire(selected))}>
            Expire {selected.length}
          </button>
          <Copy
            text={() =>
              selected
                .map((silence) =>
                  commandOf(
                    silence.matchers,
                    formatRemaining(Date.parse(silence.startsAt), Date.parse(silence.endsAt)),
                    silence.comment,
                    Date.parse(silence.startsAt),
                  ),
                )
                .join("\n")
            }
          >
            Copy as commands
          </Copy>
        </div>
      )}
      {updateButton}
      {total > listed.length && (
        <p class="pager">
          Showing {listed.length} of {total} silences.
          {limit < SILENCES_MAX && (
            <button onClick={() => setLimit(Math.min(limit * 5, SILENCES_MAX))}>Show more</button>
          )}
        </p>
      )}
      <Loaded live={live}>
        {() => {
          return rows.length ? (
            <ul class="rows">
              {rows.map((silence) => (
                <li class={silence.isGone ? "row gone" : "row"} key={silence.id}>
                  <div class="head">
                    {selectable && (
                      <input
                        type="checkbox"
                        class="name"
                        data-key="x"
                        disabled={!mayChange(silence)}
                        aria-label={`Select ${formatFilter(silence.matchers)}`}
                        checked={selectedIds.includes(silence.id)}
                        onChange={() =>
                          setSelectedIds(
                            selectedIds.includes(silence.id)
                              ? selectedIds.filter((id) => id !== silence.id)
                              : [...selectedIds, silence.id],
                          )
                        }
                      />
                    )}
                    <span class="when">
                      {state === "pending" ? (
                        <>
                          starts <Time at={silence.startsAt} ago />, at{" "}
                          <Time at={silence.startsAt} />
                        </>
                      ) : (
                        <>
                          {state === "expired" ? endVerb(silence) : "expires"}{" "}
                          <Time at={silence.endsAt} ago />
                        </>
                      )}
                    </span>
                    <a class="labels" href={`#/silences/${silence.id}`}>
                      <MatcherLabels silence={silence} />
                    </a>
                    <span class="dim">{silence.createdBy}</span>
                    {state === "active" &&
                      mutes &&
                      (mutes[silence.id] ? (
                        <a href={affectedAlertsLink(silence)}>
                          mutes {alertsCount(mutes[silence.id]!)}
                        </a>
                      ) : (
                        <span class="warn">mutes nothing now</span>
                      ))}
                  </div>
                  <Actions silence={silence} session={session} reload={live.reload} />
                  <div class="summary">
                    <LinkedText text={silence.comment} />
                    {silence.status.error && <span class="warn"> ({silence.status.error})</span>}
                    <Recurrence silence={silence} intervals={intervals} />
                  </div>
                </li>
              ))}
            </ul>
          ) : (
            <Empty
              title={`No ${state} silences${search || author || filter.matchers.length ? " that match" : ""}`}
            >
              A silence stops the notifications of matching alerts for a time, such as during
              maintenance. {maySilence && <a href="#/silences/new">Create a silence</a>}
            </Empty>
          );
        }}
      </Loaded>
    </>
  );
}
