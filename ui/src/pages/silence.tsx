/* The silence form, dialog, detail page and list. The form previews the alerts that the silence
 * would mute. */
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { get, send, useMutation, useLive, useTocsinApi } from "../api";
import { authorOf, saveAuthor, loadAuthor } from "../author";
import {
  mergeEqualities,
  filterOf,
  filterParams,
  fromLabels,
  isSameMatcher,
  operator,
  parseFilter,
  formatFilter,
  formatMatcher,
} from "../matchers";
import { rankLabels } from "../naming";
import {
  Copy,
  Empty,
  LazyPage,
  Loaded,
  Search,
  LinkedText,
  Time,
  ErrorMessage,
  alertsCount,
  useMutes,
} from "../parts";
import { splitInterval, withInterval } from "../recurring";
import { isInScope, possibleScope, useScopes } from "../roles";
import { ALL_STATES, type Place, alertsLink, navigate, withParams } from "../router";
import {
  DAY_MS,
  HOUR_MS,
  formatTime,
  fromField,
  formatIso,
  now,
  parseDuration,
  formatRelative,
  formatDuration,
  toField,
} from "../time";
import type {
  Labels,
  Match,
  Matcher,
  Mutes,
  Proposal,
  Session,
  Silence,
  SilenceTarget,
} from "../types";
import { isAck } from "./ack";

const DURATIONS = ["30m", "1h", "2h", "8h", "1d", "3d", "1w"];
const RECURRING_DURATIONS = ["1w", "30d", "90d", "365d"];
const PREVIEW_NAMES = 5;
const NO_COMMENT = "silenced from the web UI";

const defaultDuration = (during: string) => (during ? "30d" : "2h");

const distinct = <T,>(items: T[], keyOf: (item: T) => string) => [
  ...new Map(items.map((item) => [keyOf(item), item])).values(),
];

const shellQuote = (text: string) => `'${text.replace(/'/g, "'\\''")}'`;

interface Interval {
  name: string;
  active: boolean;
  until?: string; // when `active` next changes
}

/* Returns the labels that every alert of the silence has. */
const exactLabels = (matchers: Matcher[]): Labels =>
  Object.fromEntries(
    matchers.filter((matcher) => operator(matcher) === "=").map(({ name, value }) => [name, value]),
  );

/* Adds the matchers that are needed to bring a silence into one of the user's scopes. */
function narrowToScope(matchers: Matcher[], scopes: Labels[]): Matcher[] {
  const labels = exactLabels(matchers);
  if (isInScope(scopes, labels)) return matchers;
  const required = fromLabels(possibleScope(scopes, labels) ?? {});
  return [...matchers, ...required.filter((a) => !matchers.some((b) => isSameMatcher(a, b)))];
}

const affectedAlertsLink = (silence: Silence) =>
  alertsLink(formatFilter(splitInterval(silence.matchers).matchers), ALL_STATES);

/* Says when the current window of a time interval ends, or when the next one begins. `end` is
 * the end of the silence in Unix milliseconds. */
function IntervalState({ interval, end }: { interval: Interval | undefined; end: number }) {
  if (!interval) return null;
  if (!interval.until)
    return <span class="dim">{interval.active ? "in effect now" : "not in effect now"}</span>;
  if (Date.parse(interval.until) >= end)
    return interval.active ? (
      <span class="dim">in effect until the silence expires</span>
    ) : (
      <span class="warn">the silence expires before the next window</span>
    );
  return (
    <span class="dim">
      {interval.active ? "this window ends" : "the next window begins"}{" "}
      <Time at={interval.until} ago />
    </span>
  );
}

/* Shows the time interval of a recurring silence. */
function Recurrence({ silence, intervals }: { silence: Silence; intervals?: Interval[] }) {
  const { during } = splitInterval(silence.matchers);
  if (!during) return null;
  const interval = intervals?.find(({ name }) => name === during);
  return (
    <div>
      Only during <b>{during}</b>
      {interval && silence.status.state === "active" && (
        <>
          {" · "}
          <IntervalState interval={interval} end={Date.parse(silence.endsAt)} />
        </>
      )}
    </div>
  );
}

/* Returns the tocsinctl command that creates the silence. Each value is joined to its flag, because
 * tocsinctl reads an argument that starts with @ as the name of a file. */
