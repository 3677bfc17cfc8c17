// The first screen: the doctor's verdict, totals, members and plots. Stale values are marked as such.
import {
  type Backup,
  type Figure,
  type JournalMetrics,
  type MemberRow,
  type Overview,
  type Sample,
  STAGES,
  type Verdict,
} from "./api.ts";
import { useResponse } from "./calls.ts";
import { clockTime, count, counted, duration, millis, rate, size } from "./format.ts";
import { LoadView } from "./load.tsx";
import { Bar, Card, Icon, Pending, QuotaBar } from "./parts.tsx";
import { Plot } from "./plot.tsx";

const HEADLINES = {
  healthy: "The cluster is healthy",
  warning: "The cluster needs attention",
  critical: "The cluster has a critical problem",
};
const STAGE_NAMES = {
  request: "Request",
  flush: "Disk fsync",
  peers: "Peer trip*",
  apply: "Apply",
  read: "Read",
};
const RAFT_WORDS = { member: "Member", data: "Database", stages: STAGE_NAMES };
/** The labels avoid "database", which could be mistaken for PostgreSQL. */
const JOURNAL_WORDS = { member: "Replica", data: "Data", stages: { ...STAGE_NAMES, flush: "Commit" } };
type Worded = { words: typeof RAFT_WORDS };
const TONES = {
  leader: "healthy",
  follower: "",
  learner: "",
  unknown: "warning",
  "no leader": "critical",
  unreachable: "critical",
};
const RATES = [
  ["writes", "Writes"],
  ["reads", "Reads"],
] as const;
const LATENCIES = [
  ["request", "Request"],
  ["flush", "Disk fsync"],
] as const;
const JOURNAL_LATENCIES = [LATENCIES[0], ["flush", "Commit"]] as const;

export function OverviewView() {
  const fetched = useResponse("overview", {}, true);
  const { response, problem } = fetched;
  if (response === undefined) return <Pending of={fetched} />;
  const { points, clusterId, verdict, journal, backup } = response;
  const words = journal ? JOURNAL_WORDS : RAFT_WORDS;
  const member = words.member.toLowerCase();
  const notes = verdict.problems.filter(({ severity }) => severity === "info");
  return (
    <>
      <Pending of={fetched} />
      <div class={problem ? "stack stale" : "stack"}>
        <Health overview={response} isLive={!problem} />
        <Totals {...response} words={words} />
        {journal && <Journal {...journal} />}
        <Members {...response} words={words} />
        <div class="plots">
          <Plot title="Operations per second" points={points} series={RATES} format={rate} />
          <Plot
            title={`Latency, slowest ${member}`}
            points={points}
            series={journal ? JOURNAL_LATENCIES : LATENCIES}
            format={millis}
          />
          <Plot title={words.data} points={points} series={[["bytes", `Largest ${member}`]]} format={size} />
        </div>
        <BackupState backup={backup} />
        <LoadView {...response} />
        {verdict.advisories.length > 0 && (
          <Card title="Advisories">
            {verdict.advisories.map((advisory) => (
              <Finding key={advisory.title} {...advisory} />
            ))}
          </Card>
        )}
        {notes.length > 0 && (
          <Card title="Notes from the doctor">
            {notes.map((note, at) => (
              <Finding key={`${at} ${note.title}`} {...note} />
            ))}
          </Card>
        )}
        <p class="quiet">
          * Median since the member's start. A stage with 10 to 99 operations shows their 90th percentile.
          Cluster <code>{clusterId}</code>. The plots go back an hour, or to when the dashboard was started.
        </p>
      </div>
    </>
  );
}

