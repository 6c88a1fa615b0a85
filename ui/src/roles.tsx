/* Hides the controls that the user's roles do not permit. This is only a convenience, because the
 * server checks the role of every request. */
import { type ComponentChildren, createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Labels } from "./types";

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

/* Shows controls for the alert with `labels`, or for a group of alerts with `common` labels. */
export function IfMaySilence({
  labels,
  common = {},
  children,
}: {
  labels?: Labels;
  common?: Labels;
  children: ComponentChildren;
}) {
  const scopes = useScopes();
  const isPermitted = labels ? isInScope(scopes, labels) : possibleScope(scopes, common);
  return isPermitted ? <>{children}</> : null;
}
