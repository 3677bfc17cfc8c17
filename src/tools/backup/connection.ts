// How `cairn backup run` and `cairn restore-keys` reach their cluster: by etcdctl's flags and variables, and otherwise
// like the clients of this node.
import type { Invocation } from "../../cli/command.ts";
import { openContext } from "../../cli/connection/context.ts";
import { GLOBAL_FLAGS } from "../../cli/connection/global-flags.ts";
import type { ClientOptions } from "../../client/transport/rpc.ts";
import { useNodeSettings } from "../host/settings/node-client.ts";

export async function clientOptionsOf(invocation: Invocation): Promise<ClientOptions> {
  const { flags } = invocation;
  await useNodeSettings(flags);
  const { options, timeoutMillis } = await openContext(
    invocation,
    GLOBAL_FLAGS.map(({ name }) => flags.lookup(name)!),
  );
  return { ...options, timeoutMillis };
}
