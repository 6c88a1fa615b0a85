/* The Rules page. It lists the rule groups with their timing, and the rules of each. A rule that the
 * search names comes first, and then the failing, firing and pending ones. The others keep the order
 * of evaluation. A rule's alerts are loaded when it is expanded. */
import "../preloaded";
import { useState } from "preact/hooks";
import { getV1, useLive } from "../api";
import { alertText, inRankOrder } from "../naming";
import { Icon } from "../icons";
import {
  Empty,
  Graph,
  LabelList,
  Loaded,
  Paged,
  Search,
  Severity,
  LinkedText,
  Time,
} from "../parts";
import { type Place, navigate, labelsLink, queryLink, withParams } from "../router";
import { searchFor } from "../search";
import { formatDuration, formatExactDuration } from "../time";
import type { Rule, RuleGroup, Series, Session } from "../types";

const SHAPE: Record<string, preact.ComponentChildren> = {
  firing: <Icon name="active" />,
  pending: "◔",
  inactive: "✓",
  unknown: "?",
  err: "✖",
  "no-series": "∅",
};
function stateOf(rule: Rule): string {
  if (rule.health === "err") return "err";
  return rule.state ?? (rule.health === "unknown" ? "unknown" : "inactive");
}
const isActive = (rule: Rule) => rule.state === "firing" || rule.state === "pending";
const ORDER = ["err", "firing", "pending", "unknown", "inactive"];
/* A rule is counted under its state, and also under "no-series" if a selector matches no series. A
 * failing rule keeps its alerts, so it may also be firing or pending. */
const FILTERS = [...ORDER, "no-series"];
const hasState = (rule: Rule, state: string) =>
  state === "no-series"
    ? !!rule.emptySelectors
    : stateOf(rule) === state || (isActive(rule) && rule.state === state);
