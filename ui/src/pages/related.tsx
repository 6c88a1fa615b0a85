/* Links to the other alerts of the same pod, host or namespace. A filter cannot combine labels with
 * "or", so each gets its own link. Labels that only describe an exporter are ignored. */
import { equals, formatFilter, mergeEqualities, quoteRegex } from "../matchers";
import { rankLabels } from "../naming";
import { ALL_STATES, alertsLink } from "../router";
import type { Labels, Matcher } from "../types";

/* `within` are the labels that keep equal names apart. */
const RELATIONS = [
  { label: "pod", noun: "pod", within: ["namespace", "cluster"] },
  { label: "node", noun: "node", within: ["cluster"] },
  { label: "host", noun: "host", within: ["cluster"] },
  { label: "hostname", noun: "host", within: ["cluster"] },
  { label: "instance", noun: "host", within: ["cluster"] },
  { label: "namespace", noun: "namespace", within: ["cluster"] },
];

const distinct = (values: string[]) => [...new Set(values)];

/* Each exporter of a host has its own port. A bare IPv6 address has none. */
const withoutPort = (instance: string) => instance.replace(/^(\[.*\]|[^:]*):\d+$/, "$1");

const oneOf = (name: string, values: string[]) =>
  mergeEqualities(values.map((value) => equals(name, value)));

/* On Kubernetes, some exporters have the name of a node in `node`, and others in `instance`. Returns
 * an alert that has it in the other label, if there can be one. */
function counterpartOf(labels: Labels): Labels[] {
  const { cluster, namespace, node, instance = "" } = labels;
  const within: Labels = cluster ? { cluster } : {};
  if (node) return [{ ...within, instance: node }];
  const isNodeName =
    /^[^:]*[a-z][^:]*$/.test(instance) && !rankLabels(labels).scrape.includes("instance");
  return isNodeName && (cluster || namespace) ? [{ ...within, node: instance }] : [];
}

function relationsOf(alerts: Labels[]): { text: string; matchers: Matcher[] }[] {
  return RELATIONS.flatMap(({ label, noun, within }) => {
    const having = alerts.filter(
      (labels) => labels[label] && !rankLabels(labels).scrape.includes(label),
    );
    if (having.length === 0) return [];
    const valuesOf = (name: string) => distinct(having.map((labels) => labels[name]));

    let values = valuesOf(label);
    let matchers = oneOf(label, values);
    if (label === "instance") {
      values = distinct(values.map(withoutPort));
      const value = `(${values.map(quoteRegex).join("|")})(:[0-9]+)?`;
      matchers = [{ ...equals(label, value), isRegex: true }];
    }
    for (const name of within)
      if (valuesOf(name).every(Boolean)) matchers.push(...oneOf(name, valuesOf(name)));
    const text = values.length === 1 ? `${noun} ${values[0]}` : `these ${values.length} ${noun}s`;
    return [{ text, matchers }];
  });
}

/* `alerts` must not be empty. If they name no such object, the link finds their alert names. */
export function RelatedLinks({ alerts }: { alerts: Labels[] }) {
  const relations = relationsOf([...alerts, ...alerts.flatMap(counterpartOf)]);
  if (relations.length === 0) {
    const names = distinct(alerts.map((labels) => labels.alertname ?? ""));
    relations.push({ text: "the same name", matchers: oneOf("alertname", names) });
  }
  return (
    <div class="tools related">
      {relations.map(({ text, matchers }) => (
        <a class="button" href={alertsLink(formatFilter(matchers), ALL_STATES)}>
          Related alerts: {text}
        </a>
      ))}
    </div>
  );
}
