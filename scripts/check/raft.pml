/*
 * A model, for Spin, of raft with three voters and with Cairn's three shortcuts:
 *   - a follower's read request counts as its acknowledgement (decision 009);
 *   - a member applies entries ahead of its disk (decision 381);
 *   - a follower commits what it has flushed and its leader has announced as flushed (decision 009).
 * It asserts that applied entries are never replaced, and that a read sees every write acknowledged before it began.
 *
 * The network has no queues. What a leader sends in its term only grows, so the model keeps the highest values, and a
 * member may receive any part of them at any time, again, or never, also after the sender has crashed. That covers
 * lost, delayed, duplicated and reordered messages. A batch is a series of steps of one entry each.
 *
 * model.ts defines VARIANT and the bounds: TERMS (at most 7), ENTRIES in a log (at most 4), and READS (0 for none).
 */

#define CORRECT 0
/* Planted errors. */
#define ANNOUNCE_BEFORE_FLUSH 1
#define COUNT_EARLIER_TERM 2
#define COUNT_MATCHING_EARLIER_TERM 3
#define OLD_READ_INDEX 4
/* Each of these asserts that a shortcut is never taken, so its counterexample shows that it is. */
#define READ_SHORTCUT 5
#define APPLY_AHEAD_OF_DISK 6
#define COMMIT_BEFORE_LEADER 7

/* A log is a number whose octal digits are the terms of its entries. The lowest digit has index 1. */
#define length(l) (((l) > 0) + ((l) > 7) + ((l) > 63) + ((l) > 511))
#define prefix(l, n) ((l) & ((1 << 3 * (n)) - 1))
#define lastTerm(l) (((l) << 3) >> 3 * length(l))
#define extended(l, t) ((l) | ((t) << 3 * length(l)))
#define agree(a, b, n) (prefix((a) ^ (b), n) == 0)
#define startsWith(a, b) agree(a, b, length(b))
/* What log a becomes when it takes the first entry of b that it lacks. This removes a conflicting tail. */
#define towards(a, b) prefix(b, 1 + agree(a, b, 1) + agree(a, b, 2) + agree(a, b, 3))
#define recency(l) (8 * lastTerm(l) + length(l))
#define min(a, b) ((a) < (b) -> (a) : (b))
#define max(a, b) ((a) > (b) -> (a) : (b))

/* By member. A crash keeps only diskTerm and diskLog. */
byte term[3], diskTerm[3];
short memoryLog[3], diskLog[3];

/* By term: what its leader has sent, the index of its first entry, and what each member has acknowledged to it. */
typedef Term { short entries; bool isLed; byte leader, start, commit, announced, acked[3] }
Term terms[TERMS + 1];
byte newestTerm;

/* The longest log that any member has applied. A write counts as acknowledged as soon as it is in here. */
short history;

/* Reads change no member, so it is enough to follow one at a time. */
mtype = { Idle, Requested, Confirming };
mtype readPhase = Idle;
byte reader, readTerm, readIndex, mustSee;

/* A property is asserted through a variable, so that Spin's report names it. */
hidden byte neverReplaced, readIsFresh, neverTaken;
#define check(property, condition) property = (condition); assert(property)
#define witness(shortcut, condition) check(neverTaken, !(VARIANT == shortcut && (condition)))

#define me _pid
#define left ((me + 1) % 3)
#define right ((me + 2) % 3)
#define current terms[term[me]]
#define leads (current.leader == me && current.isLed)
#define follows (current.leader != me)
#define hasCommittedInTerm (current.commit >= current.start)

/*
 * An election is one step. A vote counts only once it is on disk, with all earlier writes, and a candidate that wins
 * late is like a leader that is idle at first. A lost election only makes members ignore messages, as they may anyway.
 * This assumes that a vote is for the log with which the candidate leads. By symmetry, member 1 first elects member 0.
 */
#define isFlushed(m) (diskLog[m] == memoryLog[m])
inline winElection(voter) {
  newestTerm < TERMS && length(memoryLog[me]) < ENTRIES && (newestTerm > 0 || (me == 0 && voter == 1)) &&
  isFlushed(me) && isFlushed(voter) && recency(memoryLog[me]) >= recency(memoryLog[voter]) ->
  stepDown(me); stepDown(voter);
  newestTerm++;
  term[me] = newestTerm; diskTerm[me] = newestTerm;
  term[voter] = newestTerm; diskTerm[voter] = newestTerm;
  current.isLed = true; current.leader = me;
  propose();
  current.start = length(memoryLog[me]);
  check(neverReplaced, startsWith(memoryLog[me], history))
}

/* Nobody will count the acknowledgements any more, and forgetting them saves states. */
inline stepDown(m) {
  if
  :: terms[term[m]].leader == m ->
     terms[term[m]].isLed = false;
     terms[term[m]].acked[0] = 0; terms[term[m]].acked[1] = 0; terms[term[m]].acked[2] = 0
  :: else
  fi
}

