/* The Backtest page. It offers the loaded rules and routes for editing, starts a backtest,
 * polls its progress and compares the two configurations. */
import "../preloaded";
import { useEffect, useRef, useState } from "preact/hooks";
import { useAction } from "../action";
import { get, getV1, hasStatus, postV1, send, useLive } from "../api";
import { Empty, ErrorMessage, Loaded } from "../parts";
import { type Place, currentPlace, navigate, withParams } from "../router";
import { now, parseDuration } from "../time";
import type { AlertmanagerStatus, RuleGroup, Session } from "../types";
import { useUnsaved } from "../unsaved";
import { type Report, Result } from "./backtest_report";
import { addStyles } from "../styles";
import styles from "./trial.page.css";

addStyles(styles);

interface Status {
  id: string;
  state: "running" | "done" | "failed" | "cancelled";
  progress: number;
  error?: string;
  report?: Report;
}

type LoadedGroup = RuleGroup & { definition: string };

const PERIODS = ["1h", "1d", "7d", "30d"];
const POLL_MS = 400;
const cancel = (id: string) => send("DELETE", "api/v1/backtests/" + encodeURIComponent(id));

/* Polls the backtest with this ID until it ends. Leaving the page cancels it, because nobody could
 * see its report. A reload does not, because the URL has the ID. */
function useBacktest(id: string) {
  const [endedId, setEndedId] = useState("");
  const live = useLive(
    id && id !== endedId
      ? (signal) => getV1<Status>("backtests/" + encodeURIComponent(id), signal)
      : null,
    id,
    id === endedId ? 0 : POLL_MS,
  );
  const status = live.data?.data;
  const isGone = hasStatus(live.error, 404);
  const isRunning = !!id && !isGone && (status?.state ?? "running") === "running";
  useEffect(() => setEndedId(isRunning ? "" : id), [id, isRunning]);

  const runningId = useRef("");
  runningId.current = isRunning ? id : "";
  useEffect(() => () => void (runningId.current && cancel(runningId.current).catch(() => {})), []);

  const error = isGone ? "The server no longer has this backtest." : live.error?.message;
  return { status, isRunning, error: error ?? status?.error ?? "" };
}

export function BacktestPage({ place, session }: { place: Place; session: Session }) {
  const live = useLive(
    (signal) =>
      getV1<{ groups: LoadedGroup[] }>("rules?exclude_alerts=true&definitions=true", signal),
    "definitions",
    0,
  );
  return (
    <>
      <h1>Backtest</h1>
      <p class="dim">Replay rules and routes over stored data. Nothing is sent or stored.</p>
      {session.roles.includes("admin") ? (
        <Loaded live={live}>
          {({ data }) => <Backtest groups={data.groups} place={place} session={session} />}
        </Loaded>
      ) : (
        <Empty>Running a backtest requires the admin role.</Empty>
      )}
    </>
  );
}

