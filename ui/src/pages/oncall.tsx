/* Shows who is on duty in each rotation, gives a period to another member, and takes that back. All
 * times are in the location of their rotation, in which the server sends and reads them. */
import { useState } from "preact/hooks";
import { useAction } from "../action";
import { send, useTocsinApi } from "../api";
import { authorOf, loadAuthor, saveAuthor } from "../author";
import { Dialog } from "../dialog";
import { Empty, Loaded } from "../parts";
import { useScopes } from "../roles";
import type { Session } from "../types";
import { destinationName } from "../words";
import { PageButton } from "./page_dialog";

interface Period {
  member: string;
  startsAt: string;
  endsAt: string;
}
interface Override extends Period {
  id: string;
  createdBy: string;
  comment: string;
  ignored?: true; // the receiver is no longer a member
  alsoOnDutyFor?: string; // a rotation that backs this one up, or that this one backs up
}
interface Rotation {
  receiver: string;
  location: string;
  members: string[];
  inScope: boolean;
  onDuty: string;
  next?: string;
  handOverAt?: string;
  shifts: (Period & { override?: string })[];
  overrides: Override[];
}
interface Integration {
  name: string; // such as oncall/slack[0]
  ok?: boolean;
  error?: string;
}

const OVERRIDES = "api/v2/tocsin/oncall/overrides";

const calendarUrl = (selection: Record<string, string>) =>
  `api/v2/tocsin/oncall?${new URLSearchParams({ format: "ics", ...selection })}`;

/* Drops the seconds and the offset, which gives the value of a datetime-local input. */
const localPart = (time: string) => time.slice(0, "2030-01-31T18:00".length);

function formatLocal(time: string): string {
  const day = new Date(localPart(time) + "Z").toUTCString().slice(0, "Mon".length);
  return `${day} ${localPart(time).replace("T", " ")}`;
}
const formatPeriod = ({ startsAt, endsAt }: Omit<Period, "member">) =>
  `${formatLocal(startsAt)} to ${formatLocal(endsAt)}`;

/* A narrow screen breaks the line between the two times. */
const PeriodParts = ({ startsAt, endsAt }: Period) => (
  <>
    <span>{formatLocal(startsAt)}</span> <span>to {formatLocal(endsAt)}</span>
  </>
);

function OverrideDialog(props: {
  rotation: Rotation;
  shift: Period;
  session: Session;
  close: () => void;
}) {
  const { rotation, shift, session, close } = props;
  const [fields, setFields] = useState({
    member: "",
    startsAt: localPart(shift.startsAt),
    endsAt: localPart(shift.endsAt),
    createdBy: session.user ?? loadAuthor(),
    comment: "",
  });
  const bind = (name: keyof typeof fields) => ({
    name,
    value: fields[name],
    onInput: (e: { currentTarget: { value: string } }) =>
      setFields({ ...fields, [name]: e.currentTarget.value }),
  });
  const action = useAction();

  const save = async (requestId: string) => {
    const body = { ...fields, receiver: rotation.receiver, createdBy: fields.createdBy.trim() };
    const period = await send<Omit<Period, "member">>(
      "POST",
      `${OVERRIDES}?requestId=${requestId}`,
      body,
    );
    if (!session.user) saveAuthor(body.createdBy);
    close();
    return `${fields.member} is on duty from ${formatPeriod(period)}.`;
  };
  return (
    <Dialog class="ack" label="Swap a shift" close={close}>
      <form
        class="silence"
        onSubmit={(e) => {
          e.preventDefault();
          action.run(save);
        }}
      >
        <h2>Swap a shift of {rotation.receiver}</h2>
        <p class="dim">Times are in {rotation.location}. A start in the past means now.</p>
        <label class="field">
          Give to
          <select required {...bind("member")}>
            <option value="">Choose a member</option>
            {[...new Set(rotation.members)].map((member) => (
              <option value={member}>{member}</option>
            ))}
          </select>
        </label>
        <label class="field">
          From
          <input type="datetime-local" required {...bind("startsAt")} />
        </label>
        <label class="field">
          Until
          <input type="datetime-local" required {...bind("endsAt")} />
        </label>
        <label class="field">
          Your name
          <input required pattern=".*\S.*" readOnly={!!session.user} {...bind("createdBy")} />
        </label>
        <label class="field">
          Comment
          <input placeholder="optional" {...bind("comment")} />
        </label>
        <div class="actions">
          <button class="primary">Save override</button>
          <button type="button" onClick={close}>
            Cancel
          </button>
        </div>
      </form>
    </Dialog>
  );
}

function RotationCard(props: {
  rotation: Rotation;
  integrations: Integration[];
  session: Session;
  reload: () => void;
}) {
  const { rotation, integrations, session, reload } = props;
  const failures = integrations.filter(
    ({ name, ok }) =>
      ok === false && rotation.members.includes(name.slice(0, name.lastIndexOf("/"))),
  );
  const mayChange = useScopes().length > 0 && rotation.inScope;
  const [swapped, setSwapped] = useState<Period>();
  const action = useAction(reload);
  const takeBack = (override: Override) =>
    action.run(async () => {
      if (!confirm(`Take back the override for ${override.member}, ${formatPeriod(override)}?`))
        return "";
      await send("DELETE", `${OVERRIDES}/${override.id}`);
      return "The override has ended.";
    });
  const close = () => {
    setSwapped(undefined);
    reload();
  };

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
          <div class="actions">
            {mayChange && <button onClick={() => setSwapped(shift)}>Swap</button>}
          </div>
        </div>
      ))}
      {rotation.overrides.length > 0 && <h2>Overrides</h2>}
      {rotation.overrides.map((override) => (
        <div class="row" key={override.id}>
          <div class="head">
            <b>{override.member}</b>
            {override.ignored && <span class="trouble">ignored: not a member</span>}
            {override.alsoOnDutyFor && (
              <span class="warn">also on duty for {override.alsoOnDutyFor}</span>
            )}
            <PeriodParts {...override} />
          </div>
          <div class="actions">
            {mayChange && <button onClick={() => takeBack(override)}>Take back</button>}
          </div>
          <div class="dim">
            By {authorOf(override)}
            {override.comment && `: ${override.comment}`}
          </div>
        </div>
      ))}
      {swapped && <OverrideDialog {...{ rotation, session, close }} shift={swapped} />}
    </section>
  );
}

export function OnCallPage({ session }: { session: Session }) {
  const live = useTocsinApi<Rotation[]>("oncall");
  const results = useTocsinApi<{ integrations: Integration[] }>("integrations", 30_000);
  const integrations = results.data?.integrations ?? [];
  return (
    <div class="narrow">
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
                {...{ rotation, integrations, session }}
                reload={live.reload}
              />
            ))
          )
        }
      </Loaded>
    </div>
  );
}
