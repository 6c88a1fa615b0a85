/* The details and dialogs of the alert list, and the pages of an incident and of silences. They
 * share most of their code, and compress better as one file.
 *
 * The bundler makes one file of them only if each of them leads to all others. silence.tsx and
 * source.tsx, which the pages use, therefore import this module. */
import "./alert";
import "./notification";

export { default as AckFieldsDialog, ExtendDialog } from "./ack_dialog";
export { BulkActions, LastReport } from "./alerts_extras";
export { default as ExpandedGroup } from "./group_details";
export { Grid, Overview } from "./overview";
