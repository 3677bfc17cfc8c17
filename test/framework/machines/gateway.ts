// The judge's only way to a member: etcd's HTTP gateway. It must never use Cairn's client.
import * as http from "node:http";
import * as https from "node:https";
import type { SecureContext } from "node:tls";

const CALL_MS = 1500;

/** What a linearizable read of all keys returns. */
export type View = { readonly cluster: string; readonly revision: number; readonly keys: string };

export type ListedMember = {
  readonly ID: string;
  readonly name?: string;
  readonly isLearner?: boolean;
  readonly peerURLs: readonly string[];
};

export type GatewayResponse = {
  readonly header: { readonly revision: string; readonly cluster_id: string; readonly member_id: string };
  readonly kvs?: readonly { readonly key: string }[];
  readonly member?: ListedMember;
  readonly members?: readonly ListedMember[];
  readonly leader?: string;
  /** From /version. */
  readonly etcdcluster?: string;
};

export type Request = {
  readonly method?: string;
  readonly body?: string;
  readonly secureContext?: SecureContext | undefined;
};

/** Undefined unless the member responds in time, and with success. */
export function request(url: string, { body, ...given }: Request = {}): Promise<GatewayResponse | undefined> {
  const options = { ...given, agent: false, signal: AbortSignal.timeout(CALL_MS) };
  return new Promise((resolve) => {
    const sent = (url.startsWith("https:") ? https : http).request(url, options, (response) => {
      let text = "";
      response.on("data", (chunk) => {
        text += chunk;
      });
      response.on("error", () => resolve(undefined));
      response.on("end", () => resolve(response.statusCode! < 300 ? JSON.parse(text) : undefined));
    });
    sent.on("error", () => resolve(undefined)).end(body);
  });
}

export async function viewOf(machine: {
  call(method: string, body: object): Promise<GatewayResponse | undefined>;
}): Promise<View | undefined> {
  const reply = await machine.call("kv/range", { key: "AA==", range_end: "AA==" });
  if (reply === undefined) return undefined;
  const keys = (reply.kvs ?? []).map(({ key }) => atob(key)).join("");
  return { cluster: reply.header.cluster_id, revision: Number(reply.header.revision), keys };
}