function Health({
  overview: { verdict, backup, points, user, spanSeconds },
  isLive,
}: {
  overview: Overview;
  isLive: boolean;
}) {
  const { status, text, passed, undecided, problems, charts } = verdict;
  // Latencies need two readings, and without them a slow cluster would look healthy.
  const isMeasuring = status === "healthy" && spanSeconds === 0;
  const headline = isMeasuring ? "The members respond; measuring their latency…" : HEADLINES[status];
  return (
    <section class={`card verdict ${status}`}>
      <div class="line">
        <span class="seal">
          <Icon name={isLive ? status : "warning"} />
        </span>
        <div class="grow" role="status">
          <h1>{isLive ? headline : "These values are out of date"}</h1>
          <p>
            {isMeasuring ? "" : withCode(text)}{" "}
            {backup && backup.state !== "healthy" && <span class="pill critical">backup {backup.state}</span>}
          </p>
          <p class="quiet">
            {counted(passed, "check")} passed. For the remaining {undecided}, run <code>cairn doctor</code>.
          </p>
        </div>
        <span class="live quiet">
          {isLive ? "Live" : "Last seen"} {clockTime(points.at(-1)!.at)}
          {user && ` as ${user}`}
        </span>
      </div>
      {charts.map((chart) => (
        <TimeChart key={chart.summary} {...chart} />
      ))}
      {problems
        .filter(({ severity }) => severity !== "info")
        .map((problem, at) => (
          <Finding key={`${at} ${problem.title}`} {...problem} />
        ))}
    </section>
  );
}

function TimeChart({ summary, bars }: Verdict["charts"][number]) {
  return (
    <figure class="time-chart">
      <figcaption>{summary}</figcaption>
      {bars.map(({ label, time, share }) => (
        <div key={label}>
          <span>{label}</span>
          <Bar share={share} />
          <span>{time}</span>
        </div>
      ))}
    </figure>
  );
}

/** The doctor marks commands within a sentence with backticks. */
function withCode(text: string) {
  return text.split("`").map((part, at) => (at % 2 === 0 ? part : <code key={at}>{part}</code>));
}

function Finding({ severity, title, summary, cause, effects, fix }: Verdict["problems"][number]) {
  return (
    <details>
      <summary class="row finding">
        <span class={`pill ${severity}`}>{severity}</span>
        <b>{title}</b>
        <span class="quiet name">{summary}</span>
      </summary>
      <div class="advice">
        <p>{withCode(cause)}</p>
        {effects && <p>{effects}</p>}
        <ol>
          {fix.map(({ text, command, items, on, destructive, losesData, caution }) => (
            <li key={text}>
              {withCode(text)} {on && <span class="pill">on {on}</span>}{" "}
              {destructive && (
                <span class={`pill ${losesData ? "critical" : "warning"}`}>
                  {losesData ? "can lose data" : "interrupts service"}
                </span>
              )}
              {caution && (
                <p>
                  <span class="pill warning">bypass</span> {caution}
                </p>
              )}
              {items && <pre>{items.join("\n")}</pre>}
              {command && <pre>{command}</pre>}
            </li>
          ))}
        </ol>
      </div>
    </details>
  );
}

function Totals({ totals, alarms, words }: Sample & Worded) {
  const { keys, revision, bytes, quota, watchers } = totals;
  return (
    <dl class="card totals">
      <div>
        <dt>{words.data}</dt>
        <dd>
          {size(bytes)}{" "}
          {quota !== null && quota > 0 && (
            <>
              <small>of {size(quota)}</small>
              <QuotaBar totals={totals} alarms={alarms} />
            </>
          )}
        </dd>
      </div>
      <div>
        <dt title="Deleted keys count until the next compaction">Keys in the index</dt>
        <dd>{count(keys)}</dd>
      </div>
      <div>
        <dt>Revision</dt>
        <dd>{count(revision)}</dd>
      </div>
      <div>
        <dt>Watchers</dt>
        <dd>{count(watchers)}</dd>
      </div>
      <div>
        <dt>Alarms</dt>
        <dd>
          {alarms === null
            ? "Unknown"
            : alarms.length === 0
              ? "None"
              : alarms.map((alarm) => (
                  <span key={alarm} class="pill critical">
                    {alarm}
                  </span>
                ))}
        </dd>
      </div>
    </dl>
  );
}

