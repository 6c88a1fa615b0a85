/* The Why page. It shows the server's step-by-step explanation of why an alert did or did not
 * cause a notification. */
import { useOwn } from "../api";
import { filterOf, filterParams, showFilter } from "../matchers";
import { Empty, LabelList, Loaded, Words } from "../parts";
import { type Place, go, labelsLink, withParams } from "../router";
import type { Labels, Matcher } from "../types";
import { FilterBox } from "./alerts";

interface Step {
  step: string;
  ok: boolean | null;
  text: string;
  route?: number;
}
export interface Why {
  summary: string;
  labels: Labels;
  steps: Step[];
}

/* Makes a route key readable by removing the root route's empty matcher list, with which every
 * key begins. */
const plainRoute = (text: string) =>
  text.replace(/^{}\//, "").replace(/^{} /, "the default ").replace(" -> ", " → ");

export function WhyPage({ place }: { place: Place }) {
  const filter = filterOf(place.query);
  return (
    <>
      <h1>Why</h1>
      <FilterBox
        matchers={filter.matchers}
        rest={filter.rest}
        set={(ms) => go(withParams(place, { filter: showFilter(ms) }))}
      />
      {filter.matchers.length ? (
        <Accounts matchers={filter.matchers} />
      ) : (
        <Empty>Enter an alert's labels. The alert does not have to exist.</Empty>
      )}
    </>
  );
}

export function Accounts({ matchers, which }: { matchers: Matcher[]; which?: string }) {
  return (
    <Loaded live={useOwn<Why[]>("why?" + filterParams(matchers) + (which ? "&" + which : ""))}>
      {(all) =>
        all.map((w) => (
          <article class="card">
            <h2>
              <Words text={w.summary} />
            </h2>
            <LabelList labels={w.labels} />
            <ol class="steps">
              {w.steps.map((s) => (
                <li class={s.ok === false ? "stop" : ""}>
                  <span aria-hidden="true">{s.ok === false ? "✖" : s.ok ? "✓" : "·"}</span>{" "}
                  <b>{s.step}</b>{" "}
                  <span>
                    <Words text={s.step === "route" ? plainRoute(s.text) : s.text} />
                    {s.route !== undefined && (
                      <>
                        {" "}
                        · <a href={"config?route=" + s.route}>in the configuration</a>
                      </>
                    )}
                    {s.step === "rule" && (
                      <>
                        {" "}
                        ·{" "}
                        <a href={"rules?search=" + encodeURIComponent(w.labels.alertname)}>
                          show rule
                        </a>
                      </>
                    )}
                  </span>
                </li>
              ))}
            </ol>
            <p>
              <a href={labelsLink("history", w.labels)}>Alert history</a> ·{" "}
              <a href={labelsLink("routes", w.labels)}>Routing tree</a>
            </p>
          </article>
        ))
      }
    </Loaded>
  );
}
