/* Lets the user hide labels in the alert list. The choice is stored in the browser. It affects only
 * the display: filters, silences and the page of an alert always use all labels. */
import { createContext } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Group } from "./types";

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

/* A menu with a checkbox for each label of the groups' alerts and for each hidden label. */
export function HiddenLabelsMenu({
  groups,
  hidden,
  set,
}: {
  groups: Group[];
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

  const names = new Set(hidden);
  for (const group of open ? groups : [])
    for (const name of Object.keys({ ...group.common, ...group.varying })) names.add(name);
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
