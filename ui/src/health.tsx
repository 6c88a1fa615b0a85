/* Shows the health of the server itself on every page: an indicator in the header, and a banner for
 * faults that make the rest of the page misleading, such as a configuration that was not loaded. */
import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { type Live, SESSION_EXPIRED, getV1, useChangeWarning, useLive, useTocsinApi } from "./api";
import { LogInButton, Severity, summaryOf } from "./parts";
import { alertsLink } from "./router";
import type { Cluster, Groups, Replica, Session } from "./types";
import { shorten } from "./words";

/* Selects the built-in alerts and those of tocsin's monitoring mixin. */
const SERVER_ALERTS = 'alertname=~"Tocsin.+"';
const SERVER_ALERTS_MAX = 3;

/* Returns a replica's display name. Without --cluster.peer-name, the name is 26 random
 * characters that change at every start, so the address is shown instead. */
export const replicaName = (replica: Replica) =>
  /^[\dA-Z]{26}$/.test(replica.name) ? replica.address : replica.name || "this replica";

/* The list also has the replicas that have recently left. */
export const runningCount = (cluster: Cluster) => cluster.replicas.filter(({ up }) => up).length;

export function describeRunning(cluster: Cluster) {
  const verdict = cluster.uncompared ? `, ${cluster.uncompared.count} not compared` : " in sync";
  return `${runningCount(cluster)} replicas${verdict}`;
}

export const useCluster = (session: Session | undefined) =>
  useTocsinApi<Cluster>(session?.alerts ? "cluster" : null, 5_000);

const rankOf = (replica: Replica & { problemRank?: number }) => replica.problemRank ?? 0;

/* Names the replica with the worst problem, or reports that there is none. The advice after a semicolon
 * is left to the Status page. */
export function ClusterIndicator({ cluster: { data, error } }: { cluster: Live<Cluster> }) {
  /* A new silence takes a moment to replicate, so a difference in silences is reported only if
   * two consecutive responses show it. */
  const responses = useRef<(Cluster | undefined)[]>([]);
  if (responses.current[0] !== data) responses.current = [data, responses.current[0]];
  if (error?.message === SESSION_EXPIRED) return <LogInButton />;
  if (error)
    return (
      <span class="pill trouble" title={error.message}>
        <span aria-hidden="true">✖</span> Server unreachable
      </span>
    );
  if (!data || (data.consistent && runningCount(data) < 2)) return null;
  const unhealthy = data.replicas
    .filter((replica) => replica.problems.length)
    .sort((a, b) => rankOf(a) - rankOf(b));
  if (
    unhealthy.length &&
    responses.current[1]?.consistent &&
    unhealthy.every((replica) => replica.problems.join() === "has different silences")
  )
    return (
      <a class="pill" href="#/status">
        Replicas are syncing
      </a>
    );
  return unhealthy.length ? (
    <a class="pill trouble" href="#/status">
      <span aria-hidden="true">✖</span> {replicaName(unhealthy[0])}{" "}
      {unhealthy[0].problems[0].split(";")[0]}
      {unhealthy.length > 1 && `, ${unhealthy.length - 1} more`}
    </a>
  ) : (
    <a class="pill" href="#/status">
      {!data.uncompared && <span aria-hidden="true">✓</span>} {describeRunning(data)}
    </a>
  );
}

const Notice = ({ severity, children }: { severity: string; children: ComponentChildren }) => (
  <p>
    <Severity labels={{ severity }} /> <span>{children}</span>
  </p>
);

/* Reports a change that was not saved, failed reloads on any replica, and the server's own alerts
 * unless they are silenced. */
export function Banner({ session, cluster }: { session: Session; cluster: Cluster | undefined }) {
  /* Without the Alertmanager component, the server has no cluster status and stores no alerts. */
  const runtime = useLive(
    session.alerts
      ? null
      : (signal) => getV1<{ reloadConfigSuccess: boolean }>("status/runtimeinfo", signal),
    "reload",
  ).data?.data;
  const params = new URLSearchParams({
    filter: SERVER_ALERTS,
    by: "alertname,receiver,severity",
    silenced: "false",
  });
  params.set("limit", String(SERVER_ALERTS_MAX));
  const alerts = useTocsinApi<Groups>(session.alerts ? "groups?" + params : null, 30_000).data;

  // The user may have made the change far down in a list.
  const [warning, dismissWarning] = useChangeWarning();
  useEffect(() => {
    if (warning) scrollTo(0, 0);
  }, [warning]);

  const failed = cluster?.replicas.filter((replica) => replica.up && replica.reloadFailed) ?? [];
  return (
    <aside class="banner" aria-label="Server problems" aria-live="polite">
      {warning && (
        <Notice severity="warning">
          {warning} <button onClick={dismissWarning}>Dismiss</button>
        </Notice>
      )}
      {session.shadow && (
        <Notice severity="info">
          <b>This server is a shadow.</b> The notifications that it shows were not sent.{" "}
          <a href="#/shadow">Compare them with production</a>
        </Notice>
      )}
      {(failed.length > 0 || runtime?.reloadConfigSuccess === false) && (
        <Notice severity="error">
          <b>
            The last configuration reload failed
            {cluster && cluster.replicas.length > 1 && ` on ${failed.map(replicaName).join(", ")}`}.
          </b>{" "}
          The affected component has not applied the change. The server log has the error.
        </Notice>
      )}
      {alerts?.groups.map(({ labels, severities, examples: [alert] }) => (
        <Notice severity={severities[0] ?? ""}>
          <a href={`#/alert/${alert.fingerprint}`}>
            <b>{labels.alertname}</b>
          </a>{" "}
          {shorten(summaryOf(alert.annotations))}
        </Notice>
      ))}
      {alerts && alerts.groupsTotal > alerts.groups.length && (
        <p>
          <a href={alertsLink(`{${SERVER_ALERTS}}`, "&inhibited=true&muted=true")}>
            Show all {alerts.groupsTotal} alerts about tocsin
          </a>
        </p>
      )}
    </aside>
  );
}
