/* The Targets, Service discovery and Alertmanagers pages. Unhealthy targets are listed first,
 * each with its scrape error. */
import "../preloaded";
import { useState } from "preact/hooks";
import { getV1, useLive } from "../api";
import { Empty, LabelList, Loaded, ExternalLink, Paged, Search, Time } from "../parts";
import { type Place, navigate, withParams } from "../router";
import { searchFor } from "../search";
import type { Labels, RelabelStep, Target, Targets } from "../types";

const SHAPE = { down: "✖", up: "✓", unknown: "?" };

/* Summarizes the errors that several targets share. Errors are grouped by their last part, which
 * is the cause; the earlier parts identify the target. */
function SharedErrors({ targets, place }: { targets: Target[]; place: Place }) {
  const shared = new Map<string, { pool: string; search: string; count: number }>();
  for (const target of targets.filter((x) => x.lastError)) {
    const search = target.lastError.split(": ").pop()!,
      key = `${target.scrapePool}: ${search}`;
    shared.set(key, { pool: target.scrapePool, search, count: (shared.get(key)?.count ?? 0) + 1 });
  }
  const mostCommon = [...shared.values()]
    .filter((s) => s.count > 2)
    .sort((a, b) => b.count - a.count);
  return (
    <Paged items={mostCommon} size={5} as="div">
      {({ pool, search, count }) => (
        <p>
          <a class="trouble" href={withParams(place, { pool, search })}>
            {search}: {count} of pool {pool}
          </a>
        </p>
      )}
    </Paged>
  );
}

/* Returns the test of the Service discovery page for a search. */
function discoverySearch(search: string | null) {
  const isFound = searchFor(search);
  return ({ discoveredLabels, labels }: { discoveredLabels: Labels; labels?: Labels | null }) =>
    isFound(JSON.stringify([discoveredLabels, labels]), {
      instance: discoveredLabels.__address__,
      ...discoveredLabels,
      ...labels,
    });
}

/* Says that a search also finds dropped targets, which an active one with a similar name would hide.
 * Their list can be large, so it is not refreshed. */
function DroppedMatches({ pool, search }: { pool: string; search: string }) {
  const query = new URLSearchParams({ state: "dropped", ...(pool && { scrapePool: pool }) });
  const { data } = useLive((signal) => getV1<Targets>("targets?" + query, signal), pool, 0);
  const count = data?.data.droppedTargets.filter(discoverySearch(search)).length;
  return count ? (
    <p class="warn">
      The search also matches {count === 1 ? "1 target" : `${count} targets`} that relabeling
      dropped.{" "}
      <a href={"service-discovery?" + new URLSearchParams({ pool, search, state: "dropped" })}>
        See why
      </a>
    </p>
  ) : null;
}

