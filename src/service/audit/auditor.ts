// Turns calls into the lines of the audit log. A read gets its line before the first byte of its response is sent.
// A write gets its line when its entry is applied, on the member that proposed it, so each revision has one line in the
// cluster even if the client has left. Nothing here may delay a call or change its response.

import { must } from "../../base/assert.ts";
import { EMPTY, latin1ToBytes } from "../../base/bytes.ts";
import { Code, codeName, type EtcdError, errors } from "../../base/errors.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Slot } from "../../core/mvcc/contract.ts";
import type { Replica } from "../../member/replica.ts";
import type { CallObserver, CallPeer, ServerCall, WriteObserver } from "../../ports/call.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import type { LeaseGrantResponse, TxnRequest } from "../../wire/generated/etcdserverpb.ts";
import type { Check, Stage } from "../pipeline.ts";
import type { DecodeListener, Request, Rpc } from "../request.ts";
import { KeyUses } from "./key-uses.ts";
import { detailsJson, type KeyUse, type Kind, LineBuilder, textJson } from "./line.ts";
import { OpenWatches } from "./open-watches.ts";
import { isRecorded, type Policy } from "./policy.ts";
import { isLimited, type Origin, Refusals } from "./refusals.ts";
import { AUDIT_ROWS, type AuditRow, type Subject } from "./requests.ts";

export interface AuditSink {
  /** Takes the fields of a line that follow its time and member, and copies them. Must neither block nor throw. */
  write(fields: Pick<LineBuilder, "bytes" | "length">): void;
}

/** The sender of requests. `json` has its fields for a line. */
type Client = Origin & { readonly json: Uint8Array };
type NamedRow = AuditRow & { readonly name: string };
type Applied = Parameters<WriteObserver["applied"]>[0];
type AuditedReplica = Pick<Replica, "applyContext" | "clock">;
type Parts = {
  readonly replica: AuditedReplica;
  readonly policy: Policy;
  readonly sink: AuditSink;
  readonly line: LineBuilder;
  readonly refusals: Refusals;
  readonly watches: OpenWatches;
};

const THE_MEMBER: Client = { certificate: "", address: "", userAgent: "", via: "", json: EMPTY };
const EXPIRY: NamedRow = { name: "LeaseExpiry", kind: "write" };
const NO_SUBJECT: Subject = {};
const NO_KEYS: readonly KeyUse[] = [];
/** These are recorded whatever the policy says. */
const DENIALS: ReadonlySet<string> = new Set(
  [
    errors.userEmpty,
    errors.authFailed,
    errors.noPasswordUser,
    errors.permissionDenied,
    errors.invalidAuthToken,
  ].map(({ message }) => message),
);

export class Auditor implements Stage {
  readonly #parts: Parts;
  readonly #clients = new WeakMap<CallPeer, Client>();

  constructor(replica: AuditedReplica, policy: Policy, sink: AuditSink) {
    const revision = (): number => replica.applyContext.store.currentRevision;
    const refusals = new Refusals(replica.clock, sink, revision);
    const watches = new OpenWatches(replica.clock, sink, revision);
    this.#parts = { replica, policy, sink, line: new LineBuilder(), refusals, watches };
  }

  /** Records the start of the member. */
  start(): void {
    this.#parts.watches.start();
  }

  /** Call it when the log has begun a new file. `lines` is the number of lines since the start. */
  rotated(lines: number): void {
    this.#parts.watches.list(lines);
  }

  /** Writes the pending counts. Call it after the last request, and before the sink is closed. */
  close(): void {
    this.#parts.refusals.flush();
    this.#parts.watches.close();
  }

