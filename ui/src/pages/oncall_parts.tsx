/* What the On call page and its dialog share. All times are in the location of their rotation, in
 * which the server sends and reads them. */
import type { Override, OverrideEffect, Period } from "../types";

export const OVERRIDES = "api/v2/tocsin/oncall/overrides";

/* Drops the seconds and the offset, which gives the value of a datetime-local input. */
export const localPart = (time: string) => time.slice(0, "2030-01-31T18:00".length);

export function formatLocal(time: string): string {
  const day = new Date(localPart(time) + "Z").toUTCString().slice(0, "Mon".length);
  return `${day} ${localPart(time).replace("T", " ")}`;
}
export const formatPeriod = ({ startsAt, endsAt }: Omit<Period, "member">) =>
  `${formatLocal(startsAt)} to ${formatLocal(endsAt)}`;

/* A narrow screen breaks the line between the two times. */
export const PeriodParts = ({ startsAt, endsAt }: Period) => (
  <>
    <span>{formatLocal(startsAt)}</span> <span>to {formatLocal(endsAt)}</span>
  </>
);

/* Returns a text such as "partly replaced by the override for first", or "". */
export function describeReplacement(effect: OverrideEffect, all: Override[]): string {
  if (!effect.replaced) return "";
  const later = all.filter(({ id }) => effect.replacedBy!.includes(id));
  const members = [...new Set(later.map(({ member }) => member))].join(", ");
  const cause = members
    ? `the override${later.length > 1 ? "s" : ""} for ${members}`
    : "a later override";
  return `${effect.replaced === "partly" ? "partly " : ""}replaced by ${cause}`;
}
