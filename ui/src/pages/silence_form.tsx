/* The form that creates and edits silences. */
import { useEffect, useRef, useState } from "preact/hooks";
import { useAction } from "../action";
import { hasStatus } from "../api";
import { loadAuthor, saveAuthor } from "../author";
import { SaveButton, useClash } from "../conflict";
import {
  exactLabels,
  filterProblem,
  formatFilter,
  formatMatcher,
  fromLabels,
  isSameMatcher,
  mergeEqualities,
  parseFilter,
} from "../matchers";
import { Copy, ErrorMessage } from "../parts";
import { splitInterval, withInterval } from "../recurring";
import { formatScopes, isInScope, possibleScope, useScopes } from "../roles";
import { formatFullTime, formatIso, formatTime, now, toDurationSyntax } from "../time";
import type { Labels, Matcher, Session, Silence } from "../types";
import { useUnsaved } from "../unsaved";
import { durationProblem, matchersProblem, postSilence } from "./silence_actions";
import { Coverage } from "./silence_coverage";
import { MatcherChoices } from "./silence_matchers";
import { ForbiddenSilence } from "./silence_obstacles";
import { IntervalState, NO_COMMENT, commandOf, useIntervalsAt } from "./silence_parts";
import { Preview, type Selection } from "./silence_preview";
import { TimeFields, useTimes } from "./silence_times";

const distinct = <T,>(items: T[], keyOf: (item: T) => string) => [
  ...new Map(items.map((item) => [keyOf(item), item])).values(),
];

/* Adds the matchers that are needed to bring a silence into one of the user's scopes. */
function narrowToScope(matchers: Matcher[], scopes: Labels[]): Matcher[] {
  const labels = exactLabels(matchers);
  if (isInScope(scopes, labels)) return matchers;
  const required = fromLabels(possibleScope(scopes, labels) ?? {});
  return [...matchers, ...required.filter((a) => !matchers.some((b) => isSameMatcher(a, b)))];
}

/* Leaves out a start that has passed, because it differs for a replaced silence. */
const describePeriod = (start: number, end: number) =>
  `${start > now() ? `from ${formatFullTime(start)} ` : ""}until ${formatFullTime(end)}`;

export interface Saved {
  id: string;
  mutesNow: boolean; // false before its start and outside its windows
}

/* Edits an existing silence, or creates one, or creates those that are proposed for a selection.
 * `rest` is text from a link that is not a valid matcher, which the user must correct or clear.
 * `reload` fetches `existing` again after somebody else has changed or replaced it, and the form then
 * follows it in all that the user has not changed. `done` describes the first silence. */
