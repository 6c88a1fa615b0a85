/* The dialog that silences selected alerts. The server proposes matchers that cover only those. */
import { useState } from "preact/hooks";
import { get, useLive } from "../api";
import { getSilence } from "../conflict";
import { Dialog } from "../dialog";
import { exactLabels } from "../matchers";
import { Loaded, Time } from "../parts";
import { isInScope, useScopes } from "../roles";
import type { Matcher, Proposal, Session, SilenceTarget } from "../types";
import { mayDiscard } from "../unsaved";
import { Handled } from "./handled";
import { matchersProblem } from "./silence_actions";
import { type Saved, SilenceForm } from "./silence_form";
import { Recurrence, useIntervalsAt } from "./silence_parts";
import { countForSelection } from "./silence_preview";

/* Typed matchers also mute the alerts that start later, which is what a storm needs. But they do
 * not know the states that the list hides, so they are used only if every other alert that they
 * match is already silenced. */
async function propose(path: string, typed: Matcher[] | undefined, signal: AbortSignal) {
  if (typed?.length) {
    const match = await countForSelection(
      [typed],
      path.replace("&silenced=false", "&silenced=true"),
      signal,
    );
    if (match.others === 0) return { ...match, matchers: [typed], unlisted: [] };
  }
  return (await get<{ silence?: Proposal }>("api/v2/tocsin/" + path, signal)).silence ?? null;
}

/* Confirms a silence that changes nothing on the page behind, because it does not mute yet. */
function Planned({ id }: { id: string }) {
  const intervals = useIntervalsAt(0);
  return (
    <Loaded live={useLive((signal) => getSilence(id, signal), id, 0)}>
      {(silence) => (
        <div role="status">
          <p>
            The silence is planned from <Time at={silence.startsAt} full /> until{" "}
            <Time at={silence.endsAt} full />.
          </p>
          <Recurrence silence={silence} intervals={intervals} />
          <p>
            <a href={`#/silences?state=${silence.status.state}`}>
              Show the {silence.status.state} silences
            </a>
          </p>
        </div>
      )}
    </Loaded>
  );
}

export function SilenceDialog({
  target,
  session,
  close,
  done,
}: {
  target: SilenceTarget;
  session: Session;
  close: () => void;
  done: () => void;
}) {
  const path = target.path + "&limit=1&silence=true&fingerprints=true";
  const { typed: given = [] } = target;
  const isPermitted =
    isInScope(useScopes(), exactLabels(given)) && !matchersProblem([given], session);
  const typed = isPermitted ? given : undefined;
  const live = useLive((signal) => propose(path, typed, signal), path, 0);

  const [plannedId, setPlannedId] = useState("");
  const finish = ({ id, mutesNow }: Saved) => {
    done();
    if (mutesNow) close();
    else setPlannedId(id);
  };
  const form = (proposal: Proposal | null) =>
    proposal?.matchers.length ? (
      <>
        {proposal.count === 0 && proposal.alreadySilenced > 0 && <Handled path={target.path} />}
        <SilenceForm
          initial={{ matchers: [] }}
          selection={{ path, proposal }}
          session={session}
          done={finish}
        />
      </>
    ) : (
      <>
        <h3>Nothing is left to silence</h3>
        <Handled path={target.path} />
      </>
    );
  return (
    <Dialog label="Silence" close={close}>
      {/* The heading has the focus while the form loads, so that Enter does not press Close. */}
      <h2 tabIndex={-1} autofocus>
        Silence{" "}
        <button class="close" aria-label="Close" onClick={() => mayDiscard() && close()}>
          ✕
        </button>
      </h2>
      {plannedId ? <Planned id={plannedId} /> : <Loaded live={live}>{form}</Loaded>}
    </Dialog>
  );
}