function Backtest({
  groups,
  place,
  session,
}: {
  groups: LoadedGroup[];
  place: Place;
  session: Session;
}) {
  const param = (name: string) => place.params.get(name) ?? "";
  const change = (params: Record<string, string | null>) =>
    navigate(withParams(place, params), true);

  /* The index after the last group selects no group. Each selection keeps its own edits. */
  let selected = param("source") === "all" ? groups.length : 0;
  if (param("group"))
    selected = groups.findIndex(
      ({ file, name }) => name === param("group") && file === (param("file") || file),
    );
  const select = (index: number) => {
    const { file = null, name = null } = groups.at(index) ?? {};
    change({ file, group: name, source: name ? null : "all" });
  };
  const group = groups[selected] as LoadedGroup | undefined;
  const [edits, setEdits] = useState<Record<number, string>>({});
  const loadedRules = group?.definition ?? "";
  const rules = edits[selected] ?? loadedRules;
  const setRules = (text: string) => setEdits({ ...edits, [selected]: text });
  const [config, setConfig] = useState("");
  useUnsaved(
    !!config ||
      Object.entries(edits).some(([i, text]) => text !== (groups[Number(i)]?.definition ?? "")),
  );

  // An empty parameter would stand for the default, so an empty field is a space.
  const period = place.params.get("period")?.trim() ?? "1d";
  const setPeriod = (text: string) => change({ period: text || " " });
  const allRules = !!param("others");

  const id = param("id");
  const { status, isRunning, error } = useBacktest(id);
  const action = useAction();

  // The error follows the buttons, which may be the last thing in view.
  const buttons = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (error) buttons.current?.scrollIntoView({ block: "center" });
  }, [error]);
  const input = JSON.stringify([rules, config, period, allRules]);
  const [started, setStarted] = useState<{ id: string; input: string; subject: string }>();
  const run = started?.id === id ? started : undefined;

  const start = async () => {
    const periodMs = parseDuration(period),
      end = now();
    if (!periodMs) throw new Error("Period: expected a duration such as 6h or 7d");
    const range = { start: `${(end - periodMs) / 1000}`, end: `${end / 1000}` };
    const { data } = await postV1<Status>("backtests", {
      rules,
      config,
      all_rules: `${allRules}`,
      ...range,
    });

    let proposed = group
      ? `the group ${group.name}${rules === loadedRules ? "" : " as edited"}`
      : "the pasted rules";
    if (!rules) proposed = "all loaded rules";
    const subject = `Backtest of ${proposed} over ${period}, with the ${config ? "given" : "loaded"} routes.`;
    setStarted({ id: data.id, input, subject });

    // The user may have left the page or changed a field meanwhile.
    if (currentPlace().page !== "backtest") await cancel(data.id);
    else navigate(withParams(currentPlace(), { id: data.id }), true);
    return "";
  };
  const loadRouting = async () => {
    setConfig((await get<AlertmanagerStatus>("api/v2/status")).config.original);
    return "";
  };

  let outcome = "";
  if (status?.state === "cancelled") outcome = "The backtest was cancelled.";
  else if (status?.state === "done" && run)
    outcome =
      run.input === input
        ? "The backtest is complete."
        : "The form has changed since the report. Run it again.";

  return (
    <div class="workbench">
      <form
        class="card trial"
        onSubmit={(e) => {
          e.preventDefault();
          action.run(start);
        }}
      >
        <label>
          Start from
          <select value={selected} onChange={(e) => select(Number(e.currentTarget.value))}>
            {selected < 0 && <option value={-1}>Choose a group</option>}
            {groups.map(({ name, file }, i) => (
              <option value={i}>
                {name} ({file.split("/").pop()})
              </option>
            ))}
            <option value={groups.length}>All loaded rules, or a pasted file</option>
          </select>
        </label>
        {selected < 0 && (
          <ErrorMessage text={`No loaded rule group is named “${param("group")}”.`} />
        )}
        {groups.some((other) => other !== group && other.name === group?.name) && (
          <p class="warn">Several loaded groups have this name. The file replaces all of them.</p>
        )}
        <YamlField
          name="Rule file"
          hint="Leave this empty to replay all loaded rules."
          text={rules}
          set={setRules}
        />
        <details>
          <summary>Routing: {config ? "from the text below" : "as loaded"}</summary>
          <div class="trial">
            <YamlField
              name="Routing configuration"
              hint="Leave this empty to use the loaded routes."
              text={config}
              set={setConfig}
            />
            {session.alerts && !config && (
              <div>
                <button type="button" onClick={() => action.run(loadRouting)}>
                  Insert the loaded configuration
                </button>
              </div>
            )}
          </div>
        </details>
        <div class="inline">
          <label class="inline">
            Period
            <input size={4} value={period} onInput={(e) => setPeriod(e.currentTarget.value)} />
          </label>
          <span class="group">
            {PERIODS.map((preset) => (
              <button
                type="button"
                aria-pressed={preset === period}
                onClick={() => setPeriod(preset)}
              >
                {preset}
              </button>
            ))}
          </span>
        </div>
        <label class="inline">
          <input
            type="checkbox"
            checked={allRules}
            onChange={() => change({ others: allRules ? null : "true" })}
          />
          Include the other loaded groups
        </label>
        <div class="inline" ref={buttons}>
          <button class="primary" disabled={isRunning || (selected < 0 && !rules)}>
            Run backtest
          </button>
          {isRunning && (
            <button type="button" onClick={() => action.run(() => cancel(id).then(() => ""))}>
              Cancel
            </button>
          )}
          {rules !== loadedRules && (
            <button type="button" onClick={() => setRules(loadedRules)}>
              Reset rules
            </button>
          )}
          <span role="status">{outcome}</span>
          <ErrorMessage text={error} />
        </div>
      </form>
      {status?.report ? (
        <Result
          report={status.report}
          subject={
            run?.subject ??
            "This backtest was started before the page was loaded, so the form may differ."
          }
        />
      ) : (
        <Empty>
          {isRunning ? (
            <>
              Replaying…
              <progress aria-label="Progress" value={status?.progress} />
            </>
          ) : (
            "Edit the rules and run the backtest to see how alerts and notifications would change."
          )}
        </Empty>
      )}
    </div>
  );
}

const YamlField = (props: {
  name: string;
  hint: string;
  text: string;
  set: (text: string) => void;
}) => (
  <label>
    {props.name}
    <textarea
      rows={props.text ? 18 : 4}
      placeholder={props.hint}
      autocapitalize="off"
      spellcheck={false}
      value={props.text}
      onInput={(e) => props.set(e.currentTarget.value)}
    />
  </label>
);
