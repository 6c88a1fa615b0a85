/* Pages a colleague or a rotation, with a note. */
import { useState } from "preact/hooks";
import { useAction } from "../action";
import { send, useTocsinApi } from "../api";
import { loadAuthor, saveAuthor } from "../author";
import { Dialog } from "../dialog";
import { Loaded } from "../parts";
import { useScopes } from "../roles";
import type { Rotation, Session } from "../types";
import { useUnsaved } from "../unsaved";
import { pagedText } from "./incident_pages";

interface Receiver {
  name: string;
  isRotation: boolean;
  isMember: boolean;
}

const SECTIONS: [string, (receiver: Receiver) => boolean][] = [
  ["Rotations", ({ isRotation }) => isRotation],
  ["Members", ({ isMember }) => isMember],
  ["Other receivers", ({ isRotation, isMember }) => !isRotation && !isMember],
];

interface Props {
  session: Session;
  link?: string; // the place in the web UI that shows the incident
  fingerprints?: string[]; // at most 50 alerts of the incident, of which the first names it
  done?: () => void;
}

function PageDialog({ session, link, fingerprints, done, close }: Props & { close: () => void }) {
  const live = useTocsinApi<Receiver[]>("oncall/receivers");
  const rotations = useTocsinApi<Rotation[]>("oncall").data;
  const paged = (name: string) =>
    pagedText(name, rotations?.find(({ receiver }) => receiver === name)?.onDuty);
  const [fields, setFields] = useState({
    receiver: "",
    comment: "",
    createdBy: session.user ?? loadAuthor(),
  });
  const bind = (name: keyof typeof fields) => ({
    name,
    value: fields[name],
    onInput: (e: { currentTarget: { value: string } }) =>
      setFields({ ...fields, [name]: e.currentTarget.value }),
  });
  const action = useAction(undefined, { receiver: "Receiver", comment: "Note", link: "Not sent" });
  useUnsaved(fields.comment !== "");

  const page = async (requestId: string) => {
    await send("POST", `api/v2/tocsin/oncall/pages?requestId=${requestId}`, {
      ...fields,
      link,
      fingerprints,
    });
    if (!session.user) saveAuthor(fields.createdBy.trim());
    close();
    done?.();
    return `Paging ${paged(fields.receiver)}. The page is listed among the alerts until it is acknowledged.`;
  };
  const choice = (receivers: Receiver[]) =>
    receivers.length === 0 ? (
      <p>No receiver in your scope has an integration or a rotation.</p>
    ) : (
      <label class="field">
        Receiver
        <select required {...bind("receiver")}>
          <option value="">Choose a receiver</option>
          {SECTIONS.filter(([, has]) => receivers.some(has)).map(([title, has]) => (
            <optgroup label={title}>
              {receivers.filter(has).map(({ name }) => (
                <option value={name}>{paged(name)}</option>
              ))}
            </optgroup>
          ))}
        </select>
      </label>
    );
  return (
    <Dialog class="ack" label="Page a colleague" close={close}>
      <form
        class="silence"
        onSubmit={(e) => {
          e.preventDefault();
          action.run(page);
        }}
      >
        <h2>Page a colleague</h2>
        <p class="dim">
          The page {link && "links to this incident, and "}fires until it is acknowledged, for at
          most four hours.
        </p>
        <Loaded live={live}>{choice}</Loaded>
        <label class="field">
          Note
          <input required pattern=".*\S.*" maxLength={1000} {...bind("comment")} />
        </label>
        <label class="field">
          Your name
          <input required pattern=".*\S.*" readOnly={!!session.user} {...bind("createdBy")} />
        </label>
        <div class="actions">
          <button class="primary" disabled={!live.data?.length}>
            Send page
          </button>
          <button type="button" onClick={close}>
            Cancel
          </button>
        </div>
      </form>
    </Dialog>
  );
}

export function PageButton(props: Props) {
  const [isOpen, setOpen] = useState(false);
  if (useScopes().length === 0) return null;
  return (
    <>
      <button onClick={() => setOpen(true)}>Page a colleague</button>
      {isOpen && <PageDialog {...props} close={() => setOpen(false)} />}
    </>
  );
}
