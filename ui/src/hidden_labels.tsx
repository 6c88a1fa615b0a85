/* Lets the user hide labels in the alert list. The choice is stored in the browser. It affects only
 * the display: filters, silences and the page of an alert always use all labels. */
import { createContext } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

const STORAGE_KEY = "hiddenLabels";
const DEFAULT = ["uid"];

/* The names of the hidden labels. The alert list provides them. */
export const HiddenLabels = createContext<string[]>([]);

function load(): string[] {
  try {
    return (JSON.parse(localStorage.getItem(STORAGE_KEY) ?? "") as unknown[]).map(String);
  } catch {
    return DEFAULT;
  }
}

export function useHiddenLabels(): [string[], (names: string[]) => void] {
  const [hidden, setHidden] = useState(load);
  const store = (names: string[]) => {
    setHidden(names);
    localStorage.setItem(STORAGE_KEY, JSON.stringify(names));
  };
  return [hidden, store];
}

/* A menu with a checkbox for each of the label names and for each hidden label. */
export function HiddenLabelsMenu({
  labels,
  hidden,
  set,
}: {
  labels: string[];
  hidden: string[];
  set: (names: string[]) => void;
}) {
  const [open, setOpen] = useState(false);
  const menu = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const closeIfOutside = (event: Event) =>
      menu.current?.contains(event.target as Node) || setOpen(false);
    addEventListener("click", closeIfOutside);
    return () => removeEventListener("click", closeIfOutside);
  }, []);

  const names = new Set([...hidden, ...labels]);
  names.delete("alertname");
  names.delete("severity");
  return (
    <div
      ref={menu}
      class={open ? "menu open" : "menu"}
      onKeyDown={(e) => e.key === "Escape" && setOpen(false)}
    >
      <button aria-expanded={open} onClick={() => setOpen(!open)}>
        Hide labels <span class="count">{hidden.length}</span>
      </button>
      {open && (
        <div role="group" aria-label="Hidden labels">
          {[...names].sort().map((name) => (
            <label key={name}>
              <input
                type="checkbox"
                checked={hidden.includes(name)}
                onChange={() =>
                  set(hidden.includes(name) ? hidden.filter((n) => n !== name) : [...hidden, name])
                }
              />
              {name}
            </label>
          ))}
          {!names.size && <span class="dim">The alerts have no other labels.</span>}
        </div>
      )}
    </div>
  );
}
