/* The Rules page. It lists the rule groups with their timing, and the rules of each in the order of
 * evaluation. Groups with failing, firing or pending rules come first. A rule's alerts are loaded
 * when it is expanded. */
import { useState } from "preact/hooks";
import { get1, useLive } from "../api";
import { Empty, Graph, LabelList, Loaded, Paged, Search, Severity, Text, Time } from "../parts";
import { type Place, go, labelsLink, queryLink, withParams } from "../router";
import { exactSpan, span } from "../time";
import type { Rule, RuleGroup, Series, Session } from "../types";

const SHAPE: Record<string, string> = {
  firing: "▲",
  pending: "◔",
  inactive: "✓",
  unknown: "?",
  err: "✖",
};
const stateOf = (r: Rule) =>
  r.health === "err" ? "err" : (r.state ?? (r.health === "unknown" ? "unknown" : "inactive"));
const isActive = (r: Rule) => r.state === "firing" || r.state === "pending";
const ORDER = ["err", "firing", "pending", "unknown", "inactive"];
const stateName = (state: string) => (state === "err" ? "failing" : state);
const urgency = (rules: Rule[]) =>
  rules.reduce((least, r) => Math.min(least, ORDER.indexOf(stateOf(r))), ORDER.length);

/* If the page lists more rules than this, groups that need no attention start collapsed. */
const EXPANDED_RULES_MAX = 40;

/* The API reports the year 1 for a rule or group that has not been evaluated. */
const Evaluation = ({ of }: { of: Rule | RuleGroup }) =>
  Date.parse(of.lastEvaluation) > 0 ? (
    <>
      took {(of.evaluationTime * 1000).toFixed(1)} ms, <Time at={of.lastEvaluation} ago />
    </>
  ) : (
    <>not evaluated yet</>
  );

export default function RulesPage({ place, session }: { place: Place; session: Session }) {
  const words = (place.params.get("search") ?? "").toLowerCase();
  const wanted = [...place.params.getAll("state"), ...place.params.getAll("health")];
  const live = useLive(
    (signal) => get1<{ groups: RuleGroup[] }>("rules?exclude_alerts=true", signal),
    "rules",
  );
  const rules =
    live.data?.data.groups.flatMap((g) => g.rules.map((rule) => ({ rule, group: g }))) ?? [];
  const counts = useLive(
    (signal) => get1<{ result: Series[] }>("query?query=count by (alertname) (ALERTS)", signal),
    "counts",
  ).data?.data.result;
  /* The ALERTS series cannot distinguish active rules with the same name, so those show a count
   * only when expanded. */
  const countOf = (r: Rule) =>
    isActive(r) && !rules.some((x) => x.rule !== r && x.rule.name === r.name && isActive(x.rule))
      ? Number(counts?.find((s) => s.metric.alertname === r.name)?.value?.[1] ?? 0)
      : 0;
  const has = ({ rule, group }: { rule: Rule; group: RuleGroup }) =>
    (!wanted.length || wanted.includes(stateOf(rule)) || wanted.includes(rule.health)) &&
    (!words ||
      `${rule.name} ${rule.query} ${group.name} ${group.file} ${JSON.stringify(rule.labels ?? {})}`
        .toLowerCase()
        .includes(words));
  return (
    <>
      <div class="tools">
        {ORDER.map((s) => (
          <button
            aria-pressed={wanted.includes(s)}
            onClick={() =>
              go(
                withParams(place, {
                  state: wanted.includes(s) ? wanted.filter((x) => x !== s) : [...wanted, s],
                  health: null,
                }),
              )
            }
          >
            <span aria-hidden="true">{SHAPE[s]}</span>{" "}
            {live.data ? rules.filter((r) => stateOf(r.rule) === s).length : "–"} {stateName(s)}
          </button>
        ))}
        <Search place={place} hint="name, expression, group, file" />
        <a href="#/backtest">Backtest a change</a>
      </div>
      <Loaded live={live}>
        {({ data }) => {
          const sections = data.groups
            .map((group) => ({ group, shown: group.rules.filter((rule) => has({ rule, group })) }))
            .filter(({ shown }) => shown.length)
            .sort((a, b) => urgency(a.shown) - urgency(b.shown));
          const isShort = sections.flatMap((s) => s.shown).length <= EXPANDED_RULES_MAX;
          return sections.length ? (
            <Paged items={sections} as="div">
              {({ group, shown }) => (
                <GroupSection
                  key={JSON.stringify([group.file, group.name])}
                  group={group}
                  shown={shown}
                  startsOpen={isShort || urgency(shown) <= ORDER.indexOf("pending")}
                  countOf={countOf}
                  session={session}
                />
              )}
            </Paged>
          ) : (
            <Empty>
              {rules.length ? "No rule matches." : "No rules are loaded. Check rule_files."}
            </Empty>
          );
        }}
      </Loaded>
    </>
  );
}