const NAMES: Record<string, string> = { err: "failing", "no-series": "without series" };
const stateName = (state: string) => NAMES[state] ?? state;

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
  const search = place.params.get("search")?.trim() ?? "";
  const isFound = searchFor(search);
  const rankOf = (rule: Rule) =>
    ORDER.indexOf(stateOf(rule)) - (rule.name === search ? ORDER.length : 0);
  const wanted = [...place.params.getAll("state"), ...place.params.getAll("health")];
  const live = useLive(
    (signal) =>
      getV1<{ groups: RuleGroup[] }>("rules?exclude_alerts=true&empty_selectors=true", signal),
    "rules",
  );
  const rules =
    live.data?.data.groups.flatMap((group) => group.rules.map((rule) => ({ rule, group }))) ?? [];
  const counts = useLive(
    (signal) => getV1<{ result: Series[] }>("query?query=count by (alertname) (ALERTS)", signal),
    "counts",
  ).data?.data.result;
  /* The ALERTS series cannot distinguish active rules with the same name, so those show a count
   * only when expanded. */
  const countOf = (rule: Rule) =>
    isActive(rule) &&
    !rules.some(
      (other) => other.rule !== rule && other.rule.name === rule.name && isActive(other.rule),
    )
      ? Number(counts?.find((series) => series.metric.alertname === rule.name)?.value?.[1] ?? 0)
      : 0;
  const matchesFilter = ({ rule, group }: { rule: Rule; group: RuleGroup }) =>
    (!wanted.length || wanted.some((state) => hasState(rule, state) || rule.health === state)) &&
    isFound(
      `${rule.name} ${rule.query} ${group.name} ${group.file} ${JSON.stringify(rule.labels ?? {})}`,
      { alertname: rule.name, ...rule.labels },
    );
  return (
    <>
      <div class="tools">
        {FILTERS.map((state) => (
          <button
            aria-pressed={wanted.includes(state)}
            onClick={() =>
              navigate(
                withParams(place, {
                  state: wanted.includes(state)
                    ? wanted.filter((other) => other !== state)
                    : [...wanted, state],
                  health: null,
                }),
              )
            }
          >
            <span aria-hidden="true">{SHAPE[state]}</span>{" "}
            {live.data ? rules.filter((r) => hasState(r.rule, state)).length : "–"}{" "}
            {stateName(state)}
          </button>
        ))}
        <Search place={place} hint="name, expression, group, file" />
      </div>
      <Loaded live={live}>
        {({ data }) => {
          const sections = data.groups
            .map((group) => ({
              group,
              shown: group.rules
                .filter((rule) => matchesFilter({ rule, group }))
                .sort((a, b) => rankOf(a) - rankOf(b)),
            }))
            .filter(({ shown }) => shown.length)
            .sort((a, b) => rankOf(a.shown[0]) - rankOf(b.shown[0]));
          const isShort = sections.flatMap((section) => section.shown).length <= EXPANDED_RULES_MAX;
          return sections.length ? (
            <Paged items={sections} as="div">
              {({ group, shown }) => (
                <GroupSection
                  key={JSON.stringify([group.file, group.name])}
                  group={group}
                  shown={shown}
                  startsOpen={isShort || rankOf(shown[0]) <= ORDER.indexOf("pending")}
                  countOf={countOf}
                  session={session}
                />
              )}
            </Paged>
          ) : (
            <Empty title={rules.length ? "No rule matches" : "No rules are loaded"}>
              {rules.length
                ? "Clear the search, or select other states."
                : "Add rule_files to the configuration, and reload it."}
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
  const [choice, setChoice] = useState<boolean>();
  const open = choice ?? startsOpen;
  return (
    <section class="rule-group">
      <div class="head">
        <h2>
          <button class="name" aria-expanded={open} onClick={() => setChoice(!open)}>
            {group.name}
          </button>
        </h2>
        <span class="dim" title={group.file}>
          {group.file.split("/").pop()}
        </span>
        {FILTERS.map((state) => {
          const count = group.rules.filter((rule) => hasState(rule, state)).length;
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
          every {formatExactDuration(group.interval * 1000)}, <Evaluation of={group} />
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

/* Lists the alerts that have left the rule's result because of a failed scrape. */
function MissingData({ rule, session }: { rule: Rule; session: Session }) {
  const listed = rule.missingData ?? [];
  const more = (rule.missingDataCount ?? 0) - listed.length;
  return (
    <>
      {listed.map(({ labels, since, heldUntil }) => (
        <div class="warn selectors">
          <code>{alertText(labels)}</code> has had no data since <Time at={since} />, because a
          scrape failed.{" "}
          {heldUntil && (
            <>
              The alert is held until <Time at={heldUntil} />.{" "}
            </>
          )}
          {session.alerts && <a href={labelsLink("why", labels)}>Why</a>}
        </div>
      ))}
      {more > 0 && <div class="warn selectors">and {more} more without data</div>}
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
  const [open, setOpen] = useState(false);
  const state = stateOf(rule);
  const path =
    "rules?" +
    new URLSearchParams({
      "file[]": group.file,
      "rule_group[]": group.name,
      "rule_name[]": rule.name,
    });
  const details = useLive(
    open ? (signal) => getV1<{ groups: RuleGroup[] }>(path, signal) : null,
    open ? path : "",
  );
  // The response has all rules of the group with this name, in the same order.
  const position = group.rules.filter((other) => other.name === rule.name).indexOf(rule);
  const alerts = details.data?.data.groups[0]?.rules[position]?.alerts ?? [];
  const fired = alerts.reduce(
    (first, alert) => Math.min(first, Date.parse(alert.activeAt ?? "") || first),
    Infinity,
  );
  return (
    <li class="row">
      <div class="head">
        <span class="title">
          <button class="name" aria-expanded={open} onClick={() => setOpen(!open)}>
            <span class={`health ${state}`} title={state}>
              {SHAPE[state]}
            </span>{" "}
            <b>{rule.name}</b>
          </button>
          {alerts.length + count > 0 && <span class="count">{alerts.length || count}</span>}
        </span>
        <span class={rule.state === "firing" ? "settings" : "settings handled"}>
          {rule.labels?.severity && <Severity labels={rule.labels} />}
          {!!rule.duration && (
            <span class="dim">for {formatExactDuration(rule.duration * 1000)}</span>
          )}
        </span>
        <code class="cut">{rule.query}</code>
        <span class="dim timing">
          <Evaluation of={rule} />
        </span>
      </div>
      {rule.lastError && <div class="trouble">{rule.lastError}</div>}
      {rule.beyondRetention && (
        <div class="warn selectors">
          Reads {formatDuration(rule.beyondRetention * 1000)} past the local retention
        </div>
      )}
      {rule.emptySelectors && (
        <div class="warn selectors">
          No series:{" "}
          {rule.emptySelectors.map((selector) => (
            <>
              <code>{selector}</code>,{" "}
            </>
          ))}
          first noticed <Time at={rule.emptySince!} ago />
        </div>
      )}
      <MissingData rule={rule} session={session} />
      {open && (
        <div class="inside">
          <pre class="expr">{rule.query}</pre>
          <Loaded live={details}>{() => <Graph expression={rule.query} fired={fired} />}</Loaded>
          <p>
            <a class="button" href={queryLink(rule.query)}>
              Query
            </a>{" "}
            <a
              class="button"
              href={"#/backtest?" + new URLSearchParams({ file: group.file, group: group.name })}
            >
              Backtest
            </a>
          </p>
          {rule.labels && <LabelList labels={rule.labels} />}
          {rule.annotations && (
            <dl>
              {Object.entries(rule.annotations).map(([name, value]) => (
                <>
                  <dt>{name}</dt>
                  <dd>
                    <LinkedText text={value} />
                  </dd>
                </>
              ))}
            </dl>
          )}
          {alerts.length > 0 && (
            <div class="scroll">
              <table class="rule-alerts">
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
                  <Paged items={alerts} size={200} as="tr">
                    {(alert) => (
                      <tr>
                        <td>
                          {SHAPE[alert.state]} {alert.state}
                        </td>
                        <td>
                          <LabelList labels={inRankOrder(alert.labels)} skip={["alertname"]} />
                        </td>
                        <td>{alert.activeAt && <Time at={alert.activeAt} />}</td>
                        <td>
                          {Number.isFinite(Number(alert.value)) ? Number(alert.value) : alert.value}
                        </td>
                        <td>
                          {session.alerts && (
                            <a class="button" href={labelsLink("why", alert.labels)}>
                              Why
                            </a>
                          )}
                        </td>
                      </tr>
                    )}
                  </Paged>
                </tbody>
              </table>
            </div>
          )}
        </div>
      )}
    </li>
  );
}
