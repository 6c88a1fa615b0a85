/* Stores the user's name for use when no authentication provides one. The localStorage key is
 * the one that Alertmanager's UI uses, so an existing name is preserved. */
const KEY = "defaultCreator";

export function loadAuthor(): string {
  try {
    const text = localStorage.getItem(KEY) ?? "";
    return text.startsWith('"') ? (JSON.parse(text) as string) : text;
  } catch {
    return "";
  }
}

/* Returns the author of a silence for use in a sentence. The API accepts an empty one. */
export const authorOf = ({ createdBy }: { createdBy: string }) =>
  createdBy.trim() || "an unnamed author";

export const saveAuthor = (author: string) => localStorage.setItem(KEY, JSON.stringify(author));