export function TargetsPage({ place }: { place: Place }) {
  const pool = place.params.get("pool") ?? place.params.get("scrapePool") ?? "";
  const health = place.params.getAll("health");
  const search = place.params.get("search") ?? "";
  const isFound = searchFor(search);
  const pools = useLive(
    (signal) => getV1<{ scrapePools: string[] }>("scrape_pools", signal),
    "pools",
    60_000,
  );
  const query = new URLSearchParams({
    state: "active",
    invalid: "true",
    ...(pool && { scrapePool: pool }),
  });
  const live = useLive((signal) => getV1<Targets>("targets?" + query, signal), "targets?" + query);
  const matchesFilter = (target: Target) =>
    (!health.length || health.includes(target.health)) &&
    isFound(
      `${target.scrapeUrl} ${target.lastError} ${Object.values(target.labels).join(" ")}`,
      target.labels,
    );
  const invalidCount = live.data?.data.invalidTargets?.length ?? 0;
  const isUnknownPool = !!pool && pools.data?.data.scrapePools.includes(pool) === false;
  const order = { down: 0, unknown: 1, up: 2 };
  return (
    <>
      <div class="tools">
        {(["down", "up", "unknown"] as const).map((state) => (
          <button
            aria-pressed={health.includes(state)}
            onClick={() =>
              navigate(
                withParams(place, {
                  health: health.includes(state)
                    ? health.filter((x) => x !== state)
                    : [...health, state],
                }),
              )
            }
          >
            <span aria-hidden="true">{SHAPE[state]}</span>{" "}
            {live.data?.data.activeTargets.filter((target) => target.health === state).length ??
              "–"}{" "}
            {state}
          </button>
        ))}
        <select
          aria-label="Pool"
          value={pool}
          onChange={(e) =>
            navigate(withParams(place, { pool: e.currentTarget.value, scrapePool: null }))
          }
        >
          <option value="">all pools</option>
          {isUnknownPool && <option>{pool}</option>}
          {pools.data?.data.scrapePools.map((p) => (
            <option>{p}</option>
          ))}
        </select>
        <Search place={place} hint="address, error, label" />
      </div>
      {invalidCount > 0 && (
        <p class="warn">
          {invalidCount === 1 ? "1 target is" : `${invalidCount} targets are`} invalid after
          relabeling, and not scraped.{" "}
          <a href={"service-discovery?" + new URLSearchParams({ pool })}>See why</a>
        </p>
      )}
      {search.trim() && !isUnknownPool && <DroppedMatches pool={pool} search={search} />}
      <SharedErrors targets={live.data?.data.activeTargets ?? []} place={place} />
      <Loaded live={live}>
        {({ data }) => {
          if (isUnknownPool)
            return <Empty title={`No pool is named “${pool}”`}>Choose another one.</Empty>;
          const listed = data.activeTargets
            .filter(matchesFilter)
            .sort(
              (a, b) =>
                order[a.health] - order[b.health] ||
                a.scrapePool.localeCompare(b.scrapePool) ||
                a.scrapeUrl.localeCompare(b.scrapeUrl),
            );
          return listed.length ? (
            <ul class="rows">
              <Paged items={listed}>
                {(target) => (
                  <li class="row" key={target.scrapePool + target.scrapeUrl}>
                    <div class="head">
                      <span class={`health ${target.health}`}>
                        <span aria-hidden="true">{SHAPE[target.health]}</span> {target.health}
                      </span>
                      <b>{target.scrapePool}</b>
                      <ExternalLink href={target.scrapeUrl}>{target.scrapeUrl}</ExternalLink>
                      <span class="dim timing">
                        {target.health === "unknown" ? (
                          "not scraped yet"
                        ) : (
                          <>
                            <Time at={target.lastScrape} ago />, took{" "}
                            {(target.lastScrapeDuration * 1000).toFixed(1)} ms, every{" "}
                            {target.scrapeInterval}
                          </>
                        )}
                      </span>
                    </div>
                    {target.lastError && <div class="trouble">{target.lastError}</div>}
                    <LabelList labels={target.labels} />
                  </li>
                )}
              </Paged>
            </ul>
          ) : (
            <Empty title={data.activeTargets.length ? "No target matches" : "No targets"}>
              {data.activeTargets.length > 0 && "Clear the search, or select other states."}
              {pools.data?.data.scrapePools.length === 0 ? (
                "Add scrape_configs to the configuration, and reload it."
              ) : (
                <a href={"service-discovery?" + new URLSearchParams({ pool, search })}>
                  Look for targets that relabeling dropped
                </a>
              )}
            </Empty>
          );
        }}
      </Loaded>
    </>
  );
}

/* Describes a rule with the fields that its action uses. */
function describeRule(rule: RelabelStep["rule"]): string {
  const { action, regex, target_label: target, replacement } = rule;
  const sources = rule.source_labels?.join(", ") ?? "";
  switch (action) {
    case "keep":
    case "drop":
      return `${action} ${sources} =~ ${regex}`;
    case "keepequal":
    case "dropequal":
      return `${action} ${sources} = ${target}`;
    case "hashmod":
      return `${action} ${sources} mod ${rule.modulus} → ${target}`;
    case "lowercase":
    case "uppercase":
      return `${action} ${sources} → ${target}`;
    case "labeldrop":
    case "labelkeep":
      return `${action} ${regex}`;
    case "labelmap":
      return `${action} ${regex} → ${replacement}`;
    default:
      return `${action}${sources && ` ${sources} =~ ${regex}`} → ${target}=${replacement}`;
  }
}

function StepEffect({ step: { keep, output }, before }: { step: RelabelStep; before: Labels }) {
  if (!keep) return <b class="trouble">dropped here</b>;
  const changed = Object.entries(output).filter(([name, value]) => before[name] !== value);
  const removed = Object.keys(before).filter(
    (name) => before[name] && !Object.hasOwn(output, name),
  );
  if (changed.length + removed.length === 0) return <span class="dim">no change</span>;
  return (
    <>
      <LabelList labels={Object.fromEntries(changed)} />{" "}
      {removed.length > 0 && <span class="warn">removes {removed.join(", ")}</span>}
    </>
  );
}

/* Shows the effect of each relabeling rule, up to the one that dropped the target. */
function RelabelSteps({ pool, labels }: { pool: string; labels: Labels }) {
  const query = new URLSearchParams({ scrapePool: pool, labels: JSON.stringify(labels) });
  const live = useLive(
    (signal) => getV1<{ steps: RelabelStep[] }>("targets/relabel_steps?" + query, signal),
    "steps?" + query,
    0,
  );
  return (
    <Loaded live={live}>
      {({ data: { steps } }) => {
        const end = steps.findIndex((s) => !s.keep);
        return (
          <ol>
            {steps.slice(0, end < 0 ? undefined : end + 1).map((step, i) => (
              <li>
                <code>{describeRule(step.rule)}</code>{" "}
                <StepEffect step={step} before={i ? steps[i - 1].output : labels} />
              </li>
            ))}
          </ol>
        );
      }}
    </Loaded>
  );
}

