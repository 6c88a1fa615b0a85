/* The report of a shadow, which compares its notifications with those of production. */
import { useMemo } from "preact/hooks";
import { useTocsinApi } from "../api";
import { Loaded, Paged, Time } from "../parts";
import { type Place, navigate } from "../router";
import { formatDuration, formatIso, now, parseDuration } from "../time";

interface Finding {
  at: string;
  receiver: string;
  integration: string;
  groupKey: string;
  alert: string;
  reason: string;
}

interface Report {
  result: keyof typeof CONCLUSIONS;
  since: string;
  lastPollAt?: string;
  pending: number;
  counts: Record<string, number>;
  findings: Record<string, Finding[]>;
  gaps: { from: string; to: string; reason: string }[];
  resources: Record<"runningSeconds" | "cpuSeconds" | "memoryBytes" | "memoryPeakBytes", number>;
}

const CONCLUSIONS = {
  match: "No differences were found.",
  different: "The shadow differs from production.",
  unknown: "Nothing could be compared yet.",
};
const DIFFERENCES = {
  missing: "Missing in the shadow",
  extra: "Extra in the shadow",
  error: "Rendering errors",
};
const OTHER_VERDICTS = {
  matching: "Matching",
  duplicate: "Duplicates by production",
  timing: "Timer phase",
  improvement: "Documented improvements",
  unobserved: "Not observed",
};
const PERIODS = ["30d", "14d", "7d", "1d", "1h"];

const mebibytes = (bytes: number) => `${(bytes / 2 ** 20).toFixed(1)} MiB`;

function Verdict({ report, name, title }: { report: Report; name: string; title: string }) {
  const count = report.counts[name];
  const findings = [...report.findings[name]].reverse();
  if (count === 0) return <p class="dim">{title}: 0</p>;
  return (
    <details open={name in DIFFERENCES}>
      <summary>
        {title}: {count}
        {findings.length < count && ` (the latest ${findings.length} are listed)`}
      </summary>
      <ul>
        <Paged items={findings} size={20}>
          {(finding) => (
            <li>
              <Time at={finding.at} seconds /> <b>{finding.receiver}</b> {finding.integration}{" "}
              <code>{finding.alert || finding.groupKey}</code>
              <div>{finding.reason}</div>
            </li>
          )}
        </Paged>
      </ul>
    </details>
  );
}

function Sections({ report }: { report: Report }) {
  const { cpuSeconds, runningSeconds, memoryBytes, memoryPeakBytes } = report.resources;
  const verdicts = (titles: Record<string, string>) =>
    Object.entries(titles).map(([name, title]) => (
      <Verdict key={name} report={report} name={name} title={title} />
    ));
  const facts = {
    Since: <Time at={report.since} />,
    "Last poll": report.lastPollAt ? <Time at={report.lastPollAt} ago /> : "never",
    "Pending notifications": report.pending,
    CPU: `${cpuSeconds.toFixed(1)}s in ${formatDuration(runningSeconds * 1000)}`,
    Memory: `${mebibytes(memoryBytes)}, at most ${mebibytes(memoryPeakBytes)}`,
  };
  return (
    <div class="cards">
      <section class="card">
        <h2>{CONCLUSIONS[report.result]}</h2>
        <table class="pairs">
          <tbody>
            {Object.entries(facts).map(([name, value]) => (
              <tr key={name}>
                <th scope="row">{name}</th>
                <td>{value}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </section>
      <section class="card findings">
        <h2>Differences</h2>
        {verdicts(DIFFERENCES)}
      </section>
      <section class="card findings">
        <h2>Other notifications</h2>
        {verdicts(OTHER_VERDICTS)}
      </section>
      {report.gaps.length > 0 && (
        <section class="card findings">
          <h2>Periods that were not observed</h2>
          <ul>
            <Paged items={[...report.gaps].reverse()} size={20}>
              {(gap) => (
                <li>
                  <Time at={gap.from} seconds /> to <Time at={gap.to} seconds />: {gap.reason}
                </li>
              )}
            </Paged>
          </ul>
        </section>
      )}
    </div>
  );
}

export default function ShadowPage({ place }: { place: Place }) {
  const period = PERIODS.find((text) => text === place.params.get("since")) ?? PERIODS[0];
  const since = useMemo(() => formatIso(now() - parseDuration(period)!), [period]);
  const live = useTocsinApi<Report>(`shadow?since=${since}`, 10_000);
  return (
    <>
      <div class="tools">
        <h1>Shadow report</h1>
        <label class="as-of">
          Period{" "}
          <select
            value={period}
            onChange={(e) => navigate(`#/shadow?since=${e.currentTarget.value}`)}
          >
            {PERIODS.map((text) => (
              <option key={text}>{text}</option>
            ))}
          </select>
        </label>
      </div>
      <Loaded live={live}>{(report) => <Sections report={report} />}</Loaded>
    </>
  );
}
