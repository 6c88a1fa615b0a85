/* The line of the alert list that says who is on duty. It is empty without a rotation. */
import { useTocsinApi } from "../api";
import { Time } from "../parts";
import type { Rotation } from "../types";

const ROTATIONS_SHOWN = 3;

export function OnDuty() {
  const { data = [], error } = useTocsinApi<Rotation[]>("oncall");
  if (error) return <p class="pager trouble">Who is on duty is unknown: {error.message}</p>;
  if (data.length === 0) return null;

  const ownFirst = [...data].sort((a, b) => Number(b.inScope) - Number(a.inScope));
  return (
    <p class="pager on-duty">
      <a href="#/oncall">On duty:</a>
      {ownFirst.slice(0, ROTATIONS_SHOWN).map(({ receiver, onDuty, handOverAt }, i) => (
        <span>
          {i > 0 && "· "}
          <b>{onDuty}</b> for {receiver}
          {i === 0 && handOverAt && (
            <>
              {" "}
              until <Time at={handOverAt} />
            </>
          )}
        </span>
      ))}
      {data.length > ROTATIONS_SHOWN && `· ${data.length - ROTATIONS_SHOWN} more`}
    </p>
  );
}
