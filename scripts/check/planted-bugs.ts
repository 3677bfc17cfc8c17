// The bugs that scripts/check/planted.ts plants in the built program. Each replaces one string in a compiled file. When
// that text changes, test/repo/planted-bugs.test.ts fails and the entry here must be updated.

export type PlantedBug = {
  readonly name: string;
  /** Relative to dist/src. */
  readonly file: string;
  readonly from: string;
  readonly to: string;
  /** A second replacement in the same file, for a rule that has two guards. */
  readonly also?: { readonly from: string; readonly to: string };
  /** The simulation of raft alone searches for it. That one checks each commit and each read index. */
  readonly raft?: true;
  /** Only the member of a cluster of one runs this code. */
  readonly alone?: true;
  /** Only replicas on a journal run this code. */
  readonly journal?: true;
  /** Only members with damaged files run this code. */
  readonly damage?: true;
  /** It does harm only beside members that behave like etcd. */
  readonly mixed?: true;
  /** It only makes clients wait. */
  readonly liveness?: true;
};

export const PLANTED_BUGS: readonly PlantedBug[] = [
  {
    name: "an etcd leader is replaced as soon as it refuses connections",
    file: "member/consensus/elections.js",
    from: "this.#etcdTicks = runsCairn ? 0 : this.#timing.electionTicks;",
    to: "this.#etcdTicks = 0;",
    mixed: true,
  },
  {
    name: "a leader that a futile candidate has deposed waits for the election timeout",
    file: "member/consensus/elections.js",
    from: "if (type === MessageType.MsgAppResp && term > this.#node.term)",
    to: "if (false)",
    liveness: true,
  },
  {
    name: "an entry is committed as soon as one member has it",
    file: "core/raft/quorum/majority.js",
    from: "if (2 * copies > voters)",
    to: "if (copies > 0)",
  },
  {
    name: "fsync is skipped",
    file: "storage/log/write/flush-part.js",
    from: "await file.sync();",
    to: "",
  },
  {
    name: "a single member skips the fsync on its main thread",
    file: "storage/log/write/appender.js",
    from: "part.file.disk.fsyncBlocking();",
    to: "",
    alone: true,
  },
  {
    name: "a follower acknowledges entries before they are fsynced",
    file: "member/consensus/log-thread.js",
    from: "if (this.#mustSync)\n            join(this.#staged, message.responses);",
    to: "if (false)\n            join(this.#staged, message.responses);",
  },
  {
    name: "a follower repeats an acknowledgement before the fsync of its entries has begun",
    file: "member/consensus/log-thread.js",
    from: "if (this.#mustSync)\n            join(this.#staged, message.responses);",
    to: "if (mustSync)\n            join(this.#staged, message.responses);",
  },
  {
    name: "an entry that a follower has only received counts as acknowledged",
    file: "core/raft/tracker/progress.js",
    from: "this.received = Math.max(this.received, index);",
    to: "this.match = index;",
  },
  {
    name: "a vote is not saved",
    file: "core/raft/outbox.js",
    from: "job.vote = raft.vote;",
    to: "job.vote = 0n;",
  },
  {
    name: "a vote goes to a candidate whose log is behind",
    file: "core/raft/raft-log.js",
    from: "return term > ours || (term === ours && index >= this.lastIndex());",
    to: "return true;",
  },
  {
    name: "a leader serves a read without contacting a quorum",
    file: "core/raft/read-index.js",
    from: "return raft.readOnlyOption === ReadOnlyOption.LeaseBased;",
    to: "return true;",
  },
  {
    name: "a new leader serves reads before it has committed an entry of its own term",
    file: "core/raft/read-index.js",
    from: "Math.max(raft.log.committed, raft.termStart, ",
    to: "Math.max(raft.log.committed, ",
    also: { from: "raft.log.committed >= raft.termStart", to: "true" },
    raft: true,
  },
  {
    name: "early commit: a leader announces entries before it has flushed them",
    file: "core/raft/early-commit.js",
    from: "tracker.progress.get(id)?.match ?? 0",
    to: "log.lastIndex()",
    raft: true,
  },
  {
    name: "early commit: a follower counts the copies of an entry of an earlier term",
    file: "core/raft/early-commit.js",
    // A new leader treats all earlier entries as pending membership changes, which would hide the bug.
    from: "log.committed < termStart || log.applied < pendingConfIndex",
    to: "pendingConfIndex >= termStart && log.applied < pendingConfIndex",
    also: { from: "logTerm === this.#raft.term", to: "true" },
    raft: true,
  },
  {
    name: "early commit: the read index does not cover what the leader has announced",
    file: "core/raft/read-index.js",
    from: ", raft.earlyCommit.announced)",
    to: ")",
    raft: true,
  },
  {
    name: "a follower does not wait until it has applied the read index",
    file: "member/consensus/raft-engine.js",
    from: "this.#reads.received(state, this.appliedIndex);",
    to: "this.#reads.received(state, Number.MAX_SAFE_INTEGER);",
  },
  {
    name: "after an installed snapshot watchers skip the events before it",
    file: "core/watch/hub.js",
    from: "Math.max(watcher.minRevision, next)",
    to: "Math.max(watcher.minRevision, view.currentRevision + 1)",
  },
  {
    name: "pages of a received copy are written at a position that is off by one byte",
    file: "storage/log/runs/run-copy.js",
    from: "chunks, position)",
    to: "chunks, position + 1)",
  },
  {
    name: "a snapshot is installed without its leases",
    file: "member/snapshot/replace-state.js",
    from: "lessor.replaceBy(staged.lessor);",
    to: "",
  },
  {
    name: "a snapshot is installed without its configuration",
    file: "core/raft/snapshot.js",
    from: "    restoreConfState(raft, confState);",
    to: "",
  },
  {
    name: "a snapshot is installed without its member list",
    file: "member/snapshot/replace-state.js",
    from: "    restoreMembership(membership, staged.membership);",
    to: "",
  },
  {
    name: "a learner is counted as a voter",
    file: "core/raft/confchange/changer.js",
    from: 'roles.set(nodeId, "learner");',
    to: 'roles.set(nodeId, "voter");',
  },
  {
    name: "a removed member still votes",
    file: "core/raft/confchange/changer.js",
    from: "roles.delete(nodeId);",
    to: "continue;",
  },
  {
    name: "a membership change is applied to the list twice, the second time as a new one",
    file: "member/membership/member-change.js",
    from: "    membership.apply(meant);",
    to: '    membership.apply(meant);\n    if (meant.kind === "promote")\n        membership.apply({ kind: "remove", id: change.nodeId });',
  },
  {
    name: "a batch of proposals is sent twice",
    file: "member/consensus/proposal-batch.js",
    from: "if (!isOffered || !this.#propose(part))",
    to: "if (isOffered && entries.length > 1)\n                this.#propose(part);\n            if (!isOffered || !this.#propose(part))",
  },
  {
    name: "a leader that was paused renews a lease without contacting a quorum",
    file: "member/upkeep/lease-keeper.js",
    from: "else if (engine.isActive || this.#replica.engine.canReadNow)",
    to: "else if (engine.isLeader)",
  },
  {
    name: "a new leader counts a lease's TTL from its grant",
    file: "core/lease/lessor.js",
    from: "            this.#refresh(lease, now, extendMillis);",
    to: "            this.#refresh(lease, now, extendMillis - (lease.ttl * 1000) / 2);",
  },
  {
    name: "members apply the same put differently",
    file: "core/apply/key-space.js",
    from: "let lease = request.lease;",
    to: "let lease = request.lease;\n    if (entry.index % 60 === Number(context.localId % 60n))\n        length >>= 1;",
  },
  {
    name: "damage: a member that has lost its log votes as if it had never had one",
    file: "core/raft/election.js",
    from: "coversLostLog({ term, index }, lostLog)",
    to: "true",
    damage: true,
  },
  {
    name: "journal: a replica applies every row that it can read",
    file: "member/journal/chain.js",
    from: "? row.seq : row.acknowledged;",
    to: "? row.seq : row.seq;",
    journal: true,
  },
  {
    name: "journal: a replica serves linearizable reads without a commit",
    file: "member/journal/journal-engine.js",
    from: "canReadNow = false;",
    to: "get canReadNow() { return this.isLeader; }",
    journal: true,
  },
  {
    name: "journal: a replica takes over without asking the others",
    file: "member/journal/survey.js",
    from: "ask(id, Math.floor(this.#askedAt));",
    to: ";",
    journal: true,
  },
  {
    name: "journal: a replica admits the replicas of a copy",
    file: "member/journal/marks.js",
    from: "if (this.#stored.has(mark)) {",
    to: "if (true) {",
    journal: true,
  },
];
