/* The response types of the Alertmanager API v2, the Prometheus API v1 and api/v2/tocsin. Only
 * the fields that the UI uses are declared. */
export type Labels = Record<string, string>;

export interface Session {
  alerts: boolean; // the Alertmanager component is enabled
  metrics: boolean; // the Prometheus component is enabled
  shadow?: true; // the server runs in shadow mode
  ackMaxAgeMs?: number; // the longest acknowledgement; present with `alerts`
  version: string;
  user: string | null; // the authenticated user
  roles: ("read" | "send" | "silence" | "admin")[]; // all four unless the server has roles enabled
  scopes?: Labels[]; // the silence role is limited to alerts that have all labels of one of these
  silenceMaxDurationMs?: number; // this and the next field are the silence policy
  requiredMatchers?: string[];
  sendsTests?: true; // a receiver test may send its notification
}

export interface Alert {
  fingerprint: string;
  labels: Labels;
  annotations: Labels;
  startsAt: string;
  endsAt: string;
  updatedAt: string;
  generatorURL?: string;
  receivers: { name: string }[];
  status: {
    state: "active" | "suppressed" | "unprocessed";
    silencedBy: string[];
    inhibitedBy: string[];
    mutedBy?: string[];
  };
}

export interface States {
  active: number;
  acknowledged: number;
  silenced: number;
  inhibited: number;
  muted: number;
}

export interface Delivery {
  integration: string;
  result: "sent" | "failed" | "unknown" | "earlier" | "none";
  at?: string;
  error?: string;
  partial?: true; // some of the alerts were in no message
  step?: number; // the number of the escalation step
  fallbackFor?: string; // the receiver that failed
}
export interface BriefGroup {
  id: string;
  receiver: string;
  labels: Labels; // the route's group_by labels
  common: Labels; // the other labels that all its alerts share
  summary?: string; // only with brief=true
  varying: Record<string, number>; // other labels, and how many values each has
  count: number;
  states: States;
  severities: string[]; // the highest first
  since: string;
  deliveries: Delivery[];
  deliveriesTotal: number;
}
export interface Group extends BriefGroup {
  annotations: Labels; // the annotations that all its alerts share
  alertNames?: AlertName[]; // absent if all alerts have the same name
  ackCounts?: Record<string, number>; // by acknowledgement ID: how many alerts of the group it covers
  ackedCount?: number; // the alerts with at least one acknowledgement
  examples: Alert[];
}
export interface AlertName {
  name: string;
  count: number;
  active: number;
  severities: string[];
  annotations: Labels; // the annotations that all alerts of this name share
  examples: Alert[];
}
export type Acks = Record<
  string,
  { createdBy: string; comment: string; expiresAt: string; alerts: number; outsideScope?: true }
>; // by ID
export interface Totals {
  totals: States;
  deliveryTotals: Record<string, number>; // numbers of groups
  receivers: string[];
  lastReportAt?: string; // only if no alert matches
  expiring?: { id: string; createdBy: string; endsAt: string; alerts: number }[];
  expiringTotal?: number;
}
export interface LabelCounts extends Totals {
  count: number;
  labelsTotal: number;
  labels: {
    name: string;
    count: number;
    valuesTotal: number;
    values: { value: string; count: number; critical: number; warning: number }[];
  }[];
}
export interface Groups extends Totals {
  groups: Group[]; // one page
  groupsTotal: number;
  acks: Acks;
}
export interface GroupAlerts {
  alerts: Alert[];
  total: number;
  ackIds: Record<string, string[] | undefined>; // by fingerprint
  acks: Acks;
}

export interface Match {
  count: number;
  alreadySilenced: number;
  others?: number; // the muted alerts that are not selected; absent without a selection
  groups: { name: string; count: number }[];
  selectedAlerts?: string[]; // with `otherAlerts`, the fingerprints of all muted alerts
  otherAlerts?: string[];
}
/* The silences that the server proposes for a selection of alerts, and what they mute. */
export interface Proposal extends Match {
  matchers: Matcher[][]; // one list for each silence
  unlisted: string[]; // the labels with too many values to list
}
/* What a Silence button applies to. `path` is the request below api/v2/tocsin/ that selects the
 * alerts. The matchers that the user `typed` are preferred if they mute no other alert. */
export interface SilenceTarget {
  path: string;
  typed?: Matcher[];
}
export type Mutes = Record<string, number | undefined>; // muted alert counts by silence ID or inhibiting fingerprint