  /** Observes the leader's revocation of an expired lease. */
  readonly observeExpiry = (lease: bigint): WriteObserver => {
    const request = new AuditedRequest(this.#parts, EXPIRY, THE_MEMBER, undefined);
    request.subject = { details: { lease: hexId(lease) } };
    return request;
  };

  /** Gives each call an observer. Throws if the RPC has no row in requests.ts. */
  checkFor({ path }: Rpc): Check {
    const row = must(AUDIT_ROWS[path as keyof typeof AUDIT_ROWS], `the audit log covers ${path}`);
    const name = (path.includes(".Health/") ? "Health" : "") + path.slice(path.lastIndexOf("/") + 1);
    const rpc: NamedRow = { kind: row.kind, describe: row.describe, name };
    return (request) => {
      const { call } = request;
      call.observer = new AuditedRequest(this.#parts, rpc, this.#clientOf(call), request);
      return undefined;
    };
  }

  #clientOf(call: ServerCall): Client {
    const { peer } = call;
    const { relay } = peer;
    const userAgent = relay?.userAgent ?? call.metadata("user-agent") ?? "";
    const known = this.#clients.get(peer);
    if (known?.userAgent === userAgent) return known;
    const certificate = relay === undefined ? peer.commonName : relay.commonName;
    const address = relay?.address ?? peer.remoteAddress;
    const json = [
      certificate === undefined ? "" : `,"certificate":${textJson(certificate)}`,
      `,"address":${textJson(address)}`,
      userAgent === "" ? "" : `,"userAgent":${textJson(userAgent)}`,
      relay === undefined ? "" : `,"via":"${relay.via}"`,
    ].join("");
    const client = {
      certificate: certificate ?? "",
      address,
      userAgent,
      via: relay?.via ?? "",
      json: latin1ToBytes(json),
    };
    this.#clients.set(peer, client);
    return client;
  }
}

class AuditedRequest implements CallObserver, DecodeListener {
  /** The request, until it has been described. */
  #request: Request | undefined = undefined;
  subject: Subject = NO_SUBJECT;
  readonly isStream: boolean;
  readonly #parts: Parts;
  readonly #rpc: NamedRow;
  readonly #client: Client;
  readonly #started: number;
  /** The observer of the trace, whose place this one has taken. */
  #traced: CallObserver | undefined;
  /** Undefined after the end, so that an overdue proposal does not keep the connection in memory. */
  #call: ServerCall | undefined;
  #user = "";
  #hasWatches = false;
  /** The number of proposals that are not applied yet. */
  #undecided = 0;
  /** The error message of the last line, "" if it had none, and undefined before the first line. */
  #reported: string | undefined = undefined;

  constructor(parts: Parts, rpc: NamedRow, client: Client, request: Request | undefined) {
    this.#parts = parts;
    this.#rpc = rpc;
    this.#client = client;
    this.#call = request?.call;
    this.#traced = request?.call.observer;
    this.#started = request?.arrived ?? parts.replica.clock.now();
    this.isStream = request?.rpc.kind === "bidi";
    if (request === undefined || rpc.describe === undefined) return;
    this.#request = request;
    request.audit = this;
  }

  decoded(): void {
    this.#describe();
  }

  branchRead(txn: TxnRequest, succeeded: boolean): void {
    const { list } = new KeyUses().addPlan({ request: txn, ops: succeeded ? txn.success : txn.failure });
    this.#write({ kind: "read", keys: list }, undefined, `,"succeeded":${succeeded}`, false);
  }

