/* The metrics explorer of the Query page. It searches the metric names, shows the labels of one
 * metric, and builds a selector from the values that the user chooses.
 *
 * A server may have very many names and series, so it does the searching and every request has a
 * limit. */
import { useEffect, useRef, useState } from "preact/hooks";
import { getV1, postV1, useLive } from "../api";
import {
  mergeEqualities,
  equals,
  quoteRegex,
  isSameMatcher,
  formatFilter,
  isKeyword,
} from "../matchers";
import { Empty, Loaded, Paged } from "../parts";
import type { Labels, Matcher, Series } from "../types";

const NAMES_MAX = 1000,
  METADATA_MAX = 5000,
  SERIES_MAX = 2000;

type Metadata = Record<string, { type: string; help: string }[] | undefined>;

/* The series of a counter, histogram or summary may have a suffix that its metadata lacks. */
function metadataOf(all: Metadata | undefined, name: string) {
  const family = [name, name.replace(/_(bucket|count|sum|total)$/, "")].find(
    (n) => all && Object.hasOwn(all, n),
  );
  return family ? all![family]?.[0] : undefined;
}

const selectorOf = (name: string, matchers: Matcher[]) =>
  /^[a-z_:][\w:]*$/i.test(name) && !isKeyword(name)
    ? name + formatFilter(mergeEqualities(matchers))
    : formatFilter([equals("__name__", name), ...mergeEqualities(matchers)]);

export function MetricsExplorer({
  insert,
  close,
}: {
  insert: (selector: string) => void;
  close: () => void;
}) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [text, setText] = useState("");
  const [search, setSearch] = useState("");
  const [metric, setMetric] = useState<string | null>(null);
  useEffect(() => dialog.current?.showModal(), []);
  useEffect(() => {
    const timer = setTimeout(() => setSearch(text.trim()), 150);
    return () => clearTimeout(timer);
  }, [text]);

  const params = new URLSearchParams({ limit: String(NAMES_MAX) });
  const containsWord = (word: string) => ({
    ...equals("__name__", `(?i).*${quoteRegex(word)}.*`),
    isRegex: true,
  });
  if (search) params.set("match[]", formatFilter(search.split(/\s+/).map(containsWord)));
  const names = useLive(
    (signal) => getV1<string[]>("label/__name__/values?" + params, signal),
    search,
    0,
  );
  const metadata = useLive(
    (signal) => getV1<Metadata>("metadata?limit=" + METADATA_MAX, signal),
    "metadata",
    0,
  ).data?.data;

  /* Closing the dialog first lets the expression field take the focus. */
  const choose = (selector: string) => {
    dialog.current?.close();
    insert(selector);
  };
  return (
    <dialog ref={dialog} class="explorer" onClose={close} aria-label="Metrics explorer">
      <h2>
        Metrics explorer
        <button class="close quiet" aria-label="Close" onClick={close}>
          ✕
        </button>
      </h2>
      {metric ? (
        <MetricLabels
          name={metric}
          help={metadataOf(metadata, metric)?.help}
          choose={choose}
          back={() => setMetric(null)}
        />
      ) : (
        <>
          <input
            type="search"
            aria-label="Search metric names"
            placeholder="Search metric names"
            autofocus
            value={text}
            onInput={(e) => setText(e.currentTarget.value)}
          />
          <Loaded live={names}>
            {({ data }) =>
              data.length ? (
                <ul class="plain">
                  <Paged items={data} size={50}>
                    {(name) => {
                      const about = metadataOf(metadata, name);
                      return (
                        <li key={name} class="metric">
                          <span>
                            <button class="cell" onClick={() => setMetric(name)}>
                              {name}
                            </button>{" "}
                            {about && <span class="count">{about.type}</span>}
                            {about && <div class="dim">{about.help}</div>}
                          </span>
                          <button
                            aria-label={`Insert ${name}`}
                            onClick={() => choose(selectorOf(name, []))}
                          >
                            Insert
                          </button>
                        </li>
                      );
                    }}
                  </Paged>
                  {data.length >= NAMES_MAX && (
                    <li class="dim">Only {NAMES_MAX} names are listed. Search to find others.</li>
                  )}
                </ul>
              ) : (
                <Empty>{search ? "No metric name matches." : "No metrics are stored yet."}</Empty>
              )
            }
          </Loaded>
        </>
      )}
    </dialog>
  );
}

/* Returns each label with its values and their numbers of series, most frequent value first. */
function countValues(series: Labels[]): [string, [string, number][]][] {
  const labels = new Map<string, Map<string, number>>();
  for (const [name, value] of series.flatMap((s) => Object.entries(s))) {
    const values = labels.get(name) ?? new Map<string, number>();
    labels.set(name, values.set(value, (values.get(value) ?? 0) + 1));
  }
  labels.delete("__name__");
  return [...labels.keys()]
    .sort()
    .map((name) => [name, [...labels.get(name)!].sort((a, b) => b[1] - a[1])]);
}

function MetricLabels({
  name,
  help,
  choose,
  back,
}: {
  name: string;
  help: string | undefined;
  choose: (selector: string) => void;
  back: () => void;
}) {
  const [matchers, setMatchers] = useState<Matcher[]>([]);

  // The series endpoint would also list the series that have ended.
  const params = { query: selectorOf(name, []), limit: `${SERIES_MAX}` };
  const live = useLive(
    async (signal) => {
      const { data } = await postV1<{ result: Series[] }>("query", params, signal);
      return data.result.map((series) => series.metric);
    },
    name,
    0,
  );
  const selector = selectorOf(name, matchers);
  const insertButton = useRef<HTMLButtonElement>(null);
  useEffect(() => insertButton.current?.focus(), []);

  const valueButton = (matcher: Matcher, count: number) => {
    const isChosen = matchers.some((other) => isSameMatcher(other, matcher));
    const toggle = () =>
      setMatchers(
        isChosen
          ? matchers.filter((other) => !isSameMatcher(other, matcher))
          : [...matchers, matcher],
      );
    return (
      <button aria-pressed={isChosen} onClick={toggle}>
        {matcher.value} <span class="dim">{count}</span>
      </button>
    );
  };
  return (
    <>
      <pre class="expr">{selector}</pre>
      {help && <p class="dim">{help}</p>}
      <div class="tools">
        <button ref={insertButton} class="primary" onClick={() => choose(selector)}>
          Insert
        </button>
        <button onClick={back}>All metrics</button>
      </div>
      <Loaded live={live}>
        {(data) => (
          <>
            <p class="dim">
              {data.length < SERIES_MAX
                ? `The metric has ${data.length} series.`
                : `The counts cover only ${SERIES_MAX} series of the metric.`}{" "}
              {data.length
                ? "Choose values to add them to the selector."
                : "Those that it had have ended."}
            </p>
            <dl>
              {countValues(data).map(([label, values]) => (
                <>
                  <dt>{label}</dt>
                  <dd class="labels">
                    <Paged items={values} size={12} as="div">
                      {([value, count]) => valueButton(equals(label, value), count)}
                    </Paged>
                  </dd>
                </>
              ))}
            </dl>
          </>
        )}
      </Loaded>
    </>
  );
}
