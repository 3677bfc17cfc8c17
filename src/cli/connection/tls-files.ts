// Reads the certificate and key files of the command line, and checks them like Go's crypto/tls before any connection.
// On error the process exits with code 128 and Go's message.
import { errnoText } from "../../base/go/errno.ts";
import type { TlsOptions } from "../../client/transport/secure-context.ts";
import { readFileOrOwnPipe } from "../../node/read-text.ts";
import { keyPairProblem } from "../../node/tls/key-pair.ts";
import { certificatesInPem } from "../../node/x509/certificate.ts";
import { Exit, fail } from "../exit.ts";

function read(path: string): Buffer {
  try {
    return readFileOrOwnPipe(path);
  } catch (error) {
    const code = error instanceof Error && "code" in error ? String(error.code) : "";
    return fail(
      Exit.BadArgs,
      `${code === "EISDIR" ? "read" : "open"} ${path}: ${errnoText(error) ?? String(error)}`,
    );
  }
}

/** An empty path means no file. The transport reads the files again when they have been renewed. */
export function readTlsFiles({
  cacert,
  cert,
  key,
}: Readonly<Record<"cacert" | "cert" | "key", string>>): TlsOptions {
  return {
    ...(cert === "" ? {} : { ...readKeyPair(cert, key), certFile: cert, keyFile: key }),
    ...(cacert === "" ? {} : { ca: readCaFile(cacert), caFile: cacert }),
  };
}

export function readKeyPair(certPath: string, keyPath: string): { cert: Buffer; key: Buffer } {
  const pair = { cert: read(certPath), key: read(keyPath) };
  const error = keyPairProblem(pair.cert, pair.key);
  if (error !== undefined) fail(Exit.BadArgs, error);
  return pair;
}

function readCaFile(path: string): Buffer {
  const bytes = read(path);
  try {
    certificatesInPem(bytes);
  } catch {
    fail(Exit.BadArgs, "x509: malformed tbs certificate");
  }
  return bytes;
}
