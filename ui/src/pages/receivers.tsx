/* The Test receiver page. It previews or sends a notification with one made-up alert. */
import { useState } from "preact/hooks";
import { get, send, useLive } from "../api";
import { Empty, ErrorMessage, Loaded } from "../parts";
import type { Place } from "../router";
import type { Labels, Session } from "../types";

interface Integration {
  name: string;
  result: "rendered" | "sent" | "failed";
  sendResolved: boolean;
  error?: string;
  templateError?: string;
  fields: Record<string, string>;
  requests: { method: string; url: string; body: string; status?: number; response?: string }[];
}
const RESULTS = { rendered: "Preview, not sent", sent: "Sent", failed: "Failed" };

/* Parses one name=value pair per line. Throws an error that names the field and the line. */
function parsePairs(field: string, text: string): Labels {
  const pairs = text.split("\n").flatMap((line, i) => {
    const at = line.indexOf("=");
    if (!line.trim()) return [];
    if (at < 1) throw new Error(`${field}, line ${i + 1}: expected name=value`);
    return [[line.slice(0, at).trim(), line.slice(at + 1).trim()]];
  });
  return Object.fromEntries(pairs);
}

function indented(body: string): string {
  try {
    return JSON.stringify(JSON.parse(body), null, 2);
  } catch {
    return body;
  }
}

export function ReceiversPage({ session }: { place: Place; session: Session }) {
  const live = useLive((signal) => get<{ name: string }[]>("api/v2/receivers", signal), "names");
  return (
    <>
      <h1>Test a receiver</h1>
      {session.roles.includes("admin") ? (
        <Loaded live={live}>{(list) => <TestForm names={list.map((r) => r.name)} />}</Loaded>
      ) : (
        <Empty>Testing a receiver requires the admin role.</Empty>
      )}
    </>
  );
}

function TestForm({ names }: { names: string[] }) {
  const [receiver, setReceiver] = useState(names[0]);
  const [labels, setLabels] = useState("alertname=TestNotification");
  const [annotations, setAnnotations] = useState("summary=This is a test. No action is needed.");
  const [resolved, setResolved] = useState(false);
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const [report, setReport] = useState<{ receiver: string; integrations: Integration[] }>();

  async function run(shouldSend: boolean) {
    if (shouldSend && !confirm(`Send a real notification to ${receiver}? It may page someone.`))
      return;
    setBusy(true);
    setError("");
    setReport(undefined);
    try {
      const { integrations } = await send<{ integrations: Integration[] }>(
        "POST",
        "api/v2/tocsin/receivers/test",
        {
          receiver,
          labels: parsePairs("Labels", labels),
          annotations: parsePairs("Annotations", annotations),
          resolved,
          send: shouldSend,
        },
      );
      setReport({ receiver, integrations });
    } catch (e) {
      setError((e as Error).message);
    }
    setBusy(false);
  }

  return (
    <>
      <form
        class="trial"
        onSubmit={(e) => {
          e.preventDefault();
          run(false);
        }}
      >
        <label>
          Receiver
          <select value={receiver} onChange={(e) => setReceiver(e.currentTarget.value)}>
            {names.map((name) => (
              <option value={name}>{name}</option>
            ))}
          </select>
        </label>
        <label>
          Labels, one name=value per line
          <textarea rows={3} value={labels} onInput={(e) => setLabels(e.currentTarget.value)} />
        </label>
        <label>
          Annotations, one name=value per line
          <textarea
            rows={3}
            value={annotations}
            onInput={(e) => setAnnotations(e.currentTarget.value)}
          />
        </label>
        <label class="inline">
          <input type="checkbox" checked={resolved} onChange={() => setResolved(!resolved)} />
          The alert is resolved
        </label>
        <div class="inline">
          <button class="primary" disabled={busy}>
            Preview
          </button>
          <button type="button" disabled={busy} onClick={() => run(true)}>
            Send test
          </button>
          <span role="status">{busy && "Waiting for the result…"}</span>
          <ErrorMessage text={error} />
        </div>
      </form>
      <div aria-live="polite">
        {report?.integrations.length === 0 && (
          <Empty>{report.receiver} has no integrations, so it discards notifications.</Empty>
        )}
        {report?.integrations.map((integration) => (
          <Report receiver={report.receiver} integration={integration} />
        ))}
      </div>
    </>
  );
}

const Block = ({ name, text }: { name: string; text?: string }) =>
  text ? (
    <>
      <h3>{name}</h3>
      <pre>{text}</pre>
    </>
  ) : null;

function Report({ receiver, integration }: { receiver: string; integration: Integration }) {
  const { name, result, error, templateError } = integration;
  return (
    <section class="trial-report">
      <h2>
        {receiver} / {name}:{" "}
        <span class={result === "failed" ? "trouble" : ""}>{RESULTS[result]}</span>
      </h2>
      {error && <p class="trouble">{error}</p>}
      {templateError && <p class="trouble">Template error: {templateError}</p>}
      {!integration.sendResolved && (
        <p class="dim">send_resolved is false, so real resolutions are not sent.</p>
      )}
      {Object.entries(integration.fields).map(([field, text]) => (
        <Block name={field} text={text.trim()} />
      ))}
      {integration.requests.map((r) => (
        <>
          <Block name="Request" text={`${r.method} ${r.url}\n\n${indented(r.body)}`.trim()} />
          <Block
            name="Response"
            text={r.status ? `HTTP ${r.status}\n\n${indented(r.response ?? "")}`.trim() : ""}
          />
        </>
      ))}
    </section>
  );
}