function commandOf(
  allMatchers: Matcher[],
  duration: string,
  comment: string,
  startTime: number,
): string {
  const { matchers, during } = splitInterval(allMatchers);
  let flags = `--duration=${shellQuote(duration)} --comment=${shellQuote(comment || NO_COMMENT)}`;
  if (during) flags += ` --during=${shellQuote(during)}`;
  if (startTime > now()) flags += ` --start=${formatIso(startTime)}`;
  return `tocsinctl silence add ${flags} ${matchers.map((matcher) => shellQuote(formatMatcher(matcher))).join(" ")}`;
}

/* Alerts that the user has selected. `path` is the request that returned the proposal. */
interface Selection {
  path: string;
  proposal: Proposal;
}

/* Counts the alerts that the silences would mute. Without a selection there is only one silence. The
 * alerts of the silence that it replaces do not count as already silenced. */
async function countMuted(
  sets: Matcher[][],
  selection: Selection | undefined,
  replaces: string | undefined,
  signal: AbortSignal,
): Promise<Match> {
  if (!selection) {
    const params = filterParams(sets[0]);
    if (replaces) params.set("replaces", replaces);
    return get<Match>("api/v2/tocsin/match?silenced=false&" + params, signal);
  }
  if (textOf(sets) === textOf(selection.proposal.matchers)) return selection.proposal;
  const params = filterParams(sets.flat(), "matcher");
  for (const set of sets) params.append("size", String(set.length));
  return (await get<{ silence: Match }>(`api/v2/tocsin/${selection.path}&${params}`, signal))
    .silence;
}

const textOf = (sets: Matcher[][]) => sets.map(formatFilter).join("\n");

const limitsAlertName = ({ name, value, isEqual, isRegex }: Matcher) =>
  name === "alertname" && isEqual && !(isRegex && /(^|\|)[(^]*\.[*+][)$]*($|\|)/.test(value));

