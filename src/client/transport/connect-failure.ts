// Describes a failed connection attempt, with grpc-go's message for the CLI tools and Node's for library users.
import { connectReason, dialledAddress } from "../../base/go/errno.ts";
import { goQuote } from "../../base/go/quote.ts";
import { tlsFailureText } from "../../node/tls/failure.ts";
import { authority, dialAddress, type Endpoint } from "./endpoint.ts";

export type SystemError = Error & { code?: string };

export type ConnectFailure = {
  readonly goText: string;
  /** Such as "ECONNREFUSED 127.0.0.1:2379". */
  readonly text: string;
  readonly advice: string;
  readonly systemCode: string | undefined;
};

export function addressFailure(endpoint: Endpoint): ConnectFailure {
  return {
    goText: connectionError(`transport: Error while dialing: ${dialAddress(endpoint)}: ${endpoint.problem}`),
    text: `EINVAL ${endpoint.text} (${endpoint.problem})`,
    advice: "Write endpoints as host:port, http://host:port or https://host:port.",
    systemCode: "EINVAL",
  };
}

/** The socket did not connect, or the TLS handshake failed. */
export function dialFailure(endpoint: Endpoint, error: SystemError, tls: boolean): ConnectFailure {
  const goText = connectErrorText(endpoint, error, tls);
  const address = authority(endpoint.text);
  const systemCode = error.code;
  if (!goText.includes("authentication handshake failed")) {
    const advice = goText.includes("no such host")
      ? "Check the host name."
      : "Check that the server is running and listening on this address.";
    return { goText, text: `${systemCode ?? error.message} ${address}`, advice, systemCode };
  }
  const reason = tlsFailureText(error);
  const advice = /certificate|x509/.test(reason)
    ? "Check tls.ca or --cacert, and tls.serverName. If the server requires a client certificate, check tls.cert and tls.key, or --cert and --key."
    : "If the server does not use TLS, use an http:// endpoint.";
  return { goText, text: `TLS handshake with ${address} failed (${reason})`, advice, systemCode };
}

/** The socket connected, but the server did not begin HTTP/2. */
export function prefaceFailure(
  endpoint: Endpoint,
  error: SystemError | undefined,
  tls: boolean,
): ConnectFailure {
  const reason = error === undefined ? "EOF" : tlsFailureText(error);
  const hint = tls
    ? "If the server requires a client certificate, set tls.cert and tls.key, or --cert and --key."
    : "If the server uses TLS, use an https:// endpoint and set tls.ca or --cacert.";
  return {
    goText: connectionError(`error reading server preface: ${reason}`),
    text: `${authority(endpoint.text)} accepted the connection but did not respond with gRPC (${reason})`,
    advice: `${hint} Check that this is the server's client port.`,
    systemCode: error?.code,
  };
}

function connectErrorText(endpoint: Endpoint, error: SystemError, tls: boolean): string {
  const code = error.code ?? "";
  const reset = !tls && code === "ECONNRESET" ? "read: connection reset by peer" : undefined;
  const reason = connectReason(code) ?? reset;
  if (reason !== undefined) {
    const dialled = endpoint.host !== "" ? dialledAddress(error) : undefined;
    const where = dialled === undefined ? dialAddress(endpoint) : `dial tcp ${dialled}`;
    return connectionError(`transport: Error while dialing: ${where}: ${reason}`);
  }
  if (code === "ENOTFOUND" || code === "EAI_AGAIN") {
    return connectionError(`transport: Error while dialing: dial tcp: lookup ${endpoint.host}: no such host`);
  }
  if (tls) return connectionError(`transport: authentication handshake failed: ${tlsFailureText(error)}`);
  return connectionError(`transport: Error while dialing: ${dialAddress(endpoint)}: ${error.message}`);
}

function connectionError(text: string): string {
  return `connection error: desc = ${goQuote(text)}`;
}