export function SilenceForm({
  initial,
  rest = "",
  session,
  existing,
  reload,
  selection,
  done,
}: {
  initial: {
    matchers: Matcher[];
    comment?: string;
    duration?: string;
    start?: number;
    author?: string;
  };
  rest?: string;
  session: Session;
  existing?: Silence;
  reload?: () => void;
  selection?: Selection;
  done: (saved: Saved) => void;
}) {
  const scopes = useScopes();
  const given = splitInterval(initial.matchers);
  const [dropped, setDropped] = useState<Matcher[][]>([]);
  const proposed = selection?.proposal.matchers ?? [narrowToScope(given.matchers, scopes)];
  const firstSets = proposed.filter((set) => !dropped.includes(set));
  const [chosenInterval, setDuring] = useState<string>();
  const during = chosenInterval ?? given.during;
  const current = existing?.status.state === "expired" ? undefined : existing;
  const times = useTimes(initial, current, !!during);
  const isLater = times.start > now();
  const intervals = useIntervalsAt(0) ?? [];
  const interval = intervals.find(({ name }) => name === during);
  const intervalNames = [
    ...new Set([...intervals.map(({ name }) => name), given.during, during]),
  ].filter(Boolean);
  const [added, setAdded] = useState<Matcher[]>([]);
  const [removed, setRemoved] = useState<string[]>([]);
  const [text, setText] = useState(rest);
  const [typedAuthor, setAuthor] = useState<string>();
  const author =
    typedAuthor ?? (session.user || initial.author || existing?.createdBy || loadAuthor());
  const [typedComment, setComment] = useState<string>();
  const comment = typedComment ?? initial.comment ?? existing?.comment ?? "";

  const commentClash = useClash("the comment", current?.comment, typedComment, setComment);
  const periodClash = useClash(
    "the duration",
    current && describePeriod(Date.parse(current.startsAt), Date.parse(current.endsAt)),
    times.isChanged ? describePeriod(times.start, times.end()) : undefined,
    (mine) => mine ?? times.reset(),
  );
  const [error, setError] = useState("");
  const action = useAction();
  useUnsaved(
    times.isChanged ||
      !!typedComment ||
      added.length + removed.length > 0 ||
      during !== given.during ||
      text !== rest,
  );

  /* In a dialog, a field takes the focus so that Enter submits. On a touch screen, that would open a
   * keyboard over the preview. */
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => {
    if (!form.current?.closest("dialog") || matchMedia("(pointer: coarse)").matches) return;
    const field = (name: string) => form.current!.elements.namedItem(name) as HTMLInputElement;
    field(field("author").value ? "comment" : "author").focus({ preventScroll: true });
  }, []);

  const offered = firstSets.map((set) => distinct([...set, ...added], formatMatcher));
  const checked = offered.map((set) =>
    set.filter((matcher) => !removed.includes(formatMatcher(matcher))),
  );
  // Matchers from a link are not merged.
  const sets = distinct(added.length ? checked.map(mergeEqualities) : checked, formatFilter);

  const isPermitted = sets.every((set) => isInScope(scopes, exactLabels(set)));

  // The reason why the button is disabled is shown beside it, where it cannot scroll out of view.
  let obstacle =
    matchersProblem(sets, session) || durationProblem(times.start, times.end(), session);
  if (!isPermitted) obstacle = `Your silences must include ${formatScopes(scopes)}.`;
  if (commentClash) obstacle = "Choose which comment to keep.";
  if (periodClash) obstacle = "Choose which duration to keep.";

  const addTyped = () => {
    const filter = parseFilter(text);
    if (filter.rest) return setError(filterProblem(filter));
    setAdded([...added, ...filter.matchers]);
    setRemoved(removed.filter((other) => !filter.matchers.map(formatMatcher).includes(other)));
    setText("");
    setError("");
  };
  const save = async (requestId: string) => {
    if (text.trim())
      throw new Error(`Matchers: “${text.trim()}” was not added yet: add or clear it`);
    if (!times.durationMs) throw new Error("Duration: enter a duration such as 30m, 2h or 1d");
    const end = times.end();
    const fields = {
      createdBy: author.trim(),
      comment: comment || NO_COMMENT,
      annotations: existing?.annotations,
      startsAt: formatIso(times.start || now() - 60_000),
      endsAt: formatIso(end),
    };

    const ids: string[] = [];
    try {
      for (const [i, set] of sets.entries())
        ids.push(
          await postSilence(
            { ...fields, matchers: withInterval(set, during) },
            current,
            `${requestId}-${i}`,
          ),
        );
    } catch (e) {
      if (hasStatus(e, 409)) reload?.();
      throw e;
    }
    if (!session.user && author !== existing?.createdBy) saveAuthor(author.trim());
    done({ id: ids[0], mutesNow: !isLater && (!during || !!interval?.active) });
    const subject = ids.length > 1 ? `${ids.length} silences are` : "The silence is";
    return `${subject} saved, until ${formatTime(end)}.`;
  };
  return (
    <form
      ref={form}
      class="silence"
      onSubmit={(e) => {
        e.preventDefault();
        action.run(save);
      }}
    >
      <Preview
        sets={sets}
        selection={selection}
        replaces={existing?.id}
        verb={during ? "Matches" : "Mutes"}
        isLater={isLater}
      />
      {session.metrics && !selection && <Coverage matchers={sets[0]} />}
      <TimeFields times={times} />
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
        <ErrorMessage text={error} />
      </fieldset>
      {session.scopes && isPermitted && (
        <div class="dim">Your silences must include {formatScopes(session.scopes)}.</div>
      )}
      <fieldset>
        <legend>Schedule</legend>
        <select
          aria-label="Time interval"
          title="The choices are the time_intervals of the configuration"
          disabled={intervalNames.length === 0}
          value={during}
          onChange={(e) => setDuring(e.currentTarget.value)}
        >
          <option value="">At all times</option>
          {intervalNames.map((name) => (
            <option value={name}>Only during {name}</option>
          ))}
        </select>
        <IntervalState current={interval} start={times.start} end={times.end()} />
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
      {commentClash}
      {periodClash}
      {selection &&
        firstSets.map(
          (set, i) =>
            matchersProblem([offered[i]], session) && (
              <ForbiddenSilence
                set={set}
                drop={firstSets.length > 1 ? () => setDropped([...dropped, set]) : undefined}
              />
            ),
        )}
      <div class="actions">
        <ErrorMessage text={obstacle} />
        <SaveButton
          recreates={!!existing && !current}
          disabled={sets.some((set) => !set.length) || !!obstacle}
        >
          {current ? "Save" : "Silence"}
        </SaveButton>
        {times.durationMs > 0 && <span>for {times.duration}</span>}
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
          text={() =>
            sets
              .map((set) =>
                commandOf(
                  withInterval(set, during),
                  toDurationSyntax(times.duration),
                  comment,
                  times.start,
                ),
              )
              .join("\n")
          }
        >
          Copy as a command
        </Copy>
      </div>
    </form>
  );
}
