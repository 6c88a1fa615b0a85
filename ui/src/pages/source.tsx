/* Links to the server that generated an alert, and graphs of the alert's expression.
 *
 * An expression from a generatorURL is only evaluated here if this server has the data behind the
 * alert. That is the case if the URL points to this server, or if this server evaluates the same
 * rule and the rule is active, as on the other replicas of a cluster. */
import "./alert_views";
import { getV1, useLive } from "../api";
import { equals, formatFilter } from "../matchers";
import { Graph, ExternalLink } from "../parts";
import { absoluteUrl } from "../router";
import { HOUR_MS, formatIso, now } from "../time";
import type { Alert, RuleGroup, Series, Session } from "../types";

const RULE_NAMES_MAX = 50;

/* What a link needs of an alert. The record of a past incident has it too. */
export type Source = Pick<Alert, "labels" | "startsAt" | "generatorURL">;
export type IsLocal = (alert: Source) => boolean;

const generatorParams = (alert: Source) => new URLSearchParams(alert.generatorURL?.split("?")[1]);
const expressionOf = (alert: Source) => generatorParams(alert).get("g0.expr");
const pointsHere = (alert: Source) =>
  alert.generatorURL?.split("?")[0].replace(/[^/]*$/, "") === absoluteUrl(".");

/* Returns a function that reports whether the expression of one of `alerts` can be evaluated here.
 * `wasActive` says that their rule was active here when they fired. */
export function useIsLocal(alerts: Source[], session: Session, wasActive = false): IsLocal {
  const names = [
    ...new Set(
      alerts
        .filter((alert) => expressionOf(alert) && !pointsHere(alert))
        .map((alert) => alert.labels.alertname),
    ),
  ].sort();
  const path =
    "rules?type=alert&exclude_alerts=true&" +
    new URLSearchParams(names.slice(0, RULE_NAMES_MAX).map((name) => ["rule_name[]", name]));
  const live = useLive(
    session.metrics && names.length
      ? (signal) => getV1<{ groups: RuleGroup[] }>(path, signal)
      : null,
    path,
    60_000,
  );
  const rules =
    live.data?.data.groups
      .flatMap((group) => group.rules)
      .filter((rule) => wasActive || rule.state !== "inactive") ?? [];
  return (alert) =>
    session.metrics &&
    (pointsHere(alert) ||
      rules.some(
        (rule) => rule.name === alert.labels.alertname && rule.query === expressionOf(alert),
      ));
}

/* Like SourceLink, for an incident that may have ended long ago. */
export function PastSourceLink({ alert, session }: { alert: Source; session: Session }) {
  const selector = formatFilter([equals("alertname", alert.labels.alertname ?? "")]);
  const time = Date.parse(alert.startsAt) / 1000 + 300;
  const path =
    "query?" +
    new URLSearchParams({ query: `count(count_over_time(ALERTS${selector}[10m] @ ${time}))` });
  const isNeeded = session.metrics && !!expressionOf(alert) && !pointsHere(alert);
  const { data } = useLive(
    isNeeded ? (signal) => getV1<{ result: Series[] }>(path, signal) : null,
    path,
    0,
  );
  const isLocal = useIsLocal([alert], session, !!data?.data.result.length);
  return <SourceLink alert={alert} isLocal={isLocal} />;
}

/* Draws the expression that all of `alerts` share. Draws nothing if they differ or the data is on another server. */
export function AlertGraph({ alerts, isLocal }: { alerts: Alert[]; isLocal: IsLocal }) {
  const expression = alerts.length ? expressionOf(alerts[0]) : null;
  if (!expression || !alerts.every((alert) => expressionOf(alert) === expression && isLocal(alert)))
    return null;
  return (
    <Graph
      expression={expression}
      alerts={alerts.map((alert) => alert.labels)}
      fired={Math.min(...alerts.map((alert) => Date.parse(alert.startsAt)))}
    />
  );
}

/* Links to the alert's source, and to its rule if this server has it. An expression opens as a graph
 * around the time at which the alert started. */
export function SourceLink({ alert, isLocal }: { alert: Source; isLocal: IsLocal }) {
  if (!alert.generatorURL?.startsWith("http")) return null;
  if (!expressionOf(alert)) return <ExternalLink href={alert.generatorURL}>Source</ExternalLink>;

  const params = generatorParams(alert),
    end = Date.parse(alert.startsAt) + HOUR_MS;
  params.set("g0.tab", "0");
  params.set("g0.range_input", "2h");
  if (end < now()) params.set("g0.end_input", formatIso(end).slice(0, 19).replace("T", " "));
  return isLocal(alert) ? (
    <>
      <a href={"query?" + params}>Graph</a>{" "}
      <a href={"rules?search=" + encodeURIComponent(alert.labels.alertname)}>Rule</a>
    </>
  ) : (
    <ExternalLink href={`${alert.generatorURL.split("?")[0]}?${params}`}>Graph</ExternalLink>
  );
}
