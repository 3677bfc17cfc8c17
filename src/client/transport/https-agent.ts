// An agent for node:https that verifies servers like every other connection of ours. It never resumes a
// session, because a resumed one has no certificates to verify.
import { Agent, type AgentOptions, type RequestOptions } from "node:https";
import { pemBlocks } from "../../node/x509/pem.ts";
import { readableCertificates } from "../../node/x509/system-authorities.ts";
import { connectVerified, secureContextOf, type TlsOptions } from "./secure-context.ts";

/** A request throws if the certificate or the key cannot be used. */
export function httpsAgent(tls: TlsOptions, options: AgentOptions): Agent {
  // Unlike etcd, Go's clients of Kubernetes and AWS skip what they cannot parse in a bundle.
  const readable = pemBlocks(tls.ca ?? "").filter(({ text }) => readableCertificates(text).length > 0);
  const ca = readable.map(({ text }) => text).join("\n");
  const context = secureContextOf(tls.ca === undefined ? tls : { ...tls, ca });
  const createConnection = ({ host, port }: RequestOptions) =>
    connectVerified(
      { host: host ?? "localhost", port: Number(port) },
      context(),
      tls.serverName,
    ).setNoDelay();
  return Object.assign(new Agent(options), { createConnection });
}
