// Checks which clients a member's client port accepts: those without a certificate, and those with the
// doctor's. With TLS 1.3 the refusal follows the handshake, so a small page is requested as well. Does not
// verify the server's certificate.

import { type HttpAnswer, httpGet } from "../../../client/transport/http-get.ts";
import type { TlsOptions } from "../../../client/transport/secure-context.ts";
import { withoutScheme } from "../addresses.ts";
import type { AccessView } from "../observation.ts";

const ALERT =
  /alert (bad certificate|certificate required|unknown ca|certificate expired|certificate revoked|certificate unknown|unsupported certificate|access denied)/i;

/** `endpoint` must use TLS. Ends within `timeoutMillis`. */
export async function probeAccess(
  endpoint: string,
  tls: TlsOptions | undefined,
  timeoutMillis: number,
): Promise<AccessView> {
  const url = `https://${withoutScheme(endpoint)}/version`;
  const ask = (own: TlsOptions): Promise<HttpAnswer> =>
    httpGet(url, timeoutMillis, { ...own, insecureSkipVerify: true });
  const [without, withOurs] = await Promise.all([
    ask({}),
    tls?.cert === undefined || tls.key === undefined ? undefined : ask({ cert: tls.cert, key: tls.key }),
  ]);
  const withoutCertificate = verdict(without);
  const withCertificate = withOurs === undefined ? undefined : verdict(withOurs);
  const alert = withOurs === undefined || withOurs.ok ? undefined : ALERT.exec(withOurs.error)?.[1];
  return {
    ...(withoutCertificate === undefined ? {} : { withoutCertificate }),
    ...(withCertificate === undefined ? {} : { withCertificate }),
    ...(alert === undefined ? {} : { alert }),
  };
}

/** A timeout or a reset is inconclusive. */
function verdict(answer: HttpAnswer): "accepted" | "refused" | undefined {
  if (answer.ok) return "accepted";
  return ALERT.test(answer.error) ? "refused" : undefined;
}
