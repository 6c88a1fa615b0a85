/* The pages that responders have sent about an incident, and their answers. */
import { useAction } from "../action";
import { loadAuthor, saveAuthor } from "../author";
import { Time } from "../parts";
import { IfMaySilence } from "../roles";
import type { Labels, Session } from "../types";
import { postAck } from "./ack";

export interface Page {
  fingerprint: string;
  labels: Labels;
  createdBy: string;
  createdAt: string;
  comment: string;
  receiver: string;
  member?: string; // who was on duty, if the receiver has a rotation
  open: boolean;
  answeredBy?: string;
  answeredAt?: string;
}

export const pagedText = (receiver: string, member?: string) =>
  member ? `${member} (${receiver})` : receiver;

/* An answer has an acknowledgement of its own, which is announced as such. */
export const answerPage = ({ fingerprint }: Page, createdBy: string, requestId: string) =>
  postAck("?requestId=" + requestId, { fingerprints: [fingerprint], createdBy });

interface Props {
  page: Page;
  session: Session;
  done: () => void;
}

export function PageNotice({ page, session, done }: Props) {
  const action = useAction(done);
  const answer = async (requestId: string) => {
    const author = session.user ?? (loadAuthor() || prompt("Your name")?.trim());
    if (!author) return "";
    await answerPage(page, author, requestId);
    if (!session.user) saveAuthor(author);
    return `You have answered the page from ${page.createdBy}.`;
  };
  return (
    <div class={page.answeredBy ? "taken-by" : "taken-by silenced"}>
      <div>
        <div class="clamp">
          <a href={"#/alert/" + page.fingerprint}>
            {page.createdBy} paged {pagedText(page.receiver, page.member)}
          </a>{" "}
          at <Time at={page.createdAt} />: {page.comment}
        </div>
        {page.answeredAt ? (
          <>
            Answered by {page.answeredBy} at <Time at={page.answeredAt} />
          </>
        ) : (
          <b>{page.open ? "Not answered yet" : "Ended without an answer"}</b>
        )}
      </div>
      {page.open && (
        <IfMaySilence labels={page.labels}>
          <button onClick={() => action.run(answer)}>Answer</button>
        </IfMaySilence>
      )}
    </div>
  );
}
