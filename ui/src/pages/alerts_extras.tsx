/* The parts of the alert list that only a filtered or an empty list needs. They are loaded on
 * demand, so that the first alerts are drawn sooner. */
import "../preloaded";
import { get, useTocsinApi } from "../api";
import { fromLabels, isSameMatcher } from "../matchers";
import { Time, alertsCount } from "../parts";
import { IfMaySilence, isInScope, useScopes } from "../roles";
import { formatDuration, now } from "../time";
import type { GroupAlerts, Groups, HistoryEvent, Matcher, Session, SilenceTarget } from "../types";
import { ACK_ALERTS_MAX, AckButton, type LoadAlerts } from "./ack";

/* Acknowledges or silences all alerts that `params` select, on every page. Both open a dialog with a
 * preview. `typed` are the matchers of a selection that is not narrowed by text or receiver. */
export function BulkActions({
  params,
  typed,
  session,
  silence,
  reload,
}: {
  params: URLSearchParams;
  typed: Matcher[] | undefined;
  session: Session;
  silence: (target: SilenceTarget) => void;
  reload: () => void;
}) {
  // Grouped by no label, the selection is one group.
  const query = new URLSearchParams(params);
  query.set("by", "");
  const all = useTocsinApi<Groups>(`groups?${query}&brief=true`, 30_000).data?.groups[0];
  const scopes = useScopes();
  if (!all) return null;

  // A scope that has all of the alerts does not change the selection, so its matchers can be added.
  const required = fromLabels(scopes.find((scope) => isInScope([scope], all.common)) ?? {});
  const missing = required.filter((a) => !typed?.some((b) => isSameMatcher(a, b)));

  const path = `alerts?${query}&group=${all.id}`;
  query.set("acknowledged", "false");
  const loadUnacknowledged: LoadAlerts = (signal) =>
    get<GroupAlerts>(
      `api/v2/tocsin/alerts?${query}&group=${all.id}&limit=${ACK_ALERTS_MAX}`,
      signal,
    );
  return (
    <IfMaySilence common={all.common} varying={all.varying}>
      <div class="bulk">
        <span>{alertsCount(all.count)} selected</span>
        {all.states.acknowledged < all.count && (
          <AckButton
            title="Ack all"
            load={loadUnacknowledged}
            path={path}
            session={session}
            done={reload}
          />
        )}
        <button onClick={() => silence({ path, typed: typed && [...typed, ...missing] })}>
          Silence all
        </button>
      </div>
    </IfMaySilence>
  );
}

/* Says when a sender last reported, because a broken sender also leaves the list empty. The store
 * keeps a resolved alert only for a while, and the history then has its end. */
export function LastReport({ at }: { at: string | undefined }) {
  const history = useTocsinApi<{ events: HistoryEvent[] }>(at ? null : "events?kind=alert&limit=1");
  const recorded = history.data?.events[0]?.at;
  if (at)
    return (
      <>
        A sender last reported <Time at={at} ago />. <a href="#/history">Show the history</a>
      </>
    );
  if (recorded)
    return (
      <>
        No sender has reported an alert for {formatDuration(now() - Date.parse(recorded))}.{" "}
        <a href="#/history?span=1w">Show the history</a>
      </>
    );
  return history.data ? (
    <>
      There is no record that any sender has reported an alert. Check the <code>alerting</code>{" "}
      section of Prometheus, or try <code>tocsinctl alert add Test</code>.
    </>
  ) : null;
}