  keysListed(keys: readonly Uint8Array[]): void {
    if (keys.length === 0) return;
    const details = { ...this.#describe().details, keysOnly: true };
    this.subject = { keys: new KeyUses().addListed(keys).list, details };
  }

  responding(): void {
    if (this.#reported !== undefined || this.isStream) return;
    const subject = this.#describe();
    // The inner watchers of Observe change with the leader, so the call counts as one watch of the whole election.
    this.#write(this.#rpc.name === "Observe" ? { ...subject, watcher: 0n } : subject, undefined, "", false);
  }

  proposed(): void {
    this.#undecided++;
  }

  applied({ op, response, error }: Applied): void {
    this.#undecided--;
    if (response === undefined) {
      // The leader repeats a revocation until it sees the result.
      if (this.#rpc !== EXPIRY) this.#write(this.#describe(), error, "", false);
      return;
    }
    const { store, changed, lastTxn } = this.#parts.replica.applyContext;
    let deleted = 0;
    for (let i = 0; i < changed.length; i++) if (store.isTombstone(changed.slots[i] as Slot)) deleted++;
    let more = deleted === 0 ? "" : `,"deleted":${deleted}`;
    let subject: Subject;
    if (op === "Txn") {
      subject = { keys: new KeyUses().addPlan(lastTxn!).list };
      more += lastTxn!.succeeded ? ',"succeeded":true' : ',"succeeded":false';
    } else if (op === "LeaseGrant") {
      const { id, ttl } = response as LeaseGrantResponse;
      subject = { details: { lease: hexId(id), ttl } };
    } else if (changed.length > 0 && this.#rpc.name !== "Put" && this.#rpc.name !== "DeleteRange") {
      subject = { keys: new KeyUses().addRows(store, changed).list, details: this.#describe().details };
    } else subject = this.#describe();
    this.#write(subject, error, more, changed.length > 0);
  }

  watched(key: Uint8Array, rangeEnd: Uint8Array, revision: number, outcome: bigint | EtcdError): void {
    const [id, refusal] = typeof outcome === "bigint" ? [outcome, undefined] : [undefined, outcome];
    const { name } = this.#rpc;
    if (name === "Observe" && refusal === undefined) {
      this.responding();
      return;
    }
    const keys = new KeyUses().add("watch", key, rangeEnd).list;
    const details = revision > 0 ? { revision } : undefined;
    // The watchers with which a lock or a campaign waits deliver nothing to the client.
    this.#write(
      { kind: "read", keys, details, watcher: name === "Watch" ? id : undefined },
      refusal,
      "",
      false,
    );
  }

  unwatched(id: bigint): void {
    if (this.#rpc.name === "Watch") this.#parts.watches.end(this, id);
  }

  renewing(lease: bigint, refusal: EtcdError | undefined): void {
    this.#write({ details: { lease: hexId(lease) } }, refusal, "", false);
  }

  ended(error: EtcdError | undefined): void {
    const isUndecided = this.#undecided > 0;
    const hasLeft = error?.code === Code.Canceled || error?.code === Code.DeadlineExceeded;
    const isNews = error !== undefined && !hasLeft && error.message !== this.#reported;
    if (isUndecided || isNews || (this.#reported === undefined && !this.isStream))
      this.#write(this.#describe(), error, isUndecided ? ',"undecided":true' : "", false);
    this.#user = this.#call?.caller?.name ?? "";
    if (this.#hasWatches) this.#parts.watches.endAll(this);
    this.#call = undefined;
    this.#traced?.ended(error);
    this.#traced = undefined;
    if (isUndecided && this.#rpc.name === "Txn") this.subject = NO_SUBJECT;
  }

  #describe(): Subject {
    const request = this.#request;
    if (request === undefined) return this.subject;
    this.#request = undefined;
    request.audit = undefined;
    try {
      this.subject = this.#rpc.describe!(request, this.#parts.replica.applyContext.access.store);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
    }
    return this.subject;
  }

  /** `more` has further fields. `isChange` is true if the request has created the current revision. */
  #write(subject: Subject, error: EtcdError | undefined, more: string, isChange: boolean): void {
    this.#reported = error === undefined ? "" : error.message;
    const { replica, policy, sink, line } = this.#parts;
    const { keys = NO_KEYS, details } = subject;
    const kind: Kind = subject.kind ?? this.#rpc.kind;
    const user = this.#call === undefined ? this.#user : (this.#call.caller?.name ?? "");
    const client = this.#client;
    const isDenied = error !== undefined && DENIALS.has(error.message);
    if (!isDenied && !isRecorded(policy, { user, certificate: client.certificate }, kind, keys)) return;
    const method = this.#rpc.name;
    const isUndecided = this.#undecided > 0;
    const isStranger = user === "" && client !== THE_MEMBER && replica.applyContext.access.enabled;
    const millis = this.isStream ? 0 : replica.clock.now() - this.#started;
    const isRefusal = !isChange && isLimited(method, error, isUndecided, isStranger);
    // The error of a permitted transaction can tell which branch it took, and so reveal a value that it has compared.
    if (isRefusal && (isDenied || isStranger || !keys.some(({ op }) => op === "compare"))) {
      this.#parts.refusals.add({ user, client, method, kind, keys, details, error, isUndecided }, millis);
      return;
    }
    line.length = 0;
    if (user !== "") line.text(',"user":').text(textJson(user));
    line
      .encoded(client.json)
      .text(',"method":"')
      .text(this.#rpc.name)
      .text('","kind":"')
      .text(kind)
      .text('"');
    line.keys(keys).text(more);
    if (subject.watcher !== undefined && this.#call !== undefined) {
      this.#hasWatches = true;
      line.text(
        this.#parts.watches.open(this, subject.watcher, { user, client: client.json, method, keys, details }),
      );
    }
    if (details !== undefined) line.text(detailsJson(details));
    if (error === undefined) line.text(',"result":"OK"');
    else line.text(`,"result":"${codeName(error.code)}","error":${textJson(error.message)}`);
    line
      .text(isChange ? ',"revision":' : ',"atRevision":')
      .integer(replica.applyContext.store.currentRevision);
    const tenths = Math.round(10 * millis);
    line
      .text(',"millis":')
      .integer(Math.floor(tenths / 10))
      .text(".")
      .integer(tenths % 10);
    sink.write(line);
  }
}
