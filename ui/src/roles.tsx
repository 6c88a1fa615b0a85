/* Hides the controls that the user's roles do not permit. This is only a convenience, because the
 * server checks the role of every request. */
import { type ComponentChildren, createContext } from "preact";
import { useContext } from "preact/hooks";
import { formatFilter, fromLabels } from "./matchers";
import type { Labels, Session } from "./types";

/* The label sets for whose alerts the user may change silences and acknowledgements. It is [] without
 * the silence role, and [{}] if the role has no scope. The application provides it. */
export const Scopes = createContext<Labels[]>([]);

export const useScopes = () => useContext(Scopes);

/* Returns whether the labels include all those of one scope. */
export const isInScope = (scopes: Labels[], labels: Labels) =>
  scopes.some((scope) => Object.keys(scope).every((name) => labels[name] === scope[name]));

/* Returns a scope that may contain some of the alerts that have these labels in common. */
export const possibleScope = (scopes: Labels[], common: Labels) =>
  scopes.find((scope) => isInScope([scope], { ...scope, ...common }));

export const formatScopes = (scopes: Labels[]) =>
  scopes.map((scope) => formatFilter(fromLabels(scope))).join(" or ");

/* Says why a page lacks some or all of the controls for silences and acknowledgements, or for
 * rotations. */
export function RoleNotice({ session, onCall }: { session: Session; onCall?: true }) {
  const scopes = formatScopes(session.scopes ?? []);
  let text = "";
  if (session.shadow)
    text = `A shadow only follows ${onCall ? "overrides" : "silences"}. Change them in production.`;
  else if (!session.roles.includes("silence"))
    text = `You need the silence role to ${onCall ? "swap shifts or page a colleague" : "acknowledge or silence alerts"}.`;
  else if (session.scopes)
    text = `You can ${onCall ? "change only rotations" : "acknowledge and silence only alerts"} with ${scopes}.`;
  return text ? <p class="pager">{text}</p> : null;
}

/* Shows controls for the alert with `labels`, or for a group of alerts with `common` labels. If
 * `varying` is given, it has the names of all other labels of the group. */
export function IfMaySilence({
  labels,
  common = {},
  varying,
  children,
}: {
  labels?: Labels;
  common?: Labels;
  varying?: Record<string, number>;
  children: ComponentChildren;
}) {
  const scopes = useScopes().filter(
    (scope) => !varying || Object.keys(scope).every((name) => name in common || name in varying),
  );
  const isPermitted = labels ? isInScope(scopes, labels) : possibleScope(scopes, common);
  return isPermitted ? <>{children}</> : null;
}
