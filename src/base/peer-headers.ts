// The HTTP headers that Cairn adds to etcd's peer protocol; docs/design/peer-headers.md is generated from this table. etcd
// ignores them and sends none, so each needs a meaning for its absence. A released header never changes its meaning.

export type PeerHeader = {
  /** In lower case, as Node presents received headers. */
  readonly name: `x-cairn-${string}`;
  readonly sentOn: string;
  readonly value: string;
  readonly ifAbsent: string;
};

const VERSION_RESPONSE = "the response to `GET /version`";
const SNAPSHOT_REQUEST = "`POST /raft/snapshot`";

export const PEER_HEADERS = {
  version: {
    name: "x-cairn-version",
    sentOn: VERSION_RESPONSE,
    value: "The release, such as `0.1.0+5d41402a`.",
    ifAbsent: "The member runs etcd.",
  },
  conditions: {
    name: "x-cairn-conditions",
    sentOn: VERSION_RESPONSE,
    value: "The names of the member's active conditions.",
    ifAbsent: "It reports none.",
  },
  stored: {
    name: "x-cairn-stored",
    sentOn: VERSION_RESPONSE,
    value: "The index of the last committed entry that is on the member's disk.",
    ifAbsent: "A membership change relies on the member's acknowledgement, or on linearizable reads.",
  },
  memory: {
    name: "x-cairn-memory",
    sentOn: VERSION_RESPONSE,
    value: "In bytes: the memory limit, the heap limit, the size of the index, and the heap in use.",
    ifAbsent: "Its memory is unknown.",
  },
  health: {
    name: "x-cairn-health",
    sentOn: VERSION_RESPONSE,
    value:
      "The milliseconds of a log flush, the wait for a CPU per CPU time used, the share of time spent in that wait, the cores used, and the cores allowed.",
    ifAbsent: "Its speed is unknown.",
  },
  followers: {
    name: "x-cairn-followers",
    sentOn: VERSION_RESPONSE,
    value: "On a leader, the number of other voters that respond to it.",
    ifAbsent: "The receiver counts only the members that it reaches itself.",
  },
  copyFormat: {
    name: "x-cairn-copy-form",
    sentOn: VERSION_RESPONSE,
    value: "The newest version of the snapshot copy format that the member accepts.",
    ifAbsent: "It is sent snapshots as bbolt files.",
  },
  lineage: {
    name: "x-cairn-lineage",
    sentOn: "requests under `/raft`, and their responses",
    value: "The origin of the sender's data. Members with different lineages exchange no messages.",
    ifAbsent: "The sender's lineage is unknown.",
  },
  heartbeat: {
    name: "x-cairn-heartbeat",
    sentOn: "the response that opens a stream",
    value: "The maximum interval between the stream's heartbeats, in milliseconds.",
    ifAbsent: "The reader replaces a silent stream only after the read timeout.",
  },
  position: {
    name: "x-cairn-position",
    sentOn: "the request for a message stream, and its response",
    value: "How far the reader has received the forwarded proposals, and from where the writer resumes.",
    ifAbsent: "Proposals that were lost with the previous stream are not sent again.",
  },
  ticket: {
    name: "x-cairn-ticket",
    sentOn: SNAPSHOT_REQUEST,
    value: "The ticket with which the receiver fetches the snapshot's body.",
    ifAbsent: "The body follows the message, as in etcd.",
  },
  poll: {
    name: "x-cairn-poll",
    sentOn: SNAPSHOT_REQUEST,
    value:
      "Beside a ticket, the milliseconds within which the sender wants a response. It repeats its offer until it has the result.",
    ifAbsent: "The response waits for the result.",
  },
  offset: {
    name: "x-cairn-offset",
    sentOn: "`GET /raft/snapshot/TICKET`",
    value: "The number of bytes that the receiver already has.",
    ifAbsent: "The body is sent from its start.",
  },
} as const satisfies Record<string, PeerHeader>;
