/* The Targets, Service discovery and Alertmanagers pages. Unhealthy targets are listed first,
 * each with its scrape error. */
import { useState } from "preact/hooks";
import { get1, useLive } from "../api";
import { Empty, LabelList, Loaded, Outside, Paged, Search, Time } from "../parts";
import { type Place, go, withParams } from "../router";
import type { Labels, RelabelStep, Target, Targets } from "../types";

const SHAPE = { down: "✖", up: "●", unknown: "?" };

/* Summarizes the errors that several targets share. Errors are grouped by their last part, which
 * is the cause; the earlier parts identify the target. */
function SharedErrors({ targets, place }: { targets: Target[]; place: Place }) {
  const shared = new Map<string, { pool: string; search: string; n: number }>();
  for (const t of targets.filter((x) => x.lastError)) {
    const search = t.lastError.split(": ").pop()!,
      key = `${t.scrapePool}: ${search}`;
    shared.set(key, { pool: t.scrapePool, search, n: (shared.get(key)?.n ?? 0) + 1 });
  }
  const most = [...shared.values()]
    .filter((s) => s.n > 2)
    .sort((a, b) => b.n - a.n)
    .slice(0, 5);
  return (
    <>
      {most.map(({ pool, search, n }) => (
        <p>
          <a class="trouble" href={withParams(place, { pool, search })}>
            {search}: {n} of pool {pool}
          </a>
        </p>
      ))}
    </>
  );
}

export function TargetsPage({ place }: { place: Place }) {
  const pool = place.params.get("pool") ?? place.params.get("scrapePool") ?? "";
  const health = place.params.getAll("health");
  const words = (place.params.get("search") ?? "").toLowerCase();
  const pools = useLive(
    (signal) => get1<{ scrapePools: string[] }>("scrape_pools", signal),
    "pools",
    60_000,
  );
  const query = new URLSearchParams({ state: "active", ...(pool ? { scrapePool: pool } : {}) });
  const live = useLive((signal) => get1<Targets>("targets?" + query, signal), "targets?" + query);
  const has = (t: Target) =>
    (!health.length || health.includes(t.health)) &&
    (!words ||
      `${t.scrapeUrl} ${t.lastError} ${Object.values(t.labels).join(" ")}`
        .toLowerCase()
        .includes(words));
  const order = { down: 0, unknown: 1, up: 2 };
  return (
    <>
      <div class="tools">
        {(["down", "up", "unknown"] as const).map((h) => (
          <button
            aria-pressed={health.includes(h)}
            onClick={() =>
              go(
                withParams(place, {
                  health: health.includes(h) ? health.filter((x) => x !== h) : [...health, h],
                }),
              )
            }
          >
            <span aria-hidden="true">{SHAPE[h]}</span>{" "}
            {live.data?.data.activeTargets.filter((t) => t.health === h).length ?? "–"} {h}
          </button>
        ))}
        <select
          aria-label="Pool"
          value={pool}
          onChange={(e) => go(withParams(place, { pool: e.currentTarget.value, scrapePool: null }))}
        >
          <option value="">all pools</option>
          {pools.data?.data.scrapePools.map((p) => (
            <option>{p}</option>
          ))}
        </select>
        <Search place={place} hint="address, error, label" />
        <a href="service-discovery">Discovery</a>
      </div>
      <SharedErrors targets={live.data?.data.activeTargets ?? []} place={place} />
      <Loaded live={live}>
        {({ data }) => {
          const some = data.activeTargets
            .filter(has)
            .sort(
              (a, b) =>
                order[a.health] - order[b.health] ||
                a.scrapePool.localeCompare(b.scrapePool) ||
                a.scrapeUrl.localeCompare(b.scrapeUrl),
            );
          return some.length ? (
            <ul class="rows">
              <Paged items={some}>
                {(t) => (
                  <li class="row" key={t.scrapePool + t.scrapeUrl}>
                    <div class="head">
                      <span class={`health ${t.health}`}>
                        <span aria-hidden="true">{SHAPE[t.health]}</span> {t.health}
                      </span>
                      <b>{t.scrapePool}</b>
                      <Outside href={t.scrapeUrl}>{t.scrapeUrl}</Outside>
                      <span class="dim">
                        {t.health === "unknown" ? (
                          "not scraped yet"
                        ) : (
                          <>
                            <Time at={t.lastScrape} ago />, took{" "}
                            {(t.lastScrapeDuration * 1000).toFixed(1)} ms, every {t.scrapeInterval}
                          </>
                        )}
                      </span>
                    </div>
                    {t.lastError && <div class="trouble">{t.lastError}</div>}
                    <LabelList labels={t.labels} />
                  </li>
                )}
              </Paged>
            </ul>
          ) : (
            <Empty>
              {data.activeTargets.length
                ? "No target matches."
                : "No targets. Check scrape_configs."}
            </Empty>
          );
        }}
      </Loaded>
    </>
  );
}