function DiscoveredTarget({
  target,
}: {
  target: { scrapePool?: string; discoveredLabels: Labels; labels: Labels | null; error?: string };
}) {
  const [open, setOpen] = useState(false);
  return (
    <li class="row">
      <details onToggle={(e) => setOpen(e.currentTarget.open)}>
        <summary>
          {target.labels ? (
            <span class="health up">✓ kept</span>
          ) : (
            <span class={target.error ? "health down" : "health unknown"}>
              {target.error ? "✖ invalid" : "dropped"}
            </span>
          )}{" "}
          <b>{target.scrapePool}</b> {target.discoveredLabels.__address__}{" "}
          {target.error && <span class="trouble">{target.error}</span>}
        </summary>
        <LabelList labels={target.discoveredLabels} />
        {target.labels && (
          <p>
            → <LabelList labels={target.labels} />
          </p>
        )}
        {open && <RelabelSteps pool={target.scrapePool ?? ""} labels={target.discoveredLabels} />}
      </details>
    </li>
  );
}

function describeCounts(targets: Targets, pool: string): string {
  const listed = targets.droppedTargets.length;
  const counts = targets.droppedTargetCounts ?? {};
  const dropped = pool ? (counts[pool] ?? 0) : Object.values(counts).reduce((a, b) => a + b, 0);
  let text = `${targets.activeTargets.length} active, `;
  if (targets.invalidTargets?.length) text += `${targets.invalidTargets.length} invalid, `;
  text += `${Math.max(dropped, listed)} dropped by relabeling`;
  return dropped > listed ? `${text}, of which keep_dropped_targets lists ${listed}` : text;
}

export function DiscoveryPage({ place }: { place: Place }) {
  const pool = place.params.get("pool") ?? "";
  const isFound = discoverySearch(place.params.get("search")),
    states = place.params.getAll("state");
  const matchesFilter = (target: { discoveredLabels: Labels; labels: Labels | null }) =>
    (!states.length || states.includes(target.labels ? "active" : "dropped")) && isFound(target);
  const query = new URLSearchParams({ invalid: "true", ...(pool && { scrapePool: pool }) });
  const live = useLive(
    (signal) => getV1<Targets>("targets?" + query, signal),
    "discovery?" + query,
  );
  const { activeTargets = [], droppedTargets = [], invalidTargets = [] } = live.data?.data ?? {};
  const all = [
    ...[...invalidTargets, ...droppedTargets].map((target) => ({ ...target, labels: null })),
    ...activeTargets,
  ];
  const listed = all.filter(matchesFilter);
  return (
    <Loaded live={live}>
      {({ data }) => (
        <>
          <div class="tools">
            <Search place={place} hint="label or value" />
            <span class="dim">{describeCounts(data, pool)}</span>
          </div>
          {(pool || states.length > 0) && (
            <p class="pager">
              Only {states.join(" and ")} targets{pool && ` of the pool ${pool}`}.
              <a href={withParams(place, { pool: null, state: null })}>Show the others</a>
            </p>
          )}
          {listed.length > 0 ? (
            <ul class="rows">
              <Paged items={listed}>{(target) => <DiscoveredTarget target={target} />}</Paged>
            </ul>
          ) : (
            <Empty title={all.length ? "No target matches" : "No targets were discovered"}>
              {all.length ? "Clear the search." : "Check scrape_configs in the configuration."}
            </Empty>
          )}
        </>
      )}
    </Loaded>
  );
}

export function AlertmanagersPage() {
  const live = useLive(
    (signal) =>
      getV1<Record<"activeAlertmanagers" | "droppedAlertmanagers", { url: string }[]>>(
        "alertmanagers",
        signal,
      ),
    "alertmanagers",
  );
  return (
    <Loaded live={live}>
      {({ data }) => (
        <section class="card">
          <h1>Alertmanagers</h1>
          {data.activeAlertmanagers.length === 0 && (
            <p>
              No external Alertmanagers. To send alerts to others, list them under{" "}
              <code>alerting</code> in the configuration.
            </p>
          )}
          {data.activeAlertmanagers.map((a) => (
            <p>✓ {a.url}</p>
          ))}
          {data.droppedAlertmanagers.map((a) => (
            <p class="dim">{a.url}, dropped by relabeling</p>
          ))}
        </section>
      )}
    </Loaded>
  );
}
