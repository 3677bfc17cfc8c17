// The TLS context of a client: its own CA certificates, or the system's if none are given. Created once and
// on demand, because reading the system's certificates is slow. Connections without TLS must not request it.
import { isIP } from "node:net";
import { connect, createSecureContext, type SecureContext, type TLSSocket } from "node:tls";
import { systemAuthorities } from "../../node/system-authorities.ts";
import { SERVER_USAGE, TrustedAuthorities } from "../../node/tls/trusted-authorities.ts";

const HTTPS_PORT = 443;

/** Certificates and keys are PEM texts. */
export type TlsOptions = {
  readonly ca?: string | Buffer;
  readonly cert?: string | Buffer;
  readonly key?: string | Buffer;
  /** The name that the server's certificate must contain, instead of the endpoint's host. */
  readonly serverName?: string;
  readonly insecureSkipVerify?: boolean;
};

export type ClientTls = {
  /**
   * For tls.connect with `rejectUnauthorized: false`: `refusal` verifies the certificate instead of OpenSSL.
   */
  readonly context: SecureContext;
  /**
   * Returns the reason why the server is not trusted as `host`, or undefined if it is. Call it after the
   * handshake.
   */
  refusal(socket: TLSSocket, host: string): string | undefined;
};

/** The returned function throws if the certificates or the key cannot be used. */
export function secureContextOf(tls: TlsOptions = {}): () => ClientTls {
  const { ca, cert, key, insecureSkipVerify } = tls;
  let created: ClientTls | undefined;
  return () => {
    created ??= {
      context: createSecureContext({ minVersion: "TLSv1.2", ca: [], cert, key }),
      refusal: insecureSkipVerify === true ? () => undefined : certificateCheck(ca),
    };
    return created;
  };
}

function certificateCheck(ca: string | Buffer | undefined): ClientTls["refusal"] {
  let trusted = ca === undefined ? undefined : TrustedAuthorities.fromPem(ca.toString("latin1"));
  return (socket, host) => {
    trusted ??= systemAuthorities();
    return trusted.refusal(socket, SERVER_USAGE, host)?.text;
  };
}

/** Connects to an https URL. The socket fails with an error if the server is not trusted. */
export function connectSecurely({ hostname, port }: URL, tls: TlsOptions = {}): TLSSocket {
  const { context, refusal } = secureContextOf(tls)();
  const host = hostname.replace(/^\[|\]$/g, "");
  const name = tls.serverName ?? host;
  const where = { host, port: Number(port || HTTPS_PORT), servername: isIP(name) === 0 ? name : "" };
  const socket = connect({ ...where, secureContext: context, rejectUnauthorized: false }, () => {
    const problem = refusal(socket, name);
    if (problem !== undefined) socket.destroy(new Error(problem));
  });
  return socket;
}
