// An agent for node:https that verifies servers like our other connections. It never resumes a TLS session, because a
// resumed session has no certificates to verify.
import { Agent, type AgentOptions, type RequestOptions } from "node:https";
import { pemBlocks } from "../../node/x509/pem.ts";
import { readableCertificates } from "../../node/x509/system-cas.ts";
import { proxyFor, tunnel } from "./proxy.ts";
import { connectVerified, secureContextOf, type TlsOptions } from "./secure-context.ts";

/**
 * A request throws if the certificate or the key cannot be used. `proxy` overrides HTTPS_PROXY and NO_PROXY; false
 * means a direct connection.
 */
export function httpsAgent(tls: TlsOptions, options: AgentOptions, proxy: string | false = ""): Agent {
  const context = secureContextOf({
    ...tls,
    selectCas,
    ...(tls.ca !== undefined && { ca: selectCas(tls.ca) }),
  });
  const createConnection = ({ host, port, lookup }: RequestOptions) => {
    const to = { host: host ?? "localhost", port: Number(port) };
    const through = proxy === false ? "" : proxy || proxyFor(to);
    const trust = context();
    const where =
      through === "" ? { ...to, ...(lookup && { lookup }) } : { ...to, socket: tunnel(through, to) };
    return connectVerified(where, trust, tls.serverName).setNoDelay();
  };
  return Object.assign(new Agent(options), { createConnection });
}

/** Unlike etcd, the Go clients of Kubernetes and AWS skip certificates in a bundle that they cannot parse. */
function selectCas(bundle: string | Buffer): string {
  const readable = pemBlocks(bundle).filter(({ text }) => readableCertificates(text).length > 0);
  return readable.map(({ plain }) => plain).join("");
}
