/* The Why page. It shows the server's step-by-step explanation of why an alert did or did not
 * cause a notification. */
import { useTocsinApi } from "../api";
import { filterOf, filterParams, formatFilter } from "../matchers";
import { Empty, LabelList, Loaded, ServerText } from "../parts";
import { type Place, navigate, labelsLink, withParams } from "../router";
import type { Labels, Matcher } from "../types";
import { FilterBox } from "./alerts";

interface Step {
  step: string;
  ok: boolean | null;
  text: string;
  route?: number;
}
interface Why {
  summary: string;
  labels: Labels;
  steps: Step[];
}

/* Makes a route key readable by removing the root route's empty matcher list, with which every
 * key begins. */
const plainRoute = (text: string) =>
  text.replace(/^{}\//, "").replace(/^{} /, "the default ").replace(" -> ", " → ");

function shapeOf({ ok }: Step): string {
  if (ok === null) return "·";
  return ok ? "✓" : "✖";
}

export function WhyPage({ place }: { place: Place }) {
  const filter = filterOf(place.query);
  return (
    <>
      <h1>Why</h1>
      <FilterBox
        matchers={filter.matchers}
        rest={filter.rest}
        setMatchers={(matchers) => navigate(withParams(place, { filter: formatFilter(matchers) }))}
      />
      {filter.matchers.length ? (
        <Explanations matchers={filter.matchers} />
      ) : (
        <Empty>Enter an alert's labels. The alert does not have to exist.</Empty>
      )}
    </>
  );
}

export function Explanations({
  matchers,
  fingerprintParam,
}: {
  matchers: Matcher[];
  fingerprintParam?: string;
}) {
  return (
    <Loaded
      live={useTocsinApi<Why[]>(
        "why?" + filterParams(matchers) + (fingerprintParam ? "&" + fingerprintParam : ""),
      )}
    >
      {(all) =>
        all.map((explanation) => (
          <article class="card">
            <h2>
              <ServerText text={explanation.summary} />
            </h2>
            <LabelList labels={explanation.labels} />
            <ol class="steps">
              {explanation.steps.map((step) => (
                <li class={step.ok === false ? "stop" : ""}>
                  <span aria-hidden="true">{shapeOf(step)}</span> <b>{step.step}</b>{" "}
                  <span>
                    <ServerText text={step.step === "route" ? plainRoute(step.text) : step.text} />
                    {step.route !== undefined && (
                      <>
                        {" "}
                        · <a href={"config?route=" + step.route}>in the configuration</a>
                      </>
                    )}
                    {step.step === "rule" && (
                      <>
                        {" "}
                        ·{" "}
                        <a
                          href={"rules?search=" + encodeURIComponent(explanation.labels.alertname)}
                        >
                          show rule
                        </a>
                      </>
                    )}
                  </span>
                </li>
              ))}
            </ol>
            <p>
              <a href={labelsLink("history", explanation.labels)}>Alert history</a> ·{" "}
              <a href={labelsLink("routes", explanation.labels)}>Routing tree</a>
            </p>
          </article>
        ))
      }
    </Loaded>
  );
}