export interface Matcher {
  name: string;
  value: string;
  isRegex: boolean;
  isEqual: boolean;
}
export interface Silence {
  id: string;
  matchers: Matcher[];
  startsAt: string;
  endsAt: string;
  updatedAt: string;
  createdBy: string;
  comment: string;
  annotations?: Labels;
  replacedBy?: string; // the ID of the silence that has taken its place
  planned?: string; // START/END, if it was expired while pending or recurring
  status: { state: "active" | "pending" | "expired"; error?: string };
}

/* The times have the offset of the rotation's location. */
export interface Period {
  member: string;
  startsAt: string;
  endsAt: string;
}
export interface Shift extends Period {
  override?: string; // its ID
}
export interface OverrideEffect {
  ignored?: true; // the receiver is no longer a member
  replaced?: "partly" | "fully"; // in the rest of its period
  replacedBy?: string[]; // the IDs of the later overrides
  alsoOnDutyFor?: string; // a rotation that backs this one up, or that this one backs up
}
export interface Override extends Period, OverrideEffect {
  id: string;
  updatedAt: string;
  createdBy: string;
  comment: string;
}
export interface Rotation {
  receiver: string;
  location: string;
  members: string[];
  inScope: boolean;
  onDuty: string;
  next?: string;
  handOverAt?: string;
  shifts: Shift[];
  overrides: Override[];
}

export interface Replica {
  name: string;
  address: string;
  self: boolean;
  up: boolean;
  problems: string[]; // descriptions; empty if the replica is healthy
  version?: string; // this and the following fields are absent if it sends no status
  configuration?: string;
  left?: boolean;
  reloadFailed?: boolean;
  rules?: number; // absent without the Prometheus component
  silences?: number;
  alerts?: number;
  clockOffsetSeconds?: number;
  lastSeenAgeSeconds?: number;
}
export interface Cluster {
  status: string;
  consistent: boolean;
  uncompared?: { count: number; reason: string }; // the running members that send no status
  replicas: Replica[];
  components: { name: string; ok: boolean; at: string }[]; // last configuration loads
  v1Clients?: { client: string; at: string }[];
}

export interface HistoryEvent {
  at: string;
  kind: string;
  text: string;
  ok: boolean;
  labels: Labels;
  groupId?: string;
  error?: string;
  receiver?: string;
  node?: string;
  host?: string;
}

export interface AlertmanagerStatus {
  config: { original: string; extensions?: string };
  uptime: string;
  versionInfo: { version: string; revision: string };
}

export interface RuleAlert {
  labels: Labels;
  annotations: Labels;
  state: string;
  activeAt?: string;
  value: string;
}
export interface Rule {
  type: "alerting" | "recording";
  name: string;
  query: string;
  health: string;
  lastError?: string;
  beyondRetention?: number; // seconds; absent unless the rule reads past the local retention
  emptySelectors?: string[]; // absent unless a selector that the rule needs matches no series
  emptySince?: string;
  missingData?: { labels: Labels; since: string; heldUntil?: string }[]; // the first few alerts
  missingDataCount?: number;
  lastEvaluation: string;
  evaluationTime: number;
  labels?: Labels;
  state?: "firing" | "pending" | "inactive" | "unknown";
  duration?: number;
  keepFiringFor?: number;
  annotations?: Labels;
  alerts?: RuleAlert[];
}
export interface RuleGroup {
  name: string;
  file: string;
  interval: number; // in seconds, like evaluationTime
  evaluationTime: number;
  lastEvaluation: string;
  rules: Rule[];
}

export interface Target {
  discoveredLabels: Labels;
  labels: Labels;
  scrapePool: string;
  scrapeUrl: string;
  lastError: string;
  lastScrape: string;
  lastScrapeDuration: number;
  health: "up" | "down" | "unknown";
  scrapeInterval: string;
}
export interface RelabelStep {
  rule: {
    action: string;
    source_labels?: string[];
    regex: string;
    modulus?: number;
    target_label?: string;
    replacement: string;
  };
  output: Labels;
  keep: boolean;
}
export interface Targets {
  activeTargets: Target[];
  droppedTargets: { discoveredLabels: Labels; scrapePool?: string }[];
  droppedTargetCounts?: Record<string, number> | null; // by pool; the list above may be limited
  invalidTargets?: { discoveredLabels: Labels; scrapePool: string; error: string }[];
}

export type Point = [number, string];
export interface Histogram {
  count: string;
  sum: string;
  buckets?: [number, string, string, string][];
}
export interface Series {
  metric: Labels;
  value?: Point;
  values?: Point[];
  histogram?: [number, Histogram];
  histograms?: [number, Histogram][];
}
export interface Exemplar {
  labels: Labels;
  value: string;
  timestamp: number;
}
export type QueryResult =
  | { resultType: "vector" | "matrix"; result: Series[] }
  | { resultType: "scalar" | "string"; result: Point };
