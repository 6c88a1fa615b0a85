/* The expression editor: CodeMirror with the PromQL extension. It is mounted in a shadow root,
 * where the Content-Security-Policy permits its style sheets. */
import "./preloaded";
import {
  type Completion,
  type CompletionContext,
  acceptCompletion,
  autocompletion,
  closeBrackets,
  closeBracketsKeymap,
  insertCompletionText,
  moveCompletionSelection,
} from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap, insertNewline } from "@codemirror/commands";
import {
  HighlightStyle,
  bracketMatching,
  syntaxHighlighting,
  syntaxTree,
} from "@codemirror/language";
import { lintKeymap } from "@codemirror/lint";
import { EditorState, Prec } from "@codemirror/state";
import { EditorView, keymap, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { type PrometheusClient, PromQLExtension } from "@prometheus-io/codemirror-promql";
import { numberTerms } from "@prometheus-io/codemirror-promql/dist/esm/complete/promql.terms";
import { labelMatchersToString } from "@prometheus-io/codemirror-promql/dist/esm/parser";
import { getV1 } from "./api";
import { formatMatcher, isKeyword, quoteRegex } from "./matchers";

const NAMES_MAX = "5000";

/* Why a request of the current completion has failed, or "". */
let failure = "";

const fetchStrings = async (path: string, match = ""): Promise<string[]> => {
  const params = new URLSearchParams({ limit: NAMES_MAX });
  if (match && match !== "{}") params.set("match[]", match);
  try {
    return (await getV1<string[]>(`${path}?${params}`)).data;
  } catch (e) {
    failure = (e as Error).message;
    return [];
  }
};

let metadata: ReturnType<PrometheusClient["metricMetadata"]> | undefined;

const containing = (name: string, text: string) =>
  formatMatcher({ name, value: `.*${quoteRegex(text)}.*`, isEqual: true, isRegex: true });

/* The part of a label value that has been typed, which the extension does not pass to the client. */
let typedValue = "";

/* Provides completion data. Metric names are requested with the typed text and a limit, because
 * a server may have 150,000 of them. */
const client: PrometheusClient = {
  labelNames: (metric) => fetchStrings("labels", metric),
  labelValues: async (name, metric, matchers) => {
    const path = `label/${encodeURIComponent(name)}/values`;
    const selector = labelMatchersToString(metric ?? "", matchers, name);
    const all = await fetchStrings(path, selector);
    if (all.length < Number(NAMES_MAX) || !typedValue) return all;
    const start = selector.endsWith("}") ? selector.slice(0, -1) : selector + "{";
    return fetchStrings(
      path,
      `${start}${start.endsWith("{") ? "" : ","}${containing(name, typedValue)}}`,
    );
  },
  metricMetadata: () => {
    metadata ??= getV1<Record<string, { type: string; help: string; unit: string }[]>>(
      "metadata?limit=" + NAMES_MAX,
    ).then(
      (response) => response.data,
      (e: Error) => {
        failure = e.message;
        metadata = undefined;
        return {};
      },
    );
    return metadata;
  },
  series: async (metric, matchers) =>
    (
      await getV1<Record<string, string>[]>(
        `series?limit=100&match[]=${encodeURIComponent(labelMatchersToString(metric, matchers))}`,
      )
    ).data.map((labels) => new Map(Object.entries(labels))),
  metricNames: (typed) =>
    fetchStrings("label/__name__/values", typed && `{${containing("__name__", typed)}}`),
  flags: async () => ({}),
};

/* Makes the completion of a name such as http-requests insert it in quotes, which PromQL requires. */
function withQuotes(option: Completion, isMetric: boolean): Completion {
  const plain = isMetric ? /^[\p{L}_:][\p{L}\w:.]*$/u : /^[\p{L}_][\p{L}\w.]*$/u;
  const isPlain = plain.test(option.label) && !(isMetric && isKeyword(option.label));
  if (option.type !== "constant" || isPlain || numberTerms.some((term) => term === option))
    return option;
  const apply = (view: EditorView, _: Completion, from: number, to: number) => {
    const hasBraces = isMetric && view.state.sliceDoc(to, to + 1) === "{";
    let text = JSON.stringify(option.label);
    if (isMetric) text = hasBraces ? `{${text}, ` : `{${text}}`;
    view.dispatch(insertCompletionText(view.state, text, from, to + Number(hasBraces)));
  };
  return { ...option, apply };
}

/* Completes a name in quotes, as in {"http.server.duration"}, which the extension does not. Returns
 * null elsewhere. */
async function completeQuotedName({ state, pos }: CompletionContext) {
  const { from, to, parent } = syntaxTree(state).resolveInner(pos, -1);
  const quote = state.sliceDoc(from, from + 1);
  const isClosed = to > from + 1 && state.sliceDoc(to - 1, to) === quote;
  if (parent?.name !== "QuotedLabelName" || (isClosed && pos === to)) return null;

  const mayBeMetric =
    parent.parent?.name === "LabelMatchers" && !parent.parent.parent?.getChild("Identifier");
  const names = await Promise.all([
    mayBeMetric ? client.metricNames(state.sliceDoc(from + 1, pos)) : [],
    client.labelNames(),
  ]);
  const apply = (view: EditorView, { label }: Completion) =>
    view.dispatch(
      insertCompletionText(view.state, JSON.stringify(label), from, isClosed ? to : pos),
    );
  return {
    from: from + 1,
    options: names.flat().map((label) => ({ label, type: "constant", apply })),
  };
}

const highlighting = HighlightStyle.define([
  { tag: tags.keyword, color: "var(--link)" },
  { tag: tags.function(tags.variableName), color: "var(--link)" },
  { tag: tags.string, color: "var(--ok)" },
  { tag: tags.number, color: "var(--warning)" },
  { tag: tags.labelName, color: "var(--dim)" },
  { tag: tags.operator, color: "var(--text)" },
  { tag: tags.invalid, color: "var(--critical)" },
]);

/* Mounts an editor with the initial `text`. Enter calls `run` with the current text, and the user's
 * edits call `changed`. Each completion calls `completed` with the reason if a request has failed,
 * and otherwise with "". */
export function createEditor(
  host: HTMLElement,
  text: string,
  { run, changed, completed }: Record<"run" | "changed" | "completed", (text: string) => void>,
) {
  const shadow = host.shadowRoot ?? host.attachShadow({ mode: "open" });
  const promql = new PromQLExtension()
    .activateCompletion(true)
    .activateLinter(true)
    .setComplete({ remote: client });
  const complete = async (context: CompletionContext) => {
    if (!context.explicit && context.matchBefore(/\)/)) return null;
    typedValue = context.matchBefore(/["'`][^"'`]*/)?.text.slice(1) ?? "";
    failure = "";
    const quoted = await completeQuotedName(context);
    const found = quoted ?? (await promql.getComplete().promQL(context));
    completed(failure);
    if (!found) return null;

    const offersFunctions = found.options.some((o) => o.type === "function" && o.label === "rate");
    let options = found.options;
    const isInString = /["'`]/.test(context.state.sliceDoc(found.from - 1, found.from));
    if (!isInString) options = options.map((option) => withQuotes(option, offersFunctions));
    if (options.length >= Number(NAMES_MAX)) {
      const section = `Only the first ${NAMES_MAX}; type more`;
      return { ...found, options: options.map((o) => ({ ...o, section })), validFor: undefined };
    }

    // The server has filtered by the typed text, so the list lacks matches for a shorter one.
    const typed = context.state.sliceDoc(found.from, context.pos);
    const validFor = (text: string) => text.startsWith(typed) && /^[\p{L}\w:.]+$/u.test(text);
    return {
      ...found,
      options,
      validFor: "validFor" in found && found.validFor ? validFor : undefined,
    };
  };
  let isSetting = false;
  const view = new EditorView({
    parent: shadow,
    root: shadow,
    state: EditorState.create({
      doc: text,
      extensions: [
        history(),
        EditorView.updateListener.of((update) => {
          if (update.docChanged && !isSetting) changed(update.state.doc.toString());
        }),
        bracketMatching(),
        closeBrackets(),
        syntaxHighlighting(highlighting),
        promql.asExtension(),
        EditorView.lineWrapping,
        autocompletion({ override: [complete], selectOnOpen: false }), // Enter runs the query unless a name is selected
        placeholder("up, rate(http_requests_total[5m]), …"),
        EditorView.contentAttributes.of({ "aria-label": "Expression" }),
        keymap.of([...closeBracketsKeymap, ...defaultKeymap, ...historyKeymap, ...lintKeymap]),
        Prec.high(
          keymap.of([
            {
              key: "Enter",
              run: (target) => {
                run(target.state.doc.toString());
                return true;
              },
            },
            {
              key: "Tab",
              run: (target) =>
                acceptCompletion(target) ||
                (moveCompletionSelection(true)(target) && acceptCompletion(target)),
            },
            { key: "Shift-Enter", run: insertNewline },
          ]),
        ),
        EditorView.theme({
          "&": { fontSize: "15px", color: "var(--text)" },
          "&.cm-focused": { outline: "none" },
          ".cm-content": { fontFamily: "ui-monospace, monospace", caretColor: "var(--text)" },
          ".cm-placeholder": { color: "var(--dim)" },
          ".cm-tooltip": {
            background: "var(--card)",
            border: "1px solid var(--edge)",
            color: "var(--text)",
          },
          ".cm-tooltip-autocomplete ul li[aria-selected]": {
            background: "var(--link)",
            color: "var(--bg)",
          },
        }),
      ],
    }),
  });
  return {
    set: (to: string) => {
      if (to === view.state.doc.toString()) return;
      isSetting = true;
      view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert: to } });
      isSetting = false;
    },

    /* A space keeps the text apart from an adjacent name. */
    insert: (text: string) => {
      const { from, to } = view.state.selection.main;
      const gap = (at: number) =>
        /[\p{L}\w:.}]/u.test(view.state.sliceDoc(at, at + 1)) ? " " : "";
      view.dispatch(view.state.replaceSelection((from > 0 ? gap(from - 1) : "") + text + gap(to)));
      view.focus();
    },
    destroy: () => view.destroy(),
  };
}
