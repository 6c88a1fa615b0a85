/* The silence form, dialog, detail page and list. The form previews the alerts that the silence
 * would mute. */
import { useEffect, useRef, useState } from "preact/hooks";
import { get, send, useChange, useLive, useOwn } from "../api";
import { remember, remembered } from "../author";
import {
  eitherValue,
  filterOf,
  filterParams,
  operator,
  parseFilter,
  showFilter,
  showMatcher,
} from "../matchers";
import {
  Copy,
  Empty,
  Loaded,
  Paged,
  Search,
  Text,
  Time,
  ErrorMessage,
  alertsCount,
} from "../parts";
import { useMaySilence } from "../roles";
import { ALL_STATES, type Place, alertsLink, go, withParams } from "../router";
import { clock, fromField, full, now, parseSpan, relative, span, toField } from "../time";
import type { Match, Matcher, Mutes, Session, Silence } from "../types";
import { AckDetails, isAck } from "./ack";

const DURATIONS = ["30m", "1h", "2h", "8h", "1d", "3d", "1w"];
const PREVIEW_NAMES = 5;
const NO_COMMENT = "silenced from the web UI";

const inShell = (text: string) => `'${text.replace(/'/g, "'\\''")}'`;
const commandOf = (ms: Matcher[], duration: string, comment: string, later: number) =>
  `tocsinctl silence add -d ${inShell(duration)} -c ${inShell(comment || NO_COMMENT)}${later > now() ? ` --start=${full(later)}` : ""} ${ms.map((m) => inShell(showMatcher(m))).join(" ")}`;

/* Counts the alerts that the matchers would mute, by name. The alerts of the silence that is being
 * edited do not count as already silenced. */
function Preview({ matchers, replaces }: { matchers: Matcher[]; replaces: string | undefined }) {
  const params = filterParams(matchers);
  params.set("silenced", "false");
  if (replaces) params.set("replaces", replaces);
  const { data, error } = useOwn<Match>(matchers.length ? "match?" + params : null, 0);
  const total =
    useOwn<{ routes: { subtreeAlerts: number }[] }>("routes", 0).data?.routes[0].subtreeAlerts ??
    Infinity;
  const [showAll, setShowAll] = useState(false);

  const names = [...(data?.groups ?? [])].sort(
    (a, b) => b.count - a.count || a.name.localeCompare(b.name),
  );
  const shown = showAll ? names : names.slice(0, PREVIEW_NAMES);
  return (
    <div aria-live="polite" class="preview">
      {data ? (
        <>
          <b class={data.count || data.alreadySilenced ? "" : "trouble"}>
            {data.count ? `Mutes now: ${alertsCount(data.count)}` : "Mutes nothing now"}
          </b>
          {data.alreadySilenced > 0 && (
            <span class="dim"> + {data.alreadySilenced} already silenced</span>
          )}
          {!matchers.some((m) => m.isEqual && !m.isRegex) && (
            <b class="trouble"> · Broad: no label is matched exactly</b>
          )}
          {names.length > 1 && data.count > total / 2 && (
            <b class="trouble"> · Broad: more than half of all alerts</b>
          )}
          <div class="labels">
            {shown.map((n) => (
              <span class="label">
                {n.name || "(no name)"} × {n.count}
              </span>
            ))}
            {names.length > shown.length && (
              <button type="button" onClick={() => setShowAll(true)}>
                and {names.length - shown.length} more
              </button>
            )}
          </div>
        </>
      ) : (
        <span class="dim" aria-busy={!error && matchers.length > 0}>
          {error
            ? `The preview failed: ${error.message}`
            : matchers.length
              ? "Counting the matching alerts…"
              : "Add a matcher to see which alerts it mutes."}
        </span>
      )}
    </div>
  );
}

