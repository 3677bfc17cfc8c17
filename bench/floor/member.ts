// One of the floor's three processes. It passes the messages that Raft needs and fsyncs each entry, and must do nothing
// else: no HTTP/2, protobuf, index or checksum. Member 0 is the leader.
//   member.js INDEX LOG-FILE CA CERT KEY LEADER-PORT      prints its port when it is ready
import { fdatasyncSync, openSync, readFileSync, writeSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { connect, createServer } from "node:tls";
import { Kind, Link, type Message, PEER, RESOURCES, SMALL_BYTES, writeBytes } from "./link.ts";

const HEARTBEAT_MS = 100;
/** The log is filled in advance and in small writes, as Cairn's segments are. It is then overwritten in a circle. */
const LOG_BYTES = 32 << 20;
const FILL_BYTES = 8 << 10;

const [index, logFile, caFile, certFile, keyFile, leaderPort] = process.argv.slice(2);
const self = Number(index);
const tls = { ca: readFileSync(caFile!), cert: readFileSync(certFile!), key: readFileSync(keyFile!) };
const log = openSync(logFile!, "w");
const zeros = Buffer.alloc(LOG_BYTES);
/** The followers of the leader, or the leader of a follower. */
const peers: Link[] = [];
/** By resource. */
const clients: Link[] = [];
/** The leader's writes and reads that wait for the first response of a follower. */
const waiting = new Set<number>();
let staged: Message[] = [];
let position = 0;

function receive(message: Message, from: Link): void {
  switch (message.kind) {
    case Kind.Hello:
      if (message.resource === PEER) peers.push(from);
      else clients[message.resource] = from;
      from.send(Kind.Response, message);
      break;
    case Kind.Write:
      for (const peer of peers)
        peer.send(self === 0 ? Kind.Append : Kind.Write, message, writeBytes(message.resource));
      if (self !== 0) break;
      waiting.add(message.id);
      staged.push(message);
      break;
    case Kind.Append:
      staged.push(message);
      break;
    case Kind.Appended:
      if (!waiting.delete(message.id)) break;
      // Both followers need the notice at once, because both have watchers.
      for (const peer of peers) peer.send(Kind.Commit, message);
      apply(message);
      break;
    case Kind.Commit:
      apply(message);
      break;
    case Kind.Get:
      for (const peer of peers) peer.send(self === 0 ? Kind.Heartbeat : Kind.ReadIndex, message);
      if (self === 0) waiting.add(message.id);
      break;
    case Kind.ReadIndex:
      // The follower and the leader are a quorum (decision 034).
      from.send(Kind.ReadIndexResponse, message);
      break;
    case Kind.Heartbeat:
      from.send(Kind.HeartbeatResponse, message);
      break;
    case Kind.HeartbeatResponse:
      if (waiting.delete(message.id)) answerGet(message);
      break;
    case Kind.ReadIndexResponse:
      answerGet(message);
      break;
    case Kind.Progress:
      from.send(Kind.Progress, message);
      break;
  }
}

/** A get asks only for the revision, and takes the object from the client's cache. */
function answerGet(message: Message): void {
  clients[message.resource]!.send(Kind.Revision, message);
}

function apply(message: Message): void {
  const client = clients[message.resource]!;
  if (RESOURCES[message.resource]!.watched) client.send(Kind.Event, message, writeBytes(message.resource));
  if (message.origin === self) client.send(Kind.Response, message, SMALL_BYTES);
}

/** The leader sends before its own fsync, so that the three fsyncs overlap. */
function afterRead(): void {
  Link.flush();
  if (staged.length === 0) return;
  const bytes = staged.reduce((all, { resource }) => all + writeBytes(resource), 0);
  if (position + bytes > LOG_BYTES) position = 0;
  position += writeSync(log, zeros, 0, bytes, position);
  fdatasyncSync(log);
  if (self !== 0) for (const message of staged) peers[0]!.send(Kind.Appended, message);
  staged = [];
  Link.flush();
}

for (let at = 0; at < LOG_BYTES; at += FILL_BYTES) writeSync(log, zeros, 0, FILL_BYTES, at);
fdatasyncSync(log);
const server = createServer({ ...tls, requestCert: true }, (socket) => new Link(socket, receive, afterRead));
const ready = (): void => {
  server.listen(0, "127.0.0.1", () => console.log((server.address() as AddressInfo).port));
};
const unnumbered = { resource: PEER, origin: self, id: 0 };
if (self === 0) {
  setInterval(() => {
    for (const peer of peers) peer.send(Kind.Heartbeat, unnumbered);
    Link.flush();
  }, HEARTBEAT_MS);
  ready();
} else {
  const socket = connect({ ...tls, host: "127.0.0.1", port: Number(leaderPort) }).once("data", ready);
  peers.push(new Link(socket, receive, afterRead));
  peers[0]!.send(Kind.Hello, unnumbered);
  Link.flush();
}
