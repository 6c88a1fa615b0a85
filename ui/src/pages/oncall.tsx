/* Shows who is on duty in each rotation, with the buttons that create, edit and take back overrides.
 * The parameter `override` marks one of them. */
import { useEffect, useState } from "preact/hooks";
import { useAction } from "../action";
import { send, useTocsinApi } from "../api";
import { authorOf } from "../author";
import { checkBeforeEnding } from "../conflict";
import { Empty, Loaded } from "../parts";
import { RoleNotice, useScopes } from "../roles";
import type { Place } from "../router";
import { addStyles } from "../styles";
import type { Override, Rotation, Session, Shift } from "../types";
import { destinationName } from "../words";
import styles from "./oncall.page.css";
import { OverrideDialog } from "./oncall_dialog";
import {
  OVERRIDES,
  PeriodParts,
  describeReplacement,
  formatLocal,
  formatPeriod,
} from "./oncall_parts";
import { PageButton } from "./page_dialog";

addStyles(styles);

interface Integration {
  name: string; // such as oncall/slack[0]
  ok?: boolean;
  error?: string;
}

const calendarUrl = (selection: Record<string, string>) =>
  `api/v2/tocsin/oncall?${new URLSearchParams({ format: "ics", ...selection })}`;

function RotationCard(props: {
  rotation: Rotation;
  integrations: Integration[];
  linkedId: string | null;
  session: Session;
  reload: () => void;
}) {
  const { rotation, integrations, linkedId, session, reload } = props;
  const failures = integrations.filter(
    ({ name, ok }) =>
      ok === false && rotation.members.includes(name.slice(0, name.lastIndexOf("/"))),
  );
  const hasRole = useScopes().length > 0;
  const mayChange = hasRole && rotation.inScope;
  const [opened, setOpened] = useState<{ shift: Shift; override?: Override }>();
  const action = useAction(reload);
  const takeBack = (override: Override) =>
    action.run(async () => {
      if (!confirm(`Take back the override for ${override.member}, ${formatPeriod(override)}?`))
        return "";
      await checkBeforeEnding(override, "Not taken back");
      await send("DELETE", `${OVERRIDES}/${override.id}`);
      return "The override has ended.";
    });
  const close = () => {
    setOpened(undefined);
    reload();
  };
  const buttonsOf = (override: Override | undefined) =>
    override && (
      <>
        <button onClick={() => setOpened({ shift: override, override })}>Edit</button>
        <button onClick={() => takeBack(override)}>Take back</button>
      </>
    );

  return (
    <section class="card">
      <h1>
        {rotation.receiver}: {rotation.onDuty} is on duty
      </h1>
      <p class="dim">
        {rotation.handOverAt &&
          `${rotation.next} takes over on ${formatLocal(rotation.handOverAt)}. `}
        Times are in {rotation.location}.
      </p>
      {hasRole && !mayChange && (
        <p class="dim">
          You cannot change this rotation, because its labels are outside your scope.
        </p>
      )}
      {failures.map(({ name, error }) => (
        <p class="trouble" key={name}>
          The last message to {destinationName(name)} has failed: {error}
        </p>
      ))}
      <p class="dim">
        Calendars: <a href={calendarUrl({ receiver: rotation.receiver })}>all members</a>
        {[...new Set(rotation.members)].map((member) => (
          <span key={member}>
            , <a href={calendarUrl({ member })}>{member}</a>
          </span>
        ))}
      </p>
      {rotation.shifts.map((shift) => (
        <div class="row" key={shift.startsAt}>
          <div class="head">
            <b>{shift.member}</b>
            {shift.override && <span class="warn">override</span>}
            <PeriodParts {...shift} />
          </div>
          {mayChange && (
            <div class="actions">
              {buttonsOf(rotation.overrides.find(({ id }) => id === shift.override))}
              <button onClick={() => setOpened({ shift })}>Swap</button>
            </div>
          )}
        </div>
      ))}
      {rotation.overrides.length > 0 && <h2>Overrides</h2>}
      {rotation.overrides.map((override) => (
        <div
          class={`row ${override.replaced === "fully" ? "replaced" : ""} ${override.id === linkedId ? "linked" : ""}`}
          key={override.id}
        >
          <div class="head">
            <b>{override.member}</b>
            {override.ignored && <span class="trouble">ignored: not a member</span>}
            {override.replaced && (
              <span class="warn">{describeReplacement(override, rotation.overrides)}</span>
            )}
            {override.alsoOnDutyFor && (
              <span class="warn">also on duty for {override.alsoOnDutyFor}</span>
            )}
            <PeriodParts {...override} />
          </div>
          {mayChange && <div class="actions">{buttonsOf(override)}</div>}
          <div class="dim">
            By {authorOf(override)}
            {override.comment && `: ${override.comment}`}
          </div>
        </div>
      ))}
      {opened && <OverrideDialog {...{ rotation, session, close }} {...opened} />}
    </section>
  );
}

export function OnCallPage({ place, session }: { place: Place; session: Session }) {
  const live = useTocsinApi<Rotation[]>("oncall");
  const results = useTocsinApi<{ integrations: Integration[] }>("integrations", 30_000);
  const integrations = results.data?.integrations ?? [];

  const linkedId = place.params.get("override");
  const isListed = live.data?.some(({ overrides }) => overrides.some(({ id }) => id === linkedId));
  useEffect(
    () => void document.querySelector(".row.linked")?.scrollIntoView({ block: "center" }),
    [linkedId, isListed],
  );
  return (
    <div class="narrow">
      <RoleNotice session={session} onCall />
      {linkedId && isListed === false && <p class="warn">That override has ended.</p>}
      <div class="actions">
        <PageButton session={session} />
      </div>
      <Loaded live={live}>
        {(rotations) =>
          rotations.length === 0 ? (
            <Empty title="No rotation">
              Give a receiver a <code>rotation</code> to let its members take turns.
            </Empty>
          ) : (
            rotations.map((rotation) => (
              <RotationCard
                key={rotation.receiver}
                {...{ rotation, integrations, linkedId, session }}
                reload={live.reload}
              />
            ))
          )
        }
      </Loaded>
    </div>
  );
}