export function SilenceForm({
  start,
  rest = "",
  session,
  old,
  done,
}: {
  start: { matchers: Matcher[]; comment?: string; duration?: string; author?: string };
  rest?: string;
  session: Session;
  old?: Silence;
  done: (id: string) => void;
}) {
  const [matchers, setMatchers] = useState(start.matchers.map((m) => ({ ...m, used: true })));
  const [text, type] = useState(rest);
  const [firstDuration] = useState(start.duration ?? "2h");
  const [duration, last] = useState(firstDuration);
  const [author, by] = useState(session.user ?? start.author ?? old?.createdBy ?? remembered());
  const [comment, setComment] = useState(start.comment ?? old?.comment ?? "");
  const [error, fail] = useState("");
  const ticked = matchers.filter((m) => m.used).map(({ used: _, ...m }) => m);
  const used = matchers.length > start.matchers.length ? eitherValue(ticked) : ticked; // matchers from a link are not merged
  const ms = parseSpan(duration);
  const [later, postpone] = useState(
    old?.status.state === "pending" ? Date.parse(old.startsAt) : 0,
  );
  const [act, changeError] = useChange();
  /* An edit preserves the end time unless the user changes the duration or start. */
  const sameEnd =
    old &&
    old.status.state !== "expired" &&
    duration === firstDuration &&
    (old.status.state === "active" || later === Date.parse(old.startsAt));
  const end = () => (sameEnd ? Date.parse(old.endsAt) : Math.max(later, now()) + (ms ?? 0));

  const addTyped = () => {
    const f = parseFilter(text);
    if (f.rest) return fail(`“${f.rest}” is not a matcher: write name="value"`);
    setMatchers([...matchers, ...f.matchers.map((m) => ({ ...m, used: true }))]);
    type("");
    fail("");
  };
  const save = async () => {
    if (text.trim()) return fail(`“${text.trim()}” was not added yet: add or clear it`);
    if (ms === null || ms <= 0) return fail("enter a duration such as 30m, 2h or 1d");
    fail("");
    const { silenceID } = await send<{ silenceID: string }>("POST", "api/v2/silences", {
      id: old?.id,
      matchers: used,
      createdBy: author,
      comment: comment || NO_COMMENT,
      annotations: old?.annotations,
      startsAt: old?.status.state === "active" ? old.startsAt : full(later || now() - 60_000),
      endsAt: full(end()),
    });
    if (!session.user && author !== old?.createdBy) remember(author);
    done(silenceID);
  };
  return (
    <form
      class="silence"
      onSubmit={(e) => {
        e.preventDefault();
        act(save);
      }}
    >
      <Preview matchers={used} replaces={old?.id} />
      <fieldset>
        <legend>Matchers</legend>
        {matchers.map((m, i) => (
          <label class="matcher">
            <input
              type="checkbox"
              checked={m.used}
              onChange={() =>
                setMatchers(matchers.map((x, k) => (k === i ? { ...x, used: !x.used } : x)))
              }
            />
            {m.name} <span class="op">{operator(m)}</span> <b>{m.value}</b>
            {m.isRegex && <span class="dim"> matches the whole value</span>}
          </label>
        ))}
        {used
          .filter((m) => !ticked.includes(m))
          .map((m) => (
            <span class="dim">
              combined: <code>{showMatcher(m)}</code>
            </span>
          ))}
        <span class="add">
          <input
            aria-label="Another matcher"
            placeholder={'name="value", name=~"regex"'}
            value={text}
            onInput={(e) => type(e.currentTarget.value)}
            onKeyDown={(e) => {
              if (e.key === "Enter") {
                e.preventDefault();
                addTyped();
              }
            }}
          />
          <button type="button" onClick={addTyped}>
            Add
          </button>
        </span>
      </fieldset>
      <fieldset>
        <legend>Duration</legend>
        {DURATIONS.map((d) => (
          <button type="button" aria-pressed={d === duration} onClick={() => last(d)}>
            {d}
          </button>
        ))}
        <input
          aria-label="Duration"
          size={6}
          value={duration}
          aria-invalid={ms === null}
          onInput={(e) => last(e.currentTarget.value)}
        />
        {ms !== null && <span class="dim">until {clock(end())}</span>}
        {old?.status.state !== "active" &&
          (later ? (
            <label>
              from{" "}
              <input
                type="datetime-local"
                required
                defaultValue={toField(later)}
                onInput={(e) => postpone(fromField(e.currentTarget.value) || later)}
              />
            </label>
          ) : (
            <button type="button" onClick={() => postpone(now() + 3600e3)}>
              Start later
            </button>
          ))}
      </fieldset>
      <label class="field">
        Creator{" "}
        <input
          required
          value={author}
          readOnly={!!session.user}
          onInput={(e) => by(e.currentTarget.value)}
          autocomplete="username"
        />
      </label>
      <label class="field wide">
        Comment{" "}
        <input
          value={comment}
          onInput={(e) => setComment(e.currentTarget.value)}
          placeholder="reason or ticket"
        />
      </label>
      <ErrorMessage text={error || changeError} />
      <div class="actions">
        <button class="primary" disabled={!used.length}>
          {old && old.status.state !== "expired" ? "Save" : "Silence"}
        </button>
        <Copy text={commandOf(used, duration, comment, later)}>Copy as a command</Copy>
      </div>
    </form>
  );
}