inline propose() {
  memoryLog[me] = extended(memoryLog[me], term[me]);
  current.entries = memoryLog[me]
}

/*
 * Applying never waits for the member's own disk. The entries must agree with all that was ever applied, and no leader
 * that this member could still follow may lack them. winElection checks the same for future leaders.
 */
hidden short applied;
hidden byte later;
#define applyUpTo(index) applied = prefix(memoryLog[me], index); apply()
inline apply() {
  check(neverReplaced, startsWith(applied, history) || startsWith(history, applied));
  for (later : term[me] .. newestTerm) { check(neverReplaced, startsWith(terms[later].entries, applied)) }
  history = max(history, applied);
  witness(APPLY_AHEAD_OF_DISK, length(applied) > length(diskLog[me]))
}

/* The reader waits until it has applied the index, so it sees at least that much of the history. */
inline respondToRead() {
  check(readIsFresh, readIndex >= mustSee);
  readPhase = Idle; reader = 0; readTerm = 0; readIndex = 0; mustSee = 0
}

#define nextCommit max(current.commit + 1, current.start)
#define hasAcked(m) (current.acked[m] >= nextCommit)
#define matchesLeader startsWith(current.entries, memoryLog[me])

/* The early commit, with its planted errors. Offers and distance only decide whether a step is taken. */
#define mayAnnounce (hasCommittedInTerm || VARIANT == COUNT_MATCHING_EARLIER_TERM)
#define leaderFlushed length((VARIANT == ANNOUNCE_BEFORE_FLUSH -> memoryLog[me] : diskLog[me]))
#define flushCounts (lastTerm(diskLog[me]) == term[me] || (isFlushed(me) && diskTerm[me] == term[me] && \
  (VARIANT == COUNT_EARLIER_TERM || (VARIANT == COUNT_MATCHING_EARLIER_TERM && matchesLeader))))
#define readIndexOf(t) max(max(t.commit, t.start), (VARIANT == OLD_READ_INDEX -> 0 : t.announced))

/*
 * Read indexes only grow, and a future leader starts beyond the history. So a read can only fail if it begins while
 * some leader is behind, and the model follows no other reads.
 */
#define isBehind(m) (terms[term[m]].isLed && readIndexOf(terms[term[m]]) < length(history))

/* Each d_step is one indivisible step, which may be taken whenever the condition before its arrow holds. */
active [3] proctype member() {
end: /* Reaching the bounds is no deadlock. */
  do
  :: d_step { winElection(left) }
  :: d_step { winElection(right) }
  /* Learn of a later term. */
  :: d_step { term[me] < newestTerm -> stepDown(me); term[me]++ }
  /* Crash and restart. */
  :: d_step { leads || term[me] != diskTerm[me] || !isFlushed(me) ->
       stepDown(me); term[me] = diskTerm[me]; memoryLog[me] = diskLog[me] }

  /* Flush the term and an entry, and acknowledge it. */
  :: d_step { !isFlushed(me) ->
       diskTerm[me] = term[me];
       diskLog[me] = towards(diskLog[me], memoryLog[me]);
       current.acked[me] = (current.isLed && lastTerm(diskLog[me]) == term[me] -> length(diskLog[me]) : 0) }

  /* The leader proposes, commits, or announces its flush. */
  :: d_step { leads && length(memoryLog[me]) < ENTRIES -> propose() }
  :: d_step { leads && hasAcked(0) + hasAcked(1) + hasAcked(2) >= 2 ->
       current.commit = nextCommit;
       applyUpTo(current.commit) }
  :: d_step { leads && mayAnnounce && leaderFlushed > max(current.commit, current.announced) ->
       current.announced = leaderFlushed }

  /* A follower receives an entry, a commit notice, or an announcement. */
  :: d_step { follows && !startsWith(memoryLog[me], current.entries) ->
       memoryLog[me] = towards(memoryLog[me], current.entries) }
  :: d_step { follows && current.commit > 0 && matchesLeader -> applyUpTo(current.commit) }
  :: d_step { follows && current.announced > 0 && flushCounts ->
       applyUpTo(min(current.announced, length(diskLog[me])));
       witness(COMMIT_BEFORE_LEADER, length(applied) > current.commit) }

  /* A read begins. Its request carries no term, so it may also reach the leader of a later term. */
  :: d_step { READS && readPhase == Idle && (isBehind(0) || isBehind(1) || isBehind(2)) ->
       readPhase = Requested; reader = me; readTerm = term[me]; mustSee = length(history) }
  :: d_step { readPhase == Requested && leads && term[me] >= readTerm ->
       readIndex = readIndexOf(current);
       if
       :: reader != me && hasCommittedInTerm -> witness(READ_SHORTCUT, true); respondToRead()
       :: else -> readPhase = Confirming; reader = 0; readTerm = term[me]
       fi }
  /* A follower responds to the heartbeat that confirms the read. */
  :: d_step { readPhase == Confirming && follows && term[me] == readTerm && hasCommittedInTerm -> respondToRead() }
  od
}
