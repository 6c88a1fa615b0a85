/* The Rules page. Failing, firing and pending rules are listed first. A rule's alerts are loaded
 * when it is expanded. */
import { useState } from "preact/hooks";
import { get1, useLive } from "../api";
import { Empty, Graph, LabelList, Loaded, Paged, Search, Text, Time } from "../parts";
import { type Place, go, labelsLink, queryLink, withParams } from "../router";
import { span } from "../time";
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
            {rules.filter((r) => stateOf(r.rule) === s).length} {s === "err" ? "failing" : s}
          </button>
        ))}
        <Search place={place} hint="name, expression, file" />
      </div>
      <Loaded live={live}>
        {() => {
          const some = rules
            .filter(has)
            .sort((a, b) => ORDER.indexOf(stateOf(a.rule)) - ORDER.indexOf(stateOf(b.rule)));
          return some.length ? (
            <ul class="rows">
              <Paged items={some}>
                {({ rule, group }) => (
                  <RuleRow
                    key={[group.file, group.name, group.rules.indexOf(rule)].join()}
                    rule={rule}
                    group={group}
                    count={countOf(rule)}
                    session={session}
                  />
                )}
              </Paged>
            </ul>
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
        <button class="name" aria-expanded={open} onClick={() => toggle(!open)}>
          <span class={`health ${state}`} title={state}>
            {SHAPE[state]}
          </span>{" "}
          <b>{rule.name}</b>
        </button>
        <code class="cut">{rule.query}</code>
        {!!rule.duration && <span class="dim">for {span(rule.duration * 1000)}</span>}
        {alerts.length + count > 0 && <span class="count">{alerts.length || count}</span>}
        <span class="dim">
          {(rule.evaluationTime * 1000).toFixed(1)} ms, <Time at={rule.lastEvaluation} ago />
        </span>
        <span class="dim">
          {group.file.split("/").pop()} › {group.name}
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
