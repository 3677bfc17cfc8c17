// Keeps a member with a slow disk or too little CPU time from hurting its cluster (decisions 018 and 381). While it is
// slow, it compares itself with the other voters once a second. If it is much slower, it is degraded: it sends its clients
// away when it falls behind, and gives up its leadership if it holds them back. Nothing happens unless a quorum of the
// others is much faster.
import { goDuration } from "../../base/go/duration.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import type { Cpu } from "../../ports/cpu.ts";
import { type PeerReports, type Report, SHARED_MILLIS } from "../network/peer-reports.ts";
import type { Slowness } from "../network/transport.ts";
import type { Replica } from "../replica.ts";
import { LIST_ALARMS, RequestField } from "../requests/request.ts";
import { EFFECTS } from "./conditions.ts";
import { stalledMillis } from "./problems.ts";
import { type Resource, SlownessMeter, slowResources, worseResources } from "./slowness.ts";
import { canLead, type Succession } from "./succession.ts";

const ROUND_MILLIS = 1000;
/** A member is degraded after this many consecutive rounds, and well again after that many. One pause spans at most two. */
const ROUNDS_UNTIL_DEGRADED = 3;
const ROUNDS_UNTIL_WELL = 5;
/** A leader holds clients back if it waits for a CPU for this share of the time. */
const STARVED_WAIT_SHARE = 0.25;
/** If the work of leading is what starves a member, each successor is starved too. It keeps its role for this long. */
const STARVED_TENURE_MILLIS = 20_000;
/** Without a pressing reason, a transfer needs voters whose fsyncs take at most this share of an election timeout. */
const QUICK_VOTE_SHARE = 0.25;
/** Rounds with timely reads before a member takes its clients back. One that lacks CPU time would soon fall behind again. */
const ROUNDS_BEFORE_RETURN = { starved: 5, otherwise: 1 };
/** One round without the others' reports may be this member's own fault. */
const ROUNDS_WITHOUT_QUORUM_MAX = 1;

const ADVICE: Readonly<Record<Resource, string>> = {
  disk: 'run "cairn doctor" on this node; check its disk, and the processes that share it',
  cpu: 'run "cairn doctor" on this node; check its CPU limit, and the processes that share its CPUs',
};

type Parts = {
  readonly cpu: Cpu | undefined;
  readonly reports: PeerReports;
  readonly succession: Succession;
};

export class Degradation {
  /** What this member lacks, from when a quorum of the others is much faster until none is; empty if it is not degraded. */
  resources: readonly Resource[] = [];
  readonly #replica: Replica;
  readonly #meter: SlownessMeter;
  #roundAt = 0;
  #transferredAt = Number.NEGATIVE_INFINITY;
  #isAsking = false;
  /**
   * Consecutive rounds in which a quorum was healthier (`outpaced`) or no voter was (`well`), in which the others were no
   * healthy quorum, and in which this member's read was on time.
   */
  readonly #rounds = { outpaced: 0, well: 0, withoutQuorum: 0, timely: 0 };
  /** The commit index at the previous round. */
  #committed = 0;
  /** The entry with which this leader has last tested the others' disks. */
  #testIndex: number | undefined;
  #isProbing = false;
  readonly #parts: Parts;

