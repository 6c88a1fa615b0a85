/* An error of the API names a field of the request, such as endsAt. The user knows only the labels
 * of the form, so this file translates one into the other. */

/* The label for each field of a request. */
export type FieldLabels = Record<string, string | undefined>;

/* The labels of the forms for silences and acknowledgements. No form has the last two fields. */
const LABELS: FieldLabels = {
  createdBy: "Your name",
  comment: "Comment",
  duration: "Duration",
  endsAt: "Duration",
  matchers: "Matchers",
  id: "Not saved",
  fingerprints: "Not saved",
};

/* Errors about a silence have Alertmanager's texts, which name no field. */
const PREFIXES: [RegExp, string][] = [
  [/^Failed to create silence: /, "Duration: "],
  [/^invalid silence: ((invalid label )?matcher (\d+ in )?set \d+: )?/, "Matchers: "],
  [/^(?=the time interval )/, "Schedule: "],
];

/* Returns the message in the words of a form. `labels` are those that differ from the usual ones. */
export function withFieldLabel(message: string, labels: FieldLabels = {}): string {
  const known = PREFIXES.find(([pattern]) => pattern.test(message));
  if (known) return message.replace(...known);
  return message.replace(/^\w+(?=: )/, (field) => labels[field] ?? LABELS[field] ?? field);
}
