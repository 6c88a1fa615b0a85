/* The Test receiver page. It previews or sends a notification with one made-up alert. */
import "../preloaded";
import { useState } from "preact/hooks";
import { useAction } from "../action";
import { get, hasStatus, send, useLive } from "../api";
import { useSettled } from "../latest";
import { exactLabels, labelsProblem, parseFilter } from "../matchers";
import { Empty, ErrorMessage, Loaded } from "../parts";
import { type Place, navigate, withParams } from "../router";
import type { Labels, Matcher, Session } from "../types";
import { serviceName } from "../words";
import { Message, hasMessage } from "./message";
import { addStyles } from "../styles";
import styles from "./trial.page.css";

addStyles(styles);

interface Integration {
  name: string;
  result: "rendered" | "sent" | "failed";
  member?: string; // the integration is that of this member on duty
  sendResolved: boolean;
  error?: string;
  templateError?: string;
  substitute?: true; // the fields and the last request are those of a substitute
  fields: Record<string, string>;
  requests: { method: string; url: string; body: string; status?: number; response?: string }[];
}
const RESULTS = { rendered: "Preview, not sent", sent: "Sent", failed: "Failed" };

const TYPING_PAUSE_MS = 400;

/* The fields' names in the URL, and their defaults. */
const DEFAULTS = {
  labels: "alertname=TestNotification",
  annotations: "summary=This is a test. No action is needed.",
};

/* Parses labels as a filter does, but line by line. Throws an error that names the line. */
function parseLabels(text: string): Labels {
  const matchers: Matcher[] = [];
  for (const [i, line] of text.split("\n").entries()) {
    const filter = parseFilter(line);
    matchers.push(...filter.matchers);
    const problem = labelsProblem({ matchers, rest: filter.rest });
    if (problem) throw new Error(`Labels, line ${i + 1}: ${problem}`);
  }
  return exactLabels(matchers);
}

/* Parses one annotation per line. Its value is any text after the first equals sign. */
function parseAnnotations(text: string): Labels {
  const pairs = new Map<string, string>();
  for (const [i, line] of text.split("\n").entries()) {
    if (!line.trim()) continue;
    const at = line.indexOf("=");
    const name = line.slice(0, at).trim();
    if (at < 0 || !name) throw new Error(`Annotations, line ${i + 1}: expected name=value`);
    if (pairs.has(name)) throw new Error(`Annotations, line ${i + 1}: ${name} is given twice`);
    pairs.set(name, line.slice(at + 1).trim());
  }
  return Object.fromEntries(pairs);
}

function indented(body: string): string {
  try {
    return JSON.stringify(JSON.parse(body), null, 2);
  } catch {
    return body;
  }
}

export function ReceiversPage({ place, session }: { place: Place; session: Session }) {
  const live = useLive((signal) => get<{ name: string }[]>("api/v2/receivers", signal), "names");
  return (
    <>
      <h1>Test a receiver</h1>
      <p class="dim">
        Preview the message for a made-up alert. The service may format it differently.
      </p>
      {session.roles.includes("admin") ? (
        <Loaded live={live}>
          {(list) => <TestForm names={list.map((r) => r.name)} place={place} session={session} />}
        </Loaded>
      ) : (
        <Empty>Testing a receiver requires the admin role.</Empty>
      )}
    </>
  );
}