  constructor(replica: Replica, parts: Parts) {
    this.#replica = replica;
    this.#parts = parts;
    this.#meter = new SlownessMeter(
      replica.clock.jumps === true ? undefined : parts.cpu,
      replica.clock.now(),
    );
  }

  /** Call after each flush of the log. */
  flushed(millis: number): void {
    this.#meter.flushed(millis);
  }

  /** Undefined on a journal, and until something has been measured. */
  get slowness(): Slowness | undefined {
    if (this.#roundAt === 0) return undefined;
    return { ...this.#meter.figures(this.#flushingMillis), cores: this.#meter.cores };
  }

  get #isDiverting(): boolean {
    return this.#replica.conditions.has("lagging");
  }

  get #flushingMillis(): number {
    const { engine, clock } = this.#replica;
    return clock.now() - (engine.flushingSince ?? clock.now());
  }

  /** Call once per heartbeat interval on a Raft member, with the time at which the call was due. */
  tick(due: number): void {
    const replica = this.#replica;
    const { clock, membership, options } = replica;
    const now = clock.now();
    if (clock.jumps !== true) this.#meter.ticked(now - due);
    if (replica.engine.raft?.isHandingOver === true) this.#transferredAt = now;
    if (now < this.#roundAt || this.#isAsking) return;
    this.#roundAt = now + ROUND_MILLIS - Math.min(options.heartbeatMillis, ROUND_MILLIS) / 2;
    const hasPeers = membership.voters.length > 1 && membership.local?.isLearner === false;
    const hasFlushed = hasPeers && this.#meter.sample(now);
    const slow = hasPeers ? slowResources(this.#meter.figures(this.#flushingMillis)) : [];
    // An idle disk has shown nothing new.
    const hasNews = hasFlushed || this.#flushingMillis > 0 || slow.includes("cpu");
    if (this.#isDiverting || (slow.length > 0 && hasNews)) {
      this.#isAsking = true;
      this.#round().catch((error: unknown) => replica.fatal(error));
    } else if (slow.length === 0) this.#count([], []);
  }

  async #round(): Promise<void> {
    const replica = this.#replica;
    const { engine, membership, localId, options, conditions } = replica;
    this.#probe();
    const others = membership.voters.filter(({ id }) => id !== localId);
    const reports = await this.#ask(others);
    this.#isAsking = false;
    if (replica.stopped) return;
    const replication = engine.raft!.replication;
    const limit = Math.max(ROUND_MILLIS, options.electionMillis);
    const isStalled = this.#flushingMillis >= limit;
    const isLagging = replication.lagMillis >= limit;
    const own = this.slowness!;
    // etcd reports no figures, but a quorum is much faster if it has long committed what this member still waits for.
    const isOutrun = isLagging || (isStalled && this.#committed > replication.flushedIndex);
    const worse = ({ cairn }: Report): Resource[] => {
      if (cairn?.slowness === undefined) return isOutrun ? slowResources(own) : [];
      const isWorseItself = !isStalled && worseResources(cairn.slowness, own).length > 0;
      return isWorseItself ? [] : worseResources(own, cairn.slowness);
    };
    const able = reports.filter(canLead);
    const healthier = able.filter((each) => worse(each).length > 0);
    this.#count(healthier, healthier.flatMap(worse));
    const isBehind = isLagging || replication.isAtBound;
    const isStarved =
      replica.clock.now() - this.#transferredAt >= STARVED_TENURE_MILLIS &&
      own.waitShare >= STARVED_WAIT_SHARE &&
      healthier.filter((each) => worse(each).includes("cpu")).length >= this.#quorum;
    const holdsClientsBack =
      isBehind || isStarved || conditions.has("diskStalled") || conditions.has("filesLost");
    // Under an etcd leader, a member with a stalled disk could no longer serve its clients.
    const successors = healthier.filter(
      ({ cairn }) => isBehind || (cairn?.slowness?.diskMillis ?? limit) <= QUICK_VOTE_SHARE * limit,
    );
    if (engine.isLeader && holdsClientsBack && successors.length >= this.#quorum) this.#resign(successors);
    else this.#testIndex = undefined;
    this.#committed = engine.committedIndex;
    const healthy = able.filter((each) => healthier.includes(each) || !isSlow(each));
    this.#divert(healthy.length >= this.#quorum && engine.leader !== 0n, isBehind);
  }

  get #quorum(): number {
    return quorumOf(this.#replica.membership.voters.length);
  }

  /** A voter that hangs must not stretch the rounds of a member that has the reports of a healthy quorum. */
  #ask(others: readonly ClusterMember[]): Promise<Report[]> {
    const replica = this.#replica;
    const reports: Report[] = [];
    return new Promise((resolve, reject) => {
      const onReport = (report: Report): void => {
        if (reports.push(report) === others.length) return;
        if (reports.filter((each) => canLead(each) && !isSlow(each)).length < this.#quorum) return;
        replica.clock.after(replica.options.heartbeatMillis, () => resolve([...reports]));
      };
      this.#parts.reports.refresh(others, { ageMillisMax: SHARED_MILLIS, onReport }).then(resolve, reject);
    });
  }

  /** Reads as a client would, so that the lag is known without clients too. */
  #probe(): void {
    this.#rounds.timely = this.#isProbing ? 0 : this.#rounds.timely + 1;
    if (this.#isProbing) return;
    this.#isProbing = true;
    const failed = (): void => {
      this.#isProbing = false;
      this.#rounds.timely = -1;
    };
    this.#replica.engine.barrier(() => {
      this.#isProbing = false;
    }, failed);
  }

  #count(healthier: readonly Report[], resources: readonly Resource[]): void {
    const rounds = this.#rounds;
    const isOutpaced = healthier.length > 0 && healthier.length >= this.#quorum;
    if (!isOutpaced) this.#testIndex = undefined;
    rounds.outpaced = isOutpaced ? rounds.outpaced + 1 : 0;
    // A degraded member that the quorum needs again no longer has a faster quorum beside it, but its alert must not end.
    rounds.well = healthier.length > 0 || this.#isDiverting ? 0 : rounds.well + 1;
    if (rounds.outpaced >= ROUNDS_UNTIL_DEGRADED) this.#degrade([...new Set(resources)]);
    else if (rounds.well >= ROUNDS_UNTIL_WELL && this.resources.length > 0) {
      this.resources = [];
      this.#replica.conditions.set("degraded", false);
      this.#replica.logger.info("this member is no longer much slower than the others");
    }
  }

  #degrade(resources: readonly Resource[]): void {
    const { logger, conditions } = this.#replica;
    const wasDegraded = this.resources.length > 0;
    this.resources = resources;
    conditions.set("degraded", true);
    // A flush that waits for space or for lost files has its own log line, with better advice.
    if (wasDegraded || conditions.has("diskFull") || conditions.has("filesLost")) return;
    const { diskMillis, waitShare } = this.slowness!;
    logger.warn("this member is degraded: it is much slower than the others", {
      resource: resources.join(","),
      "fsync-duration": goDuration(Math.round(diskMillis)),
      "time-waiting-for-cpu": `${Math.min(100, Math.round(100 * waitShare))}%`,
      advice: `${ADVICE[resources[0]!]}. Restart no other member until then`,
    });
  }

  /**
   * A follower whose disk has frozen since its last write still reports good figures, and could not store its vote. So the
   * leader proposes a test entry in each round, and hands over only if a quorum has stored it.
   */
  #resign(healthier: readonly Report[]): void {
    const { engine, log } = this.#replica;
    const [progress, tested] = [engine.progress(), this.#testIndex];
    const proved = healthier.filter(({ id }) => (progress.get(id)?.match ?? 0) >= (tested ?? 0));
    if (proved.length < this.#quorum) return;
    this.#testIndex = undefined;
    if (tested !== undefined && this.#rounds.outpaced >= ROUNDS_UNTIL_DEGRADED)
      this.#parts.succession.handOver(proved, "this member is much slower than a quorum of the others");
    else if (this.#replica.proposeUnconfirmed(RequestField.Alarm, LIST_ALARMS) === undefined)
      this.#testIndex = log.raft.lastIndex() + 1;
  }

  #divert(isDispensable: boolean, isBehind: boolean): void {
    const { conditions, logger, proposals } = this.#replica;
    const rounds = this.#rounds;
    rounds.withoutQuorum = isDispensable ? 0 : rounds.withoutQuorum + 1;
    if (isBehind) rounds.timely = 0;
    const isStarved = slowResources(this.slowness!).includes("cpu");
    const hasCaughtUp = rounds.timely >= ROUNDS_BEFORE_RETURN[isStarved ? "starved" : "otherwise"];
    const isDiverting = this.#isDiverting
      ? !hasCaughtUp && rounds.withoutQuorum <= ROUNDS_WITHOUT_QUORUM_MAX
      : isBehind && isDispensable && rounds.outpaced > 0;
    // The outcome of the proposed writes stays unknown until the disk works again.
    const stall =
      stalledMillis(this.#replica) > 0 ? EFFECTS.diskStalled.timeoutError : conditions.timeoutError;
    if (isDiverting && isDispensable && stall !== undefined) proposals.failAll(stall);
    if (isDiverting === this.#isDiverting) return;
    conditions.set("lagging", isDiverting);
    if (isDiverting) logger.warn("this member cannot keep up, and sends its clients to the other members");
    else
      logger.warn("this member serves clients again", {
        reason: hasCaughtUp ? "it has caught up" : "no quorum of the other members is healthy",
      });
  }
}

function isSlow({ cairn }: Report): boolean {
  return cairn?.slowness !== undefined && slowResources(cairn.slowness).length > 0;
}