function GroupSection({
  group,
  shown,
  startsOpen,
  countOf,
  session,
}: {
  group: RuleGroup;
  shown: Rule[];
  startsOpen: boolean; // applies until the user expands or collapses the group
  countOf: (rule: Rule) => number;
  session: Session;
}) {
  const [choice, choose] = useState<boolean>();
  const open = choice ?? startsOpen;
  return (
    <section class="rule-group">
      <div class="head">
        <h2>
          <button class="name" aria-expanded={open} onClick={() => choose(!open)}>
            {group.name}
          </button>
        </h2>
        <span class="dim" title={group.file}>
          {group.file.split("/").pop()}
        </span>
        {ORDER.map((state) => {
          const count = group.rules.filter((r) => stateOf(r) === state).length;
          return (
            count > 0 && (
              <span class={`health ${state}`}>
                <span aria-hidden="true">{SHAPE[state]}</span> {count} {stateName(state)}
              </span>
            )
          );
        })}
        <span class="dim timing">
          {group.evaluationTime > group.interval && (
            <b class="trouble">slower than its interval: </b>
          )}
          every {exactSpan(group.interval * 1000)}, <Evaluation of={group} />
        </span>
      </div>
      {open && (
        <ul class="rows">
          <Paged items={shown}>
            {(rule) => (
              <RuleRow
                key={group.rules.indexOf(rule)}
                rule={rule}
                group={group}
                count={countOf(rule)}
                session={session}
              />
            )}
          </Paged>
        </ul>
      )}
    </section>
  );
}

function RuleRow({
  rule,
  group,
  count,
  session,
}: {
  rule: Rule;
  group: RuleGroup;
  count: number;
  session: Session;
}) {
  const [open, toggle] = useState(false);
  const state = stateOf(rule);
  const path =
    "rules?" +
    new URLSearchParams({
      "file[]": group.file,
      "rule_group[]": group.name,
      "rule_name[]": rule.name,
    });
  const whole = useLive(
    open ? (signal) => get1<{ groups: RuleGroup[] }>(path, signal) : null,
    open ? path : "",
  );
  const alerts =
    whole.data?.data.groups[0]?.rules[group.rules.filter((r) => r.name === rule.name).indexOf(rule)]
      ?.alerts ?? [];
  const fired = alerts.reduce(
    (first, a) => Math.min(first, Date.parse(a.activeAt ?? "") || first),
    Infinity,
  );
  return (
    <li class="row">
      <div class="head">
        <span class="title">
          <button class="name" aria-expanded={open} onClick={() => toggle(!open)}>
            <span class={`health ${state}`} title={state}>
              {SHAPE[state]}
            </span>{" "}
            <b>{rule.name}</b>
          </button>
          {alerts.length + count > 0 && <span class="count">{alerts.length || count}</span>}
        </span>
        <span class={rule.state === "firing" ? "settings" : "settings handled"}>
          {rule.labels?.severity && <Severity labels={rule.labels} />}
          {!!rule.duration && <span class="dim">for {span(rule.duration * 1000)}</span>}
        </span>
        <code class="cut">{rule.query}</code>
        <span class="dim timing">
          <Evaluation of={rule} />
        </span>
      </div>
      {rule.lastError && <div class="trouble">{rule.lastError}</div>}
      {open && (
        <div class="inside">
          <pre class="expr">{rule.query}</pre>
          <Loaded live={whole}>{() => <Graph expression={rule.query} fired={fired} />}</Loaded>
          <p>
            <a class="button" href={queryLink(rule.query)}>
              Query
            </a>
          </p>
          {rule.labels && <LabelList labels={rule.labels} />}
          {rule.annotations && (
            <dl>
              {Object.entries(rule.annotations).map(([n, v]) => (
                <>
                  <dt>{n}</dt>
                  <dd>
                    <Text text={v} />
                  </dd>
                </>
              ))}
            </dl>
          )}
          {alerts.length > 0 && (
            <div class="scroll">
              <table>
                <thead>
                  <tr>
                    <th>state</th>
                    <th>labels</th>
                    <th>since</th>
                    <th>value</th>
                    <td />
                  </tr>
                </thead>
                <tbody>
                  {alerts.slice(0, 200).map((a) => (
                    <tr>
                      <td>
                        {SHAPE[a.state]} {a.state}
                      </td>
                      <td>
                        <LabelList labels={a.labels} />
                      </td>
                      <td>{a.activeAt && <Time at={a.activeAt} />}</td>
                      <td>{Number(a.value)}</td>
                      <td>
                        {session.alerts && (
                          <a class="button" href={labelsLink("why", a.labels)}>
                            Why
                          </a>
                        )}
                      </td>
                    </tr>
                  ))}
                </tbody>
              </table>
            </div>
          )}
        </div>
      )}
    </li>
  );
}