function TestForm({ names, place, session }: { names: string[]; place: Place; session: Session }) {
  const change = (params: Record<string, string | null>) =>
    navigate(withParams(place, params), true);
  const receiver = place.params.get("receiver") ?? names[0];
  const isKnown = names.includes(receiver);
  const resolved = place.params.has("resolved");
  const textOf = (name: keyof typeof DEFAULTS) => place.params.get(name) ?? DEFAULTS[name];

  // An empty parameter would stand for the default, so an empty field is a line break.
  const field = (name: keyof typeof DEFAULTS) => (
    <textarea
      rows={4}
      spellcheck={false}
      value={textOf(name).replace(/^\n$/, "")}
      onInput={(e) => change({ [name]: e.currentTarget.value || "\n" })}
    />
  );
  const test = async (mode: "preview" | "send", signal?: AbortSignal) => {
    const labels = parseLabels(textOf("labels"));
    const annotations = parseAnnotations(textOf("annotations"));
    if (
      mode === "send" &&
      !confirm(`Send a real notification to ${receiver}? It may page someone.`)
    )
      return undefined;
    const body = { receiver, labels, annotations, resolved, send: mode === "send" };
    const response = await send<{ integrations: Integration[] }>(
      "POST",
      "api/v2/tocsin/receivers/test",
      body,
      signal,
    );
    return { receiver, resolved, ...response };
  };

  const [previewCount, setPreviewCount] = useState(0);
  const texts = JSON.stringify([textOf("labels"), textOf("annotations")]);
  const isTyping = useSettled(texts, TYPING_PAUSE_MS) !== texts;
  const previewKey = JSON.stringify([receiver, resolved, texts, previewCount]);
  const preview = useLive(
    isKnown && !isTyping ? (signal) => test("preview", signal) : null,
    previewKey,
    0,
  );
  const [lastSent, setLastSent] = useState<{ key: string; outcome: typeof preview.data }>();
  const sent = lastSent?.key === previewKey ? lastSent.outcome : undefined;
  const [isSending, setIsSending] = useState(false);
  const action = useAction(() => setIsSending(false));
  const sendTest = async () => {
    setIsSending(true);
    const outcome = await test("send");
    setLastSent({ key: previewKey, outcome });
    const failed = outcome?.integrations.find(({ result }) => result === "failed");
    if (failed) throw new Error(`The test of ${serviceName(failed.name)} failed: ${failed.error}`);
    return outcome?.integrations.length ? `The test was sent to ${receiver}.` : "";
  };
  const report = sent ?? preview.data;
  const busy = isSending || (isKnown && !preview.data && !preview.error);

  // The status is 404 for a receiver that no route uses, and the preview says so.
  const maySend =
    isKnown && !!session.sendsTests && !session.shadow && !hasStatus(preview.error, 404);

  return (
    <div class="workbench">
      <form
        class="card trial"
        onSubmit={(e) => {
          e.preventDefault();
          setPreviewCount(previewCount + 1);
        }}
      >
        <label>
          Receiver
          <select value={receiver} onChange={(e) => change({ receiver: e.currentTarget.value })}>
            {!isKnown && <option value={receiver}>Choose a receiver</option>}
            {names.map((name) => (
              <option value={name}>{name}</option>
            ))}
          </select>
        </label>
        {!isKnown && <ErrorMessage text={`No receiver is named “${receiver}”.`} />}
        <label>
          Labels, one name=value per line
          {field("labels")}
        </label>
        <label>
          Annotations, one name=value per line
          {field("annotations")}
        </label>
        <label class="inline">
          <input
            type="checkbox"
            checked={resolved}
            onChange={() => change({ resolved: resolved ? null : "true" })}
          />
          The alert is resolved
        </label>
        <div class="inline">
          <button class="primary" disabled={isSending || !isKnown}>
            Preview
          </button>
          <button
            type="button"
            disabled={isSending || !maySend}
            onClick={() => action.run(sendTest)}
          >
            Send test
          </button>
          <span role="status">{busy && "Waiting for the result…"}</span>
          <ErrorMessage
            text={sent ? "" : (preview.error?.message.replace(/^receiver: /, "") ?? "")}
          />
        </div>
        {session.shadow && <p class="dim">A shadow sends no notifications.</p>}
        {!session.sendsTests && !session.shadow && (
          <p class="dim">
            Sending is disabled. It requires roles, or <code>--web.enable-admin-api</code>.
          </p>
        )}
      </form>
      <div aria-live="polite">
        {report?.integrations.length === 0 && (
          <Empty>{report.receiver} has no integrations, so it discards notifications.</Empty>
        )}
        {report?.integrations.map((integration) => (
          <Report receiver={report.receiver} resolved={report.resolved} integration={integration} />
        ))}
      </div>
    </div>
  );
}

function Report({
  receiver,
  resolved,
  integration,
}: {
  receiver: string;
  resolved: boolean;
  integration: Integration;
}) {
  const { name, result, error, templateError, fields } = integration;
  return (
    <section class="card trial-report">
      <div class="head">
        <h2>{serviceName(name)}</h2>
        <span class="dim">of {integration.member ?? receiver}</span>
        <span class={result === "failed" ? "severity as-of critical" : "severity as-of"}>
          {RESULTS[result]}
        </span>
      </div>
      {error && <p class="trouble">{error}</p>}
      {templateError && <p class="trouble">Template error: {templateError}</p>}
      {resolved && !integration.sendResolved && (
        <p class="warn">send_resolved is false, so real resolutions are not sent.</p>
      )}
      {integration.substitute && <p class="warn">An alert gets this substitute:</p>}
      {hasMessage(fields) && <Message integration={name} fields={fields} resolved={resolved} />}
      {Object.keys(fields).length > 0 && (
        <details>
          <summary>Template fields</summary>
          <dl>
            {Object.entries(fields).map(([field, text]) => (
              <>
                <dt>{field}</dt>
                <dd class="description">{text.trim()}</dd>
              </>
            ))}
          </dl>
        </details>
      )}
      {integration.requests.map((request) => (
        <>
          <details open={!hasMessage(fields)}>
            <summary>
              Request:{" "}
              <code>
                {request.method} {request.url}
              </code>
            </summary>
            <pre>{indented(request.body) || "No body"}</pre>
          </details>
          {!!request.status && (
            <details open>
              <summary>
                Response: <code>HTTP {request.status}</code>
              </summary>
              <pre>{indented(request.response ?? "") || "No body"}</pre>
            </details>
          )}
        </>
      ))}
    </section>
  );
}
