// A client's connection to one member. Unlike SimClient it stays with a member that is stopped or slow, as a
// kube-apiserver stays with its local member.
import { CANNOT_KEEP_UP, type EtcdError, OUT_OF_MEMORY } from "../../base/errors.ts";
import { sleep } from "../../ports/clock.ts";
import type { LocalCall } from "../../service/local-call.ts";
import type { Machine } from "../machine.ts";

export const RETRY_MILLIS = 200;
/** The client's timeout at a member that need not serve. */
const TIMEOUT_MILLIS = 3000;
const STREAMS: ReadonlySet<string> = new Set(["/etcdserverpb.Lease/LeaseKeepAlive"]);

/** Both are undefined after a timeout, or if the process has died. */
export type Result = { readonly response?: Uint8Array; readonly error?: EtcdError | undefined };

export class Endpoint {
  readonly machine: Machine;
  readonly name: string;
  /** The oracle's bound for a request; infinite if there is none. */
  readonly requestMillis: number;
  readonly #mayRefuse: boolean;

  constructor(machine: Machine, requestMillis: number, mayRefuse: boolean) {
    this.machine = machine;
    this.name = machine.memberOptions.name;
    this.requestMillis = requestMillis;
    this.#mayRefuse = mayRefuse;
  }

  get timeoutMillis(): number {
    return Number.isFinite(this.requestMillis) ? this.requestMillis : TIMEOUT_MILLIS;
  }

  /** Whether the member has sent its client to the others, and is allowed to. */
  isExcusedBy(error: EtcdError | undefined): boolean {
    return this.#mayRefuse && isRefusal(error);
  }

  /** Sends one request, and cancels it after the timeout. */
  call(path: string, request: Uint8Array, timeoutMillis: number = this.timeoutMillis): Promise<Result> {
    const { machine } = this;
    return new Promise((resolve) => {
      let call: LocalCall | undefined;
      const timer = machine.clock.after(timeoutMillis, () => {
        resolve({});
        machine.arrive(() => call?.cancel());
      });
      const end = (): void => {
        timer.cancel();
        const response = call?.messages[0];
        resolve(response === undefined ? { error: call?.error } : { response });
      };
      machine.arrive(() => {
        call = this.#send(path, request, end);
        if (call === undefined) end();
        else void call.ended.then(end);
      });
    });
  }

  #send(path: string, request: Uint8Array, lost: () => void): LocalCall | undefined {
    if (!STREAMS.has(path)) return this.machine.call(path, request, lost);
    const stream = this.machine.open(path, {}, lost);
    stream?.requests.message(request);
    stream?.requests.requestsEnded();
    return stream?.call;
  }
}

export function isRefusal(error: EtcdError | undefined): boolean {
  return error === CANNOT_KEEP_UP || error === OUT_OF_MEMORY;
}

/** Tries the members in turn until one responds. */
export async function callAny(
  endpoints: readonly Endpoint[],
  path: string,
  request: Uint8Array,
): Promise<Uint8Array> {
  for (;;)
    for (const endpoint of endpoints) {
      const { response } = await endpoint.call(path, request);
      if (response !== undefined) return response;
      await sleep(endpoint.machine.clock, RETRY_MILLIS);
    }
}
