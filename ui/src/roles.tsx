/* Hides the controls that the user's roles do not permit. This is only a convenience, because the
 * server checks the role of every request. */
import { type ComponentChildren, createContext } from "preact";
import { useContext } from "preact/hooks";

/* Whether the user may change silences and acknowledgements. The application provides it. */
export const MaySilence = createContext(false);

export const useMaySilence = () => useContext(MaySilence);

export function IfMaySilence({ children }: { children: ComponentChildren }) {
  return useMaySilence() ? <>{children}</> : null;
}
