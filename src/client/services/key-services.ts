// The services that work with keys, for the whole key space or within a namespace.
import type { ClientClock } from "../clock.ts";
import { RpcError } from "../errors.ts";
import type { Bytes } from "../keys.ts";
import type { Rpc } from "../transport/rpc.ts";
import { type Calls, Kv } from "./kv.ts";
import { Lease } from "./lease.ts";
import { isRefused, Namespace } from "./namespace.ts";
import type { Watch, Watcher, WatchOptions } from "./watch.ts";

export type KeyServices = {
  readonly kv: Kv;
  readonly lease: Lease;
  readonly clock: ClientClock;
  watch(key: Bytes, options?: WatchOptions): Watcher;
};

/** An empty prefix stands for the whole key space. `closed` fires when `rpc` has been closed. */
export function keyServices(rpc: Rpc, watch: Watch, prefix: Uint8Array, closed?: AbortSignal): KeyServices {
  const namespace = prefix.length === 0 ? undefined : new Namespace(prefix);
  const calls = namespace === undefined ? rpc : callsWithin(namespace, rpc);
  return {
    kv: new Kv(calls),
    lease: new Lease(rpc, calls, closed),
    clock: rpc.clock,
    watch: (key, options) => watch.watch(key, options, namespace),
  };
}

function callsWithin(namespace: Namespace, rpc: Rpc): Calls {
  const rewrites = namespace.rewrites();
  function rewritten<T>(path: string, request: Uint8Array, decode: (bytes: Uint8Array) => T) {
    const rewrite = rewrites.get(path);
    if (rewrite === undefined) return [path, request, decode] as const;
    const sent = rewrite.request(request);
    if (isRefused(sent)) throw new RpcError(sent.code, sent.message);
    return [path, sent, (bytes: Uint8Array) => decode(rewrite.response(bytes))] as const;
  }
  return {
    unary: (path, request, decode, ...rest) => rpc.unary(...rewritten(path, request, decode), ...rest),
    serverStream: (path, request, decode, ...rest) =>
      rpc.serverStream(...rewritten(path, request, decode), ...rest),
  };
}
