/* Acknowledge: "I have it". A silence that ends with what it mutes; whoever dies with it leaves 15 minutes of quiet. */
import { useEffect, useRef, useState } from "preact/hooks";
import { get, send, useChange } from "../api";
import { remember, remembered } from "../author";
import { filterParams } from "../matchers";
import { Trouble, alertsCount } from "../parts";
import { full, now } from "../time";
import type { Acks, Alert, Match, Matcher, Mutes, Session } from "../types";

const MINUTES = 15;

/* Matchers cannot always spell a row. `firing`: how many alerts the row has; nobody else's are made quiet unasked. */
async function acknowledge(matchers: Matcher[], firing: number, createdBy: string): Promise<void> {
  if (!matchers.length) throw new Error("these alerts have no label in common: filter or group them first");
  const others = (await get<Match>("api/v2/tocsin/match?" + filterParams(matchers))).states.active - firing;
  if (others > 0 && !confirm(`This also mutes ${alertsCount(others)} outside this row.`)) return;
  await send("POST", "api/v2/silences", {
    matchers, createdBy, comment: "acknowledged", annotations: { until: "resolved" }, startsAt: full(now() - 60_000), endsAt: full(now() + MINUTES * 60_000),
  });
}

/* An acknowledgement ends as a whole. `shown`: how many alerts the row has. */
async function giveBack(held: string[], shown: number): Promise<void> {
  const mutes = await get<Mutes>("api/v2/tocsin/mutes");
  const others = held.reduce((n, id) => n + (mutes[id] ?? 0), 0) - shown;
  if (others > 0 && !confirm(`This also gives back ${held.length > 1 ? "up to " : ""}${alertsCount(others)} outside this row.`)) return;
  await Promise.all(held.map((id) => send("DELETE", `api/v2/silence/${id}`)));
}

/* The acknowledgements that hold all of these alerts; none if one is not held. */
export function acksOf(alerts: Alert[], acks: Acks): string[] {
  const ids = alerts.map((a) => a.status.silencedBy.filter((id) => id in acks));
  return ids.length && ids.every((x) => x.length) ? [...new Set(ids.flat())] : [];
}

export function AckButton({ matchers, firing, shown, held, session, done }: {
  matchers: Matcher[]; firing: number; shown: number; held: string[]; session: Session; done: () => void;
}) {
  const [act, error] = useChange(done);
  const [asking, ask] = useState(false);
  const tap = () => {
    const author = session.user ?? remembered();
    if (author) act(() => acknowledge(matchers, firing, author));
    else ask(true);
  };
  return (
    <>
      {held.length ? <button onClick={() => act(() => giveBack(held, shown))}>Give back</button>
        : <button class="primary" data-key="a" title="Quiet until it is resolved" onClick={tap}>Ack</button>}
      <Trouble text={error} />
      {asking && <WhoAreYou close={() => ask(false)} named={(author) => { ask(false); remember(author); act(() => acknowledge(matchers, firing, author)); }} />}
    </>
  );
}

function WhoAreYou({ close, named }: { close: () => void; named: (author: string) => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [name, type] = useState("");
  useEffect(() => {
    dialog.current?.showModal();
  }, []);
  return (
    <dialog ref={dialog} class="small" onClose={close} aria-label="Who are you">
      <form class="silence" onSubmit={(e) => { e.preventDefault(); named(name.trim()); }}>
        <label>Who has it? <input required pattern=".*\S.*" autocomplete="username" value={name} onInput={(e) => type(e.currentTarget.value)} /></label>
        <div class="actions"><button class="primary">Ack</button><button type="button" onClick={close}>Cancel</button></div>
      </form>
    </dialog>
  );
}