/* Shows the effect of each relabeling rule, up to the one that dropped the target. */
function Steps({ pool, labels }: { pool: string; labels: Labels }) {
  const query = new URLSearchParams({ scrapePool: pool, labels: JSON.stringify(labels) });
  const live = useLive(
    (signal) => get1<{ steps: RelabelStep[] }>("targets/relabel_steps?" + query, signal),
    "steps?" + query,
    0,
  );
  return (
    <Loaded live={live}>
      {({ data: { steps } }) => {
        const end = steps.findIndex((s) => !s.keep);
        return (
          <ol>
            {steps.slice(0, end < 0 ? undefined : end + 1).map(({ rule, output, keep }, i) => {
              const before = i ? steps[i - 1].output : labels;
              const changed = Object.fromEntries(
                Object.entries(output).filter(([n, v]) => before[n] !== v),
              );
              return (
                <li>
                  <code>
                    {rule.action}
                    {rule.source_labels && ` ${rule.source_labels.join(", ")} =~ ${rule.regex}`}
                    {rule.target_label && ` → ${rule.target_label}=${rule.replacement}`}
                  </code>{" "}
                  {!keep ? (
                    <b class="trouble">dropped here</b>
                  ) : Object.keys(changed).length ? (
                    <LabelList labels={changed} />
                  ) : (
                    <span class="dim">no change</span>
                  )}
                </li>
              );
            })}
          </ol>
        );
      }}
    </Loaded>
  );
}

function Discovered({
  t,
}: {
  t: { scrapePool?: string; discoveredLabels: Labels; labels: Labels | null };
}) {
  const [open, toggle] = useState(false);
  return (
    <li class="row">
      <details onToggle={(e) => toggle(e.currentTarget.open)}>
        <summary>
          {t.labels ? (
            <span class="health up">● kept</span>
          ) : (
            <span class="health unknown">◌ dropped</span>
          )}{" "}
          <b>{t.scrapePool}</b> {t.discoveredLabels.__address__}
        </summary>
        <LabelList labels={t.discoveredLabels} />
        {t.labels && (
          <p>
            → <LabelList labels={t.labels} />
          </p>
        )}
        {open && <Steps pool={t.scrapePool ?? ""} labels={t.discoveredLabels} />}
      </details>
    </li>
  );
}

export function DiscoveryPage({ place }: { place: Place }) {
  const pool = place.params.get("pool") ?? "";
  const words = (place.params.get("search") ?? "").toLowerCase(),
    states = place.params.getAll("state");
  const has = (t: { discoveredLabels: Labels; labels: Labels | null }) =>
    (!states.length || states.includes(t.labels ? "active" : "dropped")) &&
    JSON.stringify([t.discoveredLabels, t.labels]).toLowerCase().includes(words);
  const query = new URLSearchParams(pool ? { scrapePool: pool } : {});
  const live = useLive((signal) => get1<Targets>("targets?" + query, signal), "discovery?" + query);
  return (
    <Loaded live={live}>
      {({ data }) => (
        <>
          <div class="tools">
            <Search place={place} hint="label or value" />
            <span class="dim">
              {data.activeTargets.length} active, {data.droppedTargets.length} dropped by relabeling
            </span>
          </div>
          <ul class="rows">
            <Paged
              items={[
                ...data.droppedTargets.map((t) => ({ ...t, labels: null as Labels | null })),
                ...data.activeTargets,
              ].filter(has)}
            >
              {(t) => <Discovered t={t} />}
            </Paged>
          </ul>
        </>
      )}
    </Loaded>
  );
}

export function AlertmanagersPage() {
  const live = useLive(
    (signal) =>
      get1<Record<"activeAlertmanagers" | "droppedAlertmanagers", { url: string }[]>>(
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
          {data.activeAlertmanagers.length === 0 && <p>No external Alertmanagers.</p>}
          {data.activeAlertmanagers.map((a) => (
            <p>● {a.url}</p>
          ))}
          {data.droppedAlertmanagers.map((a) => (
            <p class="dim">◌ {a.url}, dropped by relabeling</p>
          ))}
        </section>
      )}
    </Loaded>
  );
}