/* Shows what the silences would mute, and warns if that is more than the user may expect. */
function Preview({
  sets,
  selection,
  replaces,
  verb,
}: {
  sets: Matcher[][];
  selection: Selection | undefined;
  replaces: string | undefined;
  verb: string;
}) {
  const isComplete = sets.every((set) => set.length > 0);
  const { data, error } = useLive(
    isComplete ? (signal) => countMuted(sets, selection, replaces, signal) : null,
    textOf(sets),
    0,
  );
  const total =
    useTocsinApi<{ routes: { subtreeAlerts: number }[] }>("routes", 0).data?.routes[0]
      .subtreeAlerts ?? Infinity;
  const [showAll, setShowAll] = useState(false);

  const names = [...(data?.groups ?? [])].sort(
    (a, b) => b.count - a.count || a.name.localeCompare(b.name),
  );
  const shown = showAll ? names : names.slice(0, PREVIEW_NAMES);
  const placeholder = isComplete
    ? "Counting the matching alerts…"
    : "Add a matcher to see which alerts it mutes.";
  return (
    <div aria-live="polite" class="preview">
      {data ? (
        <>
          <b class={data.count || data.alreadySilenced ? "" : "trouble"}>
            {data.count ? `${verb} now: ${alertsCount(data.count)}` : `${verb} nothing now`}
          </b>
          {data.alreadySilenced > 0 && (
            <span class="dim"> + {data.alreadySilenced} already silenced</span>
          )}
          {data.others === 0 && <span> · No other alert matches</span>}
          {!!data.others && (
            <b class="trouble"> · Includes {alertsCount(data.others)} that you did not select</b>
          )}
          {data.others !== 0 && names.length > 1 && data.count > total / 2 && (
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
        <span class="dim" aria-busy={!error && isComplete}>
          {error ? `The preview failed: ${error.message}` : placeholder}
        </span>
      )}
      {isComplete && !sets.every((set) => set.some(limitsAlertName)) && (
        <p class="warn">
          No matcher limits the alert name, so this also mutes any kind of alert that starts later.
        </p>
      )}
      {!!selection?.proposal.unlisted.length && (
        <p class="warn">
          There are too many values of {selection.proposal.unlisted.join(", ")} to list, so new ones
          are muted too.
        </p>
      )}
    </div>
  );
}

/* Orders matchers like the labels of an alert. */
function byRank(matchers: Matcher[]): Matcher[] {
  const labels = Object.fromEntries(matchers.map(({ name, value }) => [name, value || "none"]));
  const names = ["alertname", ...Object.values(rankLabels(labels)).flat()];
  return [...matchers].sort((a, b) => names.indexOf(a.name) - names.indexOf(b.name));
}

/* Spells out an empty value or first alternative, and lets lines break between alternatives. */
function MatcherValue({ value, isRegex }: Matcher) {
  if (!value) return <i>not set</i>;
  const acceptsEmpty = isRegex && value.startsWith("|");
  const parts = value.slice(acceptsEmpty ? 1 : 0).split(/(?<=\|)/);
  return (
    <>
      <b>{parts.flatMap((part) => [part, <wbr />])}</b>
      {acceptsEmpty && <i> or not set</i>}
    </>
  );
}

/* Shows a checkbox for each matcher. Those that all of several silences have appear only once. */
function MatcherChoices({
  sets,
  removed,
  setRemoved,
}: {
  sets: Matcher[][];
  removed: string[];
  setRemoved: (removed: string[]) => void;
}) {
  const isShared = (matcher: Matcher) =>
    sets.every((set) => set.some((other) => isSameMatcher(matcher, other)));
  const choice = (matcher: Matcher) => {
    const text = formatMatcher(matcher);
    const isUsed = !removed.includes(text);
    return (
      <label
        class="matcher"
        key={text}
        title={matcher.isRegex ? "The pattern must match the whole value" : undefined}
      >
        <input
          type="checkbox"
          checked={isUsed}
          onChange={() =>
            setRemoved(isUsed ? [...removed, text] : removed.filter((other) => other !== text))
          }
        />
        {matcher.name} <span class="op">{operator(matcher)}</span> <MatcherValue {...matcher} />
      </label>
    );
  };
  if (sets.length === 1) return <>{byRank(sets[0]).map(choice)}</>;
  return (
    <>
      {sets.map((set, i) => (
        <>
          <span class="caption">
            Silence {i + 1} of {sets.length}
          </span>
          {byRank(set)
            .filter((matcher) => !isShared(matcher))
            .map(choice)}
        </>
      ))}
      <span class="caption">In each silence</span>
      {byRank(sets[0]).filter(isShared).map(choice)}
    </>
  );
}

/* Edits an existing silence, or creates one, or creates those that are proposed for a selection.
 * `rest` is text from a link that is not a valid matcher.
 * The user must correct or clear it before saving. */
export function SilenceForm({
  initial,
  rest = "",
  session,
  existing,
  selection,
  done,
}: {
  initial: { matchers: Matcher[]; comment?: string; duration?: string; author?: string };
  rest?: string;
  session: Session;
  existing?: Silence;
  selection?: Selection;
  done: (id: string) => void;
}) {
  const scopes = useScopes();
  const given = splitInterval(initial.matchers);
  const [firstSets] = useState(
    selection?.proposal.matchers ?? [narrowToScope(given.matchers, scopes)],
  );
  const [during, setDuring] = useState(given.during);
  const intervals = useTocsinApi<Interval[]>("intervals", 0).data ?? [];
  const intervalNames = [...new Set([...intervals.map(({ name }) => name), given.during])].filter(
    Boolean,
  );
  const [added, setAdded] = useState<Matcher[]>([]);
  const [removed, setRemoved] = useState<string[]>([]);
  // If only some silences were stored, another attempt updates those.
  const storedIds = useRef(new Map<string, string>()).current;
  const [text, setText] = useState(rest);
  const [firstDuration] = useState(initial.duration ?? defaultDuration(given.during));
  const [duration, setDuration] = useState(firstDuration);
  const [author, setAuthor] = useState(
    session.user || initial.author || existing?.createdBy || loadAuthor(),
  );
  const [comment, setComment] = useState(initial.comment ?? existing?.comment ?? "");
  const [error, setError] = useState("");

  /* In a dialog, a field takes the focus so that Enter submits. On a touch screen, that would open a
   * keyboard over the preview. */
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => {
    if (!form.current?.closest("dialog") || matchMedia("(pointer: coarse)").matches) return;
    const field = form.current.elements.namedItem(author ? "comment" : "author") as HTMLElement;
    field.focus({ preventScroll: true });
  }, []);

  const offered = firstSets.map((set) => distinct([...set, ...added], formatMatcher));
  const checked = offered.map((set) =>
    set.filter((matcher) => !removed.includes(formatMatcher(matcher))),
  );
  // Matchers from a link are not merged.
  const sets = distinct(added.length ? checked.map(mergeEqualities) : checked, formatFilter);

  const durationMs = parseDuration(duration);
  const [startTime, setStartTime] = useState(
    existing?.status.state === "pending" ? Date.parse(existing.startsAt) : 0,
  );
  const [mutate, changeError] = useMutation();
  /* An edit preserves the end time unless the user changes the duration or start. */
  const keepsEnd =
    existing &&
    existing.status.state !== "expired" &&
    duration === firstDuration &&
    (existing.status.state === "active" || startTime === Date.parse(existing.startsAt));
  const end = () =>
    keepsEnd ? Date.parse(existing.endsAt) : Math.max(startTime, now()) + (durationMs ?? 0);

  const isPermitted = sets.every((set) => isInScope(scopes, exactLabels(set)));
  const chooseInterval = (name: string) => {
    if (!existing && duration === defaultDuration(during)) setDuration(defaultDuration(name));
    setDuring(name);
  };
  const addTyped = () => {
    const filter = parseFilter(text);
    if (filter.rest) return setError(`“${filter.rest}” is not a matcher: write name="value"`);
    setAdded([...added, ...filter.matchers]);
    setRemoved(removed.filter((other) => !filter.matchers.map(formatMatcher).includes(other)));
    setText("");
    setError("");
  };
  const save = async () => {
    if (text.trim()) return setError(`“${text.trim()}” was not added yet: add or clear it`);
    if (durationMs === null || durationMs <= 0)
      return setError("enter a duration such as 30m, 2h or 1d");
    setError("");
    for (const set of sets) {
      const { silenceID } = await send<{ silenceID: string }>("POST", "api/v2/silences", {
        id: storedIds.get(formatFilter(set)) ?? existing?.id,
        matchers: withInterval(set, during),
        createdBy: author.trim(),
        comment: comment || NO_COMMENT,
        annotations: existing?.annotations,
        startsAt:
          existing?.status.state === "active"
            ? existing.startsAt
            : formatIso(startTime || now() - 60_000),
        endsAt: formatIso(end()),
      });
      storedIds.set(formatFilter(set), silenceID);
    }
    if (!session.user && author !== existing?.createdBy) saveAuthor(author.trim());
    done(storedIds.get(formatFilter(sets[0]))!);
  };
  return (
    <form
      ref={form}
      class="silence"
      onSubmit={(e) => {
        e.preventDefault();
        mutate(save);
      }}
    >
      <Preview
        sets={sets}
        selection={selection}
        replaces={existing?.id}
        verb={during ? "Matches" : "Mutes"}
      />
      <fieldset>
        <legend>Duration</legend>
        {(during ? RECURRING_DURATIONS : DURATIONS).map((preset) => (
          <button
            type="button"
            aria-pressed={preset === duration}
            onClick={() => setDuration(preset)}
          >
            {preset}
          </button>
        ))}
        <input
          aria-label="Duration"
          size={6}
          value={duration}
          aria-invalid={durationMs === null}
          onInput={(e) => setDuration(e.currentTarget.value)}
        />
        {durationMs !== null && <span class="dim">until {formatTime(end())}</span>}
        {existing?.status.state !== "active" &&
          (startTime ? (
            <label>
              from{" "}
              <input
                type="datetime-local"
                required
                defaultValue={toField(startTime)}
                onInput={(e) => setStartTime(fromField(e.currentTarget.value) || startTime)}
              />
            </label>
          ) : (
            <button type="button" onClick={() => setStartTime(now() + HOUR_MS)}>
              Start later
            </button>
          ))}
      </fieldset>
      <fieldset>
        <legend>Matchers{selection && <span class="dim"> · clear one to mute more</span>}</legend>
        <MatcherChoices sets={offered} removed={removed} setRemoved={setRemoved} />
        {distinct(sets.flat(), formatMatcher)
          .filter((matcher) => !checked.flat().includes(matcher))
          .map((matcher) => (
            <span class="dim">
              combined: <code>{formatMatcher(matcher)}</code>
            </span>
          ))}
        <span class="add">
          <input
            aria-label="Another matcher"
            placeholder={'name="value", name=~"regex"'}
            value={text}
            onInput={(e) => setText(e.currentTarget.value)}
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
      {session.scopes && (
        <div class={isPermitted ? "dim" : "trouble"} aria-live="polite">
          Your silences must include{" "}
          {session.scopes.map((scope) => formatFilter(fromLabels(scope))).join(" or ")}.
        </div>
      )}
      <fieldset>
        <legend>Schedule</legend>
        <select
          aria-label="Time interval"
          title="The choices are the time_intervals of the configuration"
          disabled={intervalNames.length === 0}
          value={during}
          onChange={(e) => chooseInterval(e.currentTarget.value)}
        >
          <option value="">At all times</option>
          {intervalNames.map((name) => (
            <option value={name}>Only during {name}</option>
          ))}
        </select>
        <IntervalState interval={intervals.find(({ name }) => name === during)} end={end()} />
      </fieldset>
      <label class="field">
        Comment{" "}
        <input
          name="comment"
          value={comment}
          onInput={(e) => setComment(e.currentTarget.value)}
          placeholder="reason or ticket"
        />
      </label>
      <ErrorMessage text={error || changeError} />
      <div class="actions">
        <button class="primary" disabled={sets.some((set) => !set.length) || !isPermitted}>
          {existing && existing.status.state !== "expired" ? "Save" : "Silence"}
        </button>
        {durationMs !== null && <span>for {duration}</span>}
        <label class="author">
          by{" "}
          <input
            name="author"
            aria-label="Your name"
            placeholder="Your name"
            required
            pattern=".*\S.*"
            autocomplete="username"
            readOnly={!!session.user}
            value={author}
            onInput={(e) => setAuthor(e.currentTarget.value)}
          />
        </label>
        <Copy
          text={sets
            .map((set) => commandOf(withInterval(set, during), duration, comment, startTime))
            .join("\n")}
        >
          Copy as a command
        </Copy>
      </div>
    </form>
  );
}

export function SilenceDialog({
  target,
  session,
  close,
  done,
}: {
  target: SilenceTarget;
  session: Session;
  close: () => void;
  done: () => void;
}) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    dialog.current?.showModal();
    addEventListener("hashchange", close);
    return () => removeEventListener("hashchange", close);
  }, []);

  const path = typeof target === "string" ? target + "&limit=1&silence=true" : "";
  const live = useTocsinApi<{ silence?: Proposal }>(path, 0);
  const finish = () => {
    done();
    close();
  };
  const proposedForm = ({ silence: proposal }: { silence?: Proposal }) =>
    proposal?.matchers.length ? (
      <SilenceForm
        initial={{ matchers: [] }}
        selection={{ path, proposal }}
        session={session}
        done={finish}
      />
    ) : (
      <Empty>These alerts have ended, or you may not silence them.</Empty>
    );
  return (
    <dialog ref={dialog} onClose={close} aria-label="Silence">
      {/* The heading has the focus while the form loads, so that Enter does not press Close. */}
      <h2 tabIndex={-1} autofocus>
        Silence{" "}
        <button class="close" aria-label="Close" onClick={close}>
          ✕
        </button>
      </h2>
      {typeof target === "string" ? (
        <Loaded live={live}>{proposedForm}</Loaded>
      ) : (
        <SilenceForm initial={{ matchers: target }} session={session} done={finish} />
      )}
    </dialog>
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
        done={(id) => navigate(`#/silences/${id}`)}
        initial={{
          matchers: filter.matchers,
          comment: params.get("comment") ?? undefined,
          duration: params.get("duration") ?? undefined,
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
  const live = useLive(
    (signal) => get<Silence>(`api/v2/silence/${encodeURIComponent(id)}`, signal),
    "silence " + id,
    edit ? 0 : undefined,
  );
  return (
    <Loaded live={live}>
      {(silence) => {
        if (isAck(silence))
          return (
            <LazyPage
              load={() => import("./ack_details")}
              silence={silence}
              session={session}
              reload={live.reload}
            />
          );
        if (edit)
          return (
            <section class="card">
              <h1>Edit silence</h1>
              <SilenceForm
                initial={{ matchers: silence.matchers, duration: remainingDuration(silence) }}
                existing={silence}
                session={session}
                done={(saved) => navigate(`#/silences/${saved}`)}
              />
            </section>
          );
        return (
          <article class="card">
            <h1>
              Silence <span class="dim">{silence.status.state}</span>
            </h1>
            <p class="labels">
              {byRank(splitInterval(silence.matchers).matchers).map((matcher) => (
                <span class="label">{formatMatcher(matcher)}</span>
              ))}
            </p>
            <Recurrence silence={silence} intervals={intervals} />
            <p>
              <LinkedText text={silence.comment} />
              {silence.status.error && <span class="warn"> ({silence.status.error})</span>}
            </p>
            <p>
              by {authorOf(silence)}, from <Time at={silence.startsAt} /> until{" "}
              <Time at={silence.endsAt} /> ({formatRelative(silence.endsAt)})
            </p>
            {silence.annotations?.sync_owner && (
              <p class="dim">
                Declared in the file of {silence.annotations.sync_owner}. The next{" "}
                <code>silence sync</code> reverts changes that are made here.
              </p>
            )}
            <Actions silence={silence} reload={live.reload} />
            <p>
              <a href={affectedAlertsLink(silence)}>Affected alerts</a>
            </p>
          </article>
        );
      }}
    </Loaded>
  );
}

const remainingDuration = (silence: Silence) => {
  const left = Date.parse(silence.endsAt) - Math.max(now(), Date.parse(silence.startsAt));
  return left > 0 ? formatDuration(left) : "2h";
};

async function expire(silences: Silence[]): Promise<void> {
  const mutes = await get<Mutes>("api/v2/tocsin/mutes");
  const muted = silences.reduce((n, silence) => n + (mutes[silence.id] ?? 0), 0);
  if (muted && !confirm(`${alertsCount(muted)} may notify again.`)) return;
  for (const silence of silences) await send("DELETE", `api/v2/silence/${silence.id}`);
}
/* Extends a silence by a duration. It is fetched again first, because the displayed state may
 * be stale and posting an expired silence would create a new one. */
async function extend({ id }: Silence, durationMs: number): Promise<void> {
  const silence = await get<Silence>(`api/v2/silence/${id}`);
  if (silence.status.state === "expired")
    throw new Error("not extended: the silence has already expired");
  const { silenceID } = await send<{ silenceID: string }>("POST", "api/v2/silences", {
    ...silence,
    status: undefined,
    updatedAt: undefined,
    endsAt: formatIso(Date.parse(silence.endsAt) + durationMs),
  });
  if (silenceID !== id) navigate(`#/silences/${silenceID}`);
}

function Actions({ silence, reload }: { silence: Silence; reload: () => void }) {
  const [mutate, error] = useMutation(reload);
  const isExpired = silence.status.state === "expired";
  if (!isInScope(useScopes(), exactLabels(silence.matchers))) return null;
  return (
    <span class="actions">
      {!isExpired && <button onClick={() => mutate(() => extend(silence, HOUR_MS))}>+1h</button>}
      {!isExpired && <button onClick={() => mutate(() => extend(silence, DAY_MS))}>+1d</button>}
      <a
        class="button"
        href={
          isExpired
            ? `#/silences/new?filter=${encodeURIComponent(formatFilter(silence.matchers))}&comment=${encodeURIComponent(silence.comment)}`
            : `#/silences/${silence.id}/edit`
        }
      >
        {isExpired ? "Recreate" : "Edit"}
      </a>
      {!isExpired && <button onClick={() => mutate(() => expire([silence]))}>Expire</button>}
      <ErrorMessage text={error} />
    </span>
  );
}

interface SilenceList {
  silences: Silence[]; // the first ones
  total: number;
  counts: Record<string, number>; // by state
}
const SILENCES_FIRST = 100,
  SILENCES_MAX = 5000;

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
  const [mutate, error] = useMutation(live.reload);
  const extendSelected = () =>
    mutate(async () => {
      for (const silence of selected) await extend(silence, HOUR_MS);
    });
  return (
    <>
      <div class="tools">
        {["active", "pending", "expired"].map((option) => (
          <button
            aria-pressed={option === state}
            onClick={() => navigate(withParams(place, { state: option }))}
          >
            {option} {live.data?.counts[option] ?? "–"}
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
          <button onClick={() => mutate(() => expire(selected))}>Expire {selected.length}</button>
          <Copy
            text={selected
              .map((silence) =>
                commandOf(
                  silence.matchers,
                  remainingDuration(silence),
                  silence.comment,
                  Date.parse(silence.startsAt),
                ),
              )
              .join("\n")}
          >
            Copy as commands
          </Copy>
        </div>
      )}
      <ErrorMessage text={error} />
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
          return listed.length ? (
            <ul class="rows">
              {listed.map((silence) => (
                <li class="row" key={silence.id}>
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
                          starts <Time at={silence.startsAt} ago />
                        </>
                      ) : (
                        <>
                          {state === "expired" ? "expired" : "expires"}{" "}
                          <Time at={silence.endsAt} ago />
                        </>
                      )}
                    </span>
                    <a class="labels" href={`#/silences/${silence.id}`}>
                      {byRank(splitInterval(silence.matchers).matchers).map((matcher) => (
                        <span class="label">{formatMatcher(matcher)}</span>
                      ))}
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
                  <Actions silence={silence} reload={live.reload} />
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