function Journal({ state, durability, sequence, logBytes, snapshotBytes }: JournalMetrics) {
  const figures = {
    Durability: durability,
    "Newest row": count(sequence),
    Log: size(logBytes),
    Snapshots: size(snapshotBytes),
  };
  return (
    <section class="card">
      <States name="PostgreSQL" state={state} isWell={state === "available"} figures={figures} />
    </section>
  );
}

function BackupState({ backup }: { backup: Backup | null }) {
  if (backup === null)
    return (
      <Card title="Backup" note="unknown">
        <p class="advice quiet">
          To see the backup here, start the dashboard with <code>--backup-url</code> and the address at which{" "}
          <code>cairn backup run</code> serves its metrics.
        </p>
      </Card>
    );
  const { state, problems, revision, lagSeconds, snapshotSeconds, verifiedSeconds } = backup;
  const ago = (seconds: Figure): string =>
    seconds !== null ? `${duration(Math.round(seconds))} ago` : state === "unreachable" ? "–" : "none yet";
  const figures = {
    "Latest restore point": ago(lagSeconds),
    "Latest revision": count(revision),
    "Full snapshot": ago(snapshotSeconds),
    "Test restore": ago(verifiedSeconds),
  };
  return (
    <section class="card">
      <States name="Backup" state={state} isWell={state === "healthy"} figures={figures} />
      {problems.map((problem) => (
        <p key={problem} class="notice">
          {problem}
        </p>
      ))}
    </section>
  );
}

function States(props: { name: string; state: string; isWell: boolean; figures: Record<string, string> }) {
  const { name, state, isWell, figures } = props;
  return (
    <dl class="totals">
      <div>
        <dt>{name}</dt>
        <dd>
          <span class={`pill ${isWell ? "healthy" : "critical"}`}>{state}</span>
        </dd>
      </div>
      {Object.entries(figures).map(([label, figure]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{figure}</dd>
        </div>
      ))}
    </dl>
  );
}

function Members({ members, tolerance, spanSeconds, words }: Sample & Worded) {
  return (
    <Card
      title={`${words.member}s`}
      note={
        spanSeconds > 0
          ? `Latency by stage: 99th percentile of the last ${spanSeconds} s`
          : "Measuring latency…"
      }
    >
      <table class="members">
        <thead>
          <tr>
            {[words.member, "Role", "Lag", words.data, ...Object.values(words.stages)].map((name) => (
              <th key={name}>{name}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {members.map((member) => (
            <Member key={member.id} {...member} words={words} />
          ))}
        </tbody>
      </table>
      {tolerance && <p class="advice quiet">{tolerance}</p>}
    </Card>
  );
}

function Member(props: MemberRow & Worded) {
  const { id, name, endpoint, role, note, program, version, lag, bytes, stages, words } = props;
  return (
    <tr>
      <td>
        <b title={id}>{name}</b>{" "}
        <span class="quiet">
          {program === "Cairn"
            ? `Cairn, API ${version}, release ${props.release}`
            : `${program ?? ""} ${version}`}
        </span>
        <p class="quiet">{endpoint}</p>
        {props.conditions.map((condition) => (
          <span key={condition.name} class={`pill condition ${condition.tone}`} title={condition.text}>
            {condition.name}
          </span>
        ))}
      </td>
      <td>
        <span class={`pill ${TONES[role]}`}>{role}</span>
      </td>
      <td data-label="Lag">{lag ? `${count(lag)} behind` : lag === 0 ? "none" : "–"}</td>
      <td data-label={words.data}>{size(bytes)}</td>
      {note ? (
        <td colSpan={STAGES.length} class="quiet">
          {note}
        </td>
      ) : (
        STAGES.map((stage) => (
          <td key={stage} data-label={words.stages[stage]}>
            {millis(stages[stage])}
          </td>
        ))
      )}
    </tr>
  );
}
