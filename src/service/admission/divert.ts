// Sends clients to other members while this one is out of memory (decision 311) or cannot keep up (381). Its state may be
// arbitrarily old, so it serves almost nothing. This stage comes before the user is identified, because that may wait for
// a token's entry.
import type { Millis } from "../../base/brand.ts";
import { CANNOT_KEEP_UP, type EtcdError, NO_CONNECTION } from "../../base/errors.ts";
import type { Replica } from "../../member/replica.ts";
import type { ServerCall } from "../../ports/call.ts";
import { traitsOf } from "../../wire/rpcs.ts";
import type { Check, Stage } from "../pipeline.ts";
import type { Rpc } from "../request.ts";
import { cancel } from "./gate.ts";

const STATUS = "/etcdserverpb.Maintenance/Status";
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";
/** Streams that have ended are forgotten this often. */
const SWEEP_MILLIS = 10_000 as Millis;

type Served = Pick<Replica, "diversion" | "clock" | "stopped">;

export class Divert implements Stage {
  readonly #replica: Served;
  /** The running streams, with their paths. */
  readonly #streams = new Map<ServerCall, string>();
  #isSweepDue = false;

  constructor(replica: Served) {
    this.#replica = replica;
    replica.diversion.changed.add(() => {
      for (const [call, path] of this.#streams) {
        const refusal = this.#streamRefusal(path);
        if (refusal !== undefined && !call.done) cancel(call, refusal);
      }
    });
  }

  checkFor({ path, kind }: Rpc): Check | undefined {
    if (path === STATUS) return undefined;
    if (kind !== "unary") return ({ call }) => this.#streamRefusal(path) ?? this.#track(call, path);
    const { diversion } = this.#replica;
    const isWrite = traitsOf(path).retry === undefined;
    return ({ call }) => {
      if (diversion.refusal === undefined || call.isCleanup === true) return undefined;
      const isClientV3 = (call.metadata("client-api-version") ?? "") !== "";
      return isWrite && isClientV3 ? NO_CONNECTION : diversion.refusal;
    };
  }

  /** A sick member still forwards renewals to the leader, or clients without another endpoint would lose their leases. */
  #streamRefusal(path: string): EtcdError | undefined {
    const { refusal } = this.#replica.diversion;
    return path === KEEP_ALIVE && refusal === CANNOT_KEEP_UP ? undefined : refusal;
  }

  #track(call: ServerCall, path: string): undefined {
    this.#streams.set(call, path);
    this.#scheduleSweep();
    return undefined;
  }

  #scheduleSweep(): void {
    if (this.#isSweepDue) return;
    this.#isSweepDue = true;
    this.#replica.clock.after(SWEEP_MILLIS, () => {
      this.#isSweepDue = false;
      for (const call of this.#streams.keys()) if (call.done) this.#streams.delete(call);
      if (this.#streams.size > 0 && !this.#replica.stopped) this.#scheduleSweep();
    });
  }
}
