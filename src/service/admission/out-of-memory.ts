// Sends clients to other members while this one is out of memory (decision 311). Its state may be arbitrarily old, so it
// serves nothing but Status. This stage comes before the user is identified, because that may wait for a token's entry.
import type { Millis } from "../../base/brand.ts";
import { NO_CONNECTION, OUT_OF_MEMORY } from "../../base/errors.ts";
import type { Replica } from "../../member/replica.ts";
import type { ServerCall } from "../../ports/call.ts";
import { traitsOf } from "../../wire/rpcs.ts";
import type { Check, Stage } from "../pipeline.ts";
import type { Rpc } from "../request.ts";
import { cancel } from "./gate.ts";

const STATUS = "/etcdserverpb.Maintenance/Status";
/** Streams that have ended are forgotten this often. */
const SWEEP_MILLIS = 10_000 as Millis;

type Served = Pick<Replica, "neededMemoryBytes" | "ranOutOfMemory" | "clock" | "stopped">;

export class OutOfMemory implements Stage {
  readonly #replica: Served;
  readonly #streams = new Set<ServerCall>();
  #isSweepDue = false;

  constructor(replica: Served) {
    this.#replica = replica;
    replica.ranOutOfMemory.add(() => {
      for (const call of this.#streams) if (!call.done) cancel(call, OUT_OF_MEMORY);
      this.#streams.clear();
    });
  }

  checkFor({ path, kind }: Rpc): Check | undefined {
    if (path === STATUS) return undefined;
    if (kind !== "unary")
      return ({ call }) => (this.#replica.neededMemoryBytes > 0 ? OUT_OF_MEMORY : this.#track(call));
    const isWrite = traitsOf(path).retry === undefined;
    return ({ call }) => {
      if (this.#replica.neededMemoryBytes === 0) return undefined;
      const isClientV3 = (call.metadata("client-api-version") ?? "") !== "";
      return isWrite && isClientV3 ? NO_CONNECTION : OUT_OF_MEMORY;
    };
  }

  #track(call: ServerCall): undefined {
    this.#streams.add(call);
    this.#scheduleSweep();
    return undefined;
  }

  #scheduleSweep(): void {
    if (this.#isSweepDue) return;
    this.#isSweepDue = true;
    this.#replica.clock.after(SWEEP_MILLIS, () => {
      this.#isSweepDue = false;
      for (const call of this.#streams) if (call.done) this.#streams.delete(call);
      if (this.#streams.size > 0 && !this.#replica.stopped) this.#scheduleSweep();
    });
  }
}