export function SilenceSheet({
  matchers,
  session,
  close,
  done,
}: {
  matchers: Matcher[];
  session: Session;
  close: () => void;
  done: () => void;
}) {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => {
    dialog.current?.showModal();
    addEventListener("hashchange", close);
    return () => removeEventListener("hashchange", close);
  }, []);
  return (
    <dialog ref={dialog} onClose={close} aria-label="Silence">
      <h2>
        Silence{" "}
        <button class="close" aria-label="Close" onClick={close}>
          ✕
        </button>
      </h2>
      <SilenceForm
        start={{ matchers }}
        session={session}
        done={() => {
          done();
          close();
        }}
      />
    </dialog>
  );
}

export function NewSilencePage({ place, session }: { place: Place; session: Session }) {
  const f = filterOf(place.query);
  const p = place.params;
  return (
    <section class="card">
      <h1>New silence</h1>
      <SilenceForm
        key={place.query}
        session={session}
        rest={f.rest}
        done={(id) => go(`#/silences/${id}`)}
        start={{
          matchers: f.matchers,
          comment: p.get("comment") ?? undefined,
          duration: p.get("duration") ?? undefined,
          author: p.get("author") ?? undefined,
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
  const id = place.arg;
  const live = useLive(
    (signal) => get<Silence>(`api/v2/silence/${encodeURIComponent(id)}`, signal),
    "silence " + id,
    edit ? 0 : undefined,
  );
  return (
    <Loaded live={live}>
      {(s) =>
        isAck(s) ? (
          <AckDetails silence={s} again={live.again} />
        ) : edit ? (
          <section class="card">
            <h1>Edit silence</h1>
            <SilenceForm
              start={{ matchers: s.matchers, duration: leftOf(s) }}
              old={s}
              session={session}
              done={(saved) => go(`#/silences/${saved}`)}
            />
          </section>
        ) : (
          <article class="card">
            <h1>
              Silence <span class="dim">{s.status.state}</span>
            </h1>
            <p class="labels">
              {s.matchers.map((m) => (
                <span class="label">{showMatcher(m)}</span>
              ))}
            </p>
            <p>
              <Text text={s.comment} />
              {s.status.error && <span class="warn"> ({s.status.error})</span>}
            </p>
            <p>
              by {s.createdBy}, from <Time at={s.startsAt} /> until <Time at={s.endsAt} /> (
              {relative(s.endsAt)})
            </p>
            <Actions s={s} again={live.again} />
            <p>
              <a href={alertsLink(showFilter(s.matchers), ALL_STATES)}>Affected alerts</a>
            </p>
          </article>
        )
      }
    </Loaded>
  );
}

const leftOf = (s: Silence) => {
  const left = Date.parse(s.endsAt) - Math.max(now(), Date.parse(s.startsAt));
  return left > 0 ? span(left) : "2h";
};

async function expire(silences: Silence[]): Promise<void> {
  const mutes = await get<Mutes>("api/v2/tocsin/mutes");
  const muted = silences.reduce((n, s) => n + (mutes[s.id] ?? 0), 0);
  if (muted && !confirm(`${alertsCount(muted)} may notify again.`)) return;
  for (const s of silences) await send("DELETE", `api/v2/silence/${s.id}`);
}
/* Extends a silence by `ms`. The silence is fetched again first, because the displayed state may
 * be stale and posting an expired silence would create a new one. */
async function extend({ id }: Silence, ms: number): Promise<void> {
  const s = await get<Silence>(`api/v2/silence/${id}`);
  if (s.status.state === "expired")
    throw new Error("not extended: the silence has already expired");
  const { silenceID } = await send<{ silenceID: string }>("POST", "api/v2/silences", {
    ...s,
    status: undefined,
    updatedAt: undefined,
    endsAt: full(Date.parse(s.endsAt) + ms),
  });
  if (silenceID !== id) go(`#/silences/${silenceID}`);
}

function Actions({ s, again }: { s: Silence; again: () => void }) {
  const [act, error] = useChange(again);
  const over = s.status.state === "expired";
  if (!useMaySilence()) return null;
  return (
    <span class="actions">
      {!over && <button onClick={() => act(() => extend(s, 3600e3))}>+1h</button>}
      {!over && <button onClick={() => act(() => extend(s, 86400e3))}>+1d</button>}
      <a
        class="button"
        href={
          over
            ? `#/silences/new?filter=${encodeURIComponent(showFilter(s.matchers))}&comment=${encodeURIComponent(s.comment)}`
            : `#/silences/${s.id}/edit`
        }
      >
        {over ? "Recreate" : "Edit"}
      </a>
      {!over && <button onClick={() => act(() => expire([s]))}>Expire</button>}
      <ErrorMessage text={error} />
    </span>
  );
}

export function SilencesPage({ place, session }: { place: Place; session: Session }) {
  const me = session.user ?? remembered(),
    author = place.params.get("author");
  const filter = filterOf(place.query);
  const words = (place.params.get("search") ?? "").toLowerCase();
  const state = place.params.get("state") ?? "active";
  const params = filterParams(filter.matchers);
  const live = useLive(
    async (signal) =>
      (await get<Silence[]>("api/v2/silences?" + params, signal)).filter((s) => !isAck(s)),
    "silences?" + params,
  );
  const has = (s: Silence) =>
    !words || `${s.createdBy} ${s.comment} ${showFilter(s.matchers)}`.toLowerCase().includes(words);
  const some = (live.data ?? [])
    .filter((s) => s.status.state === state && has(s) && (!author || s.createdBy === author))
    .sort((a, b) => a.endsAt.localeCompare(b.endsAt) * (state === "expired" ? -1 : 1));
  const mutes = useOwn<Mutes>("mutes", undefined, String(some.length)).data;
  const maySilence = useMaySilence();
  const selectable = maySilence && state !== "expired";
  const [marks, mark] = useState<string[]>([]);
  const marked = some.filter((s) => marks.includes(s.id));
  const [act, error] = useChange(live.again);
  const extendMarked = () =>
    act(async () => {
      for (const s of marked) await extend(s, 3600e3);
    });
  return (
    <>
      <div class="tools">
        {["active", "pending", "expired"].map((st) => (
          <button aria-pressed={st === state} onClick={() => go(withParams(place, { state: st }))}>
            {st} {live.data?.filter((s) => s.status.state === st).length ?? "–"}
          </button>
        ))}
        <Search place={place} hint="creator, comment, label" name="search" />
        {(author || me) && (
          <button
            aria-pressed={!!author}
            onClick={() => go(withParams(place, { author: author ? null : me }))}
          >
            by {author || me}
          </button>
        )}
        {selectable && some.length > 0 && (
          <button onClick={() => mark(marked.length ? [] : some.map((s) => s.id))}>
            {marked.length ? `Deselect ${marked.length}` : `Select all ${some.length}`}
          </button>
        )}
        {maySilence && (
          <a class="button primary" href="#/silences/new">
            New silence
          </a>
        )}
      </div>
      {selectable && marked.length > 0 && (
        <div class="tools">
          <button onClick={extendMarked}>Extend by 1h</button>
          <button onClick={() => act(() => expire(marked))}>Expire {marked.length}</button>
          <Copy
            text={marked
              .map((s) => commandOf(s.matchers, leftOf(s), s.comment, Date.parse(s.startsAt)))
              .join("\n")}
          >
            Copy as commands
          </Copy>
        </div>
      )}
      <ErrorMessage text={error} />
      <Loaded live={live}>
        {() => {
          return some.length ? (
            <ul class="rows">
              <Paged items={some}>
                {(s) => (
                  <li class="row" key={s.id}>
                    <div class="head">
                      {selectable && (
                        <input
                          type="checkbox"
                          class="name"
                          data-key="x"
                          aria-label={`Select ${showFilter(s.matchers)}`}
                          checked={marks.includes(s.id)}
                          onChange={() =>
                            mark(
                              marks.includes(s.id)
                                ? marks.filter((id) => id !== s.id)
                                : [...marks, s.id],
                            )
                          }
                        />
                      )}
                      <span class="when">
                        {state === "pending" ? (
                          <>
                            starts <Time at={s.startsAt} ago />
                          </>
                        ) : (
                          <>
                            {state === "expired" ? "expired" : "expires"} <Time at={s.endsAt} ago />
                          </>
                        )}
                      </span>
                      <a class="labels" href={`#/silences/${s.id}`}>
                        {[...s.matchers]
                          .sort((a, b) => a.name.localeCompare(b.name))
                          .map((m) => (
                            <span class="label">{showMatcher(m)}</span>
                          ))}
                      </a>
                      <span class="dim">{s.createdBy}</span>
                      {state === "active" &&
                        mutes &&
                        (mutes[s.id] ? (
                          <a href={alertsLink(showFilter(s.matchers), ALL_STATES)}>
                            mutes {alertsCount(mutes[s.id]!)}
                          </a>
                        ) : (
                          <span class="warn">mutes nothing now</span>
                        ))}
                    </div>
                    <Actions s={s} again={live.again} />
                    <div class="summary">
                      <Text text={s.comment} />
                      {s.status.error && <span class="warn"> ({s.status.error})</span>}
                    </div>
                  </li>
                )}
              </Paged>
            </ul>
          ) : (
            <Empty>
              No {state} silences{words || author || filter.matchers.length ? " that match" : ""}.
            </Empty>
          );
        }}
      </Loaded>
    </>
  );
}
