// Reads the password file and the TLS files by libpq's rules. They are read for each connection, so they can be replaced
// while a replica runs.
import { readFile, stat } from "node:fs/promises";
import { type ConnectionOptions, createSecureContext, type SecureVersion } from "node:tls";
import { errorText } from "../../base/error-text.ts";
import { JournalError } from "../../ports/journal.ts";
import { decodeText } from "../decode-text.ts";
import { pemBlocks } from "../x509/pem.ts";
import type { Host, Target } from "./url.ts";

/** The socket directories of distribution packages and of PostgreSQL's own build. */
export const SOCKET_DIRECTORIES: readonly string[] = ["/var/run/postgresql", "/tmp"];
const PASSWORD_LINE =
  /^((?:\\.|[^:\\])*):((?:\\.|[^:\\])*):((?:\\.|[^:\\])*):((?:\\.|[^:\\])*):((?:\\.|\\$|[^:\\])*)/;

export async function passwordFor({ parameters, home }: Target, { name, port }: Host): Promise<string> {
  const { password, password_file: plainFile, passfile, dbname, user } = parameters;
  if (plainFile) return plainPassword(plainFile);
  if (password) return password;
  const path = passfile || `${home}/.pgpass`;
  const text = await readIfPresent(path);
  if (text !== undefined) await requirePrivate(path);
  const wanted = [
    name === "" || name === SOCKET_DIRECTORIES[0] ? "localhost" : name,
    `${port}`,
    dbname,
    user,
  ];
  const plain = (field: string): string => field.replace(/\\(.)/g, "$1");
  for (const line of text?.split(/\r?\n/) ?? []) {
    const fields = PASSWORD_LINE.exec(line)?.slice(1);
    if (
      fields !== undefined &&
      wanted.every((value, at) => fields[at] === "*" || plain(fields[at]!) === value)
    )
      return plain(fields[4]!);
  }
  throw new JournalError(
    "denied",
    `the server requires a password: add a line to ${path}, or set PGPASSWORD or PGPASSWORD_FILE`,
  );
}

/** The file's mode is not checked, because Docker and most secret stores mount their files readable for all users. */
async function plainPassword(path: string): Promise<string> {
  const password = (await readIfPresent(path))?.replace(/\r?\n$/, "");
  // The path is not quoted, because a user may have given the password in its place.
  if (!password)
    throw new JournalError(
      "denied",
      "the file that password_file (or PGPASSWORD_FILE) names is missing or empty",
    );
  return password;
}

type KeyPair = { readonly cert: string | undefined; readonly key: string | undefined };

/** Used while a renewal is half written. Unusable CAs and CRLs refuse the connection instead. */
const lastUsablePairs = new WeakMap<Target, KeyPair>();

export async function tlsOptions(target: Target): Promise<ConnectionOptions> {
  try {
    return await readTlsOptions(target, undefined);
  } catch (error) {
    const pair = lastUsablePairs.get(target);
    if (pair?.cert === undefined) throw error;
    return await readTlsOptions(target, pair);
  }
}

async function readTlsOptions(target: Target, pair: KeyPair | undefined): Promise<ConnectionOptions> {
  const { parameters, home } = target;
  const { sslmode = "", sslrootcert, sslpassword } = parameters;
  // Unlike in libpq, a configured file must exist. libpq ignores a missing file, and then verifies less than the user
  // requested.
  const read = async (name: string, file: string, isNeeded: boolean): Promise<string | undefined> => {
    const path = parameters[name] || `${home}/.postgresql/${file}`;
    const text = await readIfPresent(path);
    if (!text && (isNeeded || parameters[name]))
      throw new JournalError("denied", `${path} is missing or empty: set ${name} to the correct file`);
    if (name === "sslkey") await requirePrivate(path);
    return text || undefined;
  };
  const verifies = sslmode.startsWith("verify");
  const ca = sslrootcert === "system" ? undefined : await read("sslrootcert", "root.crt", verifies);
  const cert = pair?.cert ?? (await read("sslcert", "postgresql.crt", false));
  const crls = await read("sslcrl", "root.crl", false);
  const files = {
    ca,
    cert,
    key: pair?.key ?? (cert && (await read("sslkey", "postgresql.key", true))),
    crl: crls === undefined ? undefined : revocationLists(crls),
    passphrase: sslpassword,
    minVersion: (parameters["ssl_min_protocol_version"] || "TLSv1.2") as SecureVersion,
    maxVersion: (parameters["ssl_max_protocol_version"] || "TLSv1.3") as SecureVersion,
  };
  try {
    const secureContext = createSecureContext(files);
    lastUsablePairs.set(target, { cert, key: files.key });
    return {
      secureContext,
      rejectUnauthorized: verifies || ca !== undefined,
      ...(sslmode === "verify-full" ? {} : { checkServerIdentity: () => undefined }),
    };
  } catch (error) {
    throw new JournalError("denied", `check sslcert, sslkey, sslpassword and sslcrl: ${errorText(error)}`);
  }
}

/** Node reads only the first CRL in a string. It refuses a text without any, which must not count as "none revoked". */
function revocationLists(text: string): string[] {
  const lists = pemBlocks(text).filter(({ type }) => type === "X509 CRL");
  const begun = text.match(/^-----BEGIN X509 CRL/gm) ?? [];
  return lists.length < Math.max(1, begun.length) ? ["unreadable"] : lists.map(({ plain }) => plain);
}

async function readIfPresent(path: string): Promise<string | undefined> {
  if ((await stat(path).catch(() => undefined)) === undefined) return undefined;
  return readFile(path).then(decodeText, (error: unknown) => {
    throw new JournalError("denied", errorText(error));
  });
}

/** A file owned by root may be readable by its group: that is how Kubernetes mounts a secret for another user. */
async function requirePrivate(path: string): Promise<void> {
  const { mode, uid } = await stat(path);
  // Windows has no such modes, and libpq does not check them there either.
  if (process.platform === "win32") return;
  if ((mode & (uid === 0 ? 0o037 : 0o077)) !== 0)
    throw new JournalError("denied", `${path} has group or world access: run chmod 0600 on it`);
}
