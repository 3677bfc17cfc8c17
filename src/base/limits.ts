// The names of the limits in docs/limits.md, as they appear in logs and metrics, with advice for the operator.

const OVERLOADED = "clients send more than the member can handle: run cairn doctor";
const FAULTY = "the client is faulty or malicious: fix or block it";

export const LIMIT_ADVICE = {
  "request-memory": "use fewer concurrent requests and watchers, or give the member more memory",
  "message-size": "send smaller requests, or raise --max-request-bytes",
  "waiting-requests": OVERLOADED,
  "pending-writes": OVERLOADED,
  "pending-reads": OVERLOADED,
  logins: "make clients reuse their auth tokens, or lower --bcrypt-cost",
  "unread-answers": "the client is not reading its responses: check the client and its network",
  "long-reads":
    "a snapshot, hash or list kept compaction from freeing space: check its client and where that writes, or raise --quota-backend-bytes",
  "answer-size": "read or delete the keys in smaller ranges",
  "transaction-size": "split the transaction, or raise --max-txn-ops if it has more operations than that",
  "header-size": FAULTY,
  "concurrent-calls": "raise --max-concurrent-streams",
  "http-bodies": "send fewer concurrent HTTP requests, or smaller ones",
  "unfinished-input": "a client starts requests or TLS handshakes without completing them: find and block it",
  "pending-connections": "a client opens connections without starting a request: find and block it",
  connections: "raise the open file limit, or find the client that leaks connections",
  resets: FAULTY,
  frames: FAULTY,
  pings: "raise the client's keepalive time, or lower --grpc-keepalive-min-time",
  "peer-bodies": "check that only members can reach the peer port",
  "peer-entries": "the member has no leader or cannot keep up with its cluster: run cairn doctor",
  snapshots: "no action is needed unless this repeats: the leader will resend the snapshot",
} as const;

export type Limit = keyof typeof LIMIT_ADVICE;

/** Identifies the client and the flow of a request that the fair queue rejected under overload. */
export type Shed = { readonly client: string; readonly flow: string };

/** The label used when there are too many clients or flows to name each one. */
export const OTHER = "other";

/** Called each time a limit rejects, drops or closes something. */
export type OnLimit = (limit: Limit, remoteAddress?: string, shed?: Shed) => void;
