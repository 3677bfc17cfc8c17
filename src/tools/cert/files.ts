// Reads and writes the files of certificates and keys. Every write is atomic and durable, and no content is ever lost:
// a new file never takes the place of an existing one, and a replaced file is kept under another name.
import { createHash, randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import { FormatError } from "../../base/format-error.ts";
import { Exit, fail, fileCall } from "../../cli/exit.ts";
import { inPinnedDirectory, resolveLinks } from "../../node/host/file-trust.ts";
import { type FileRead, isOwnDescriptor, readFileOrOwnPipe, readRegularFile } from "../../node/read-text.ts";
import { type Certificate, parseCertificate } from "../../node/x509/certificate.ts";
import { pemBlocks } from "../../node/x509/pem.ts";
import { syncDirectory } from "../datafile/database.ts";

export type Owner = { readonly uid: number; readonly gid: number };
type Access = { readonly mode: number; readonly owner: Owner | undefined };

/** A certificate, and its block in the file. */
export type Stored = Certificate & { readonly pem: string };

export type CertificateFile = {
  readonly path: string;
  readonly text: string;
  readonly status: fs.Stats;
  /** Never empty. */
  readonly certificates: readonly Stored[];
};

/** Reads a regular file, without following another user's link to a file that is not that user's. */
export function readFile(path: string): FileRead {
  return fileCall("open", path, () =>
    inPinnedDirectory(path, (pinned) => readRegularFile(pinned, fs.constants.O_NOFOLLOW)),
  );
}

/** For a path from the command line, which may be the operator's pipe: `--ca-key <(COMMAND)`. */
export function readNamedFile(path: string): FileRead {
  if (!isOwnDescriptor(path)) return readFile(path);
  return fileCall("open", path, () => ({ status: fs.statSync(path), bytes: readFileOrOwnPipe(path) }));
}

export function readCertificates(path: string): CertificateFile {
  const { bytes, status } = readNamedFile(path);
  const text = bytes.toString("latin1");
  try {
    const certificates = pemBlocks(text)
      .filter(({ type }) => type === "CERTIFICATE")
      .map((block) => ({ ...parseCertificate(block.bytes), pem: block.text }));
    if (certificates.length === 0) fail(Exit.Error, `${path} contains no certificate in PEM format`);
    return { path, text, status, certificates };
  } catch (error) {
    if (!(error instanceof FormatError)) throw error;
    return fail(Exit.Error, `${path} contains an invalid certificate: ${error.message}`);
  }
}

export function filesIn(directory: string): string[] {
  const names = fileCall("open", directory, () => fs.readdirSync(directory));
  return names.sort().map((name) => join(directory, name));
}

/** Returns the readable certificate files of a directory, without the kept copies. */
export function certificatesIn(directory: string): CertificateFile[] {
  return readable(filesIn(directory).filter((path) => /\.(crt|cert|pem)$/.test(path)));
}

/** Returns the previous versions of a file. */
export function keptCopies(path: string): CertificateFile[] {
  return readable(filesIn(dirname(path)).filter((other) => other.startsWith(`${path}.old-`)));
}

function readable(paths: readonly string[]): CertificateFile[] {
  return paths.flatMap((path) => {
    try {
      return readCertificates(path);
    } catch {
      // A directory also holds keys, and files of other users.
      return [];
    }
  });
}

/** Follows symbolic links, so that a replacement changes the target and not the link. */
export function realPath(path: string): string {
  return fileCall("open", path, () => resolveLinks(path));
}

/** Fails if the file exists. */
export function createFile(path: string, text: string, access: Access): void {
  withTemporary(path, text, access, fs.linkSync);
}

/** The name depends only on the content, so that a repeated command finds the copy that it has made. */
export function keptPath({ path, text }: CertificateFile): string {
  return `${path}.old-${createHash("sha256").update(text).digest("hex").slice(0, 12)}`;
}

/** Replaces a file and keeps its owner and mode. */
export function replaceFile(file: CertificateFile, text: string): void {
  const { mode, uid, gid } = file.status;
  const access = { mode: mode & 0o777, owner: { uid, gid } };
  if (!fs.existsSync(keptPath(file))) createFile(keptPath(file), file.text, access);
  withTemporary(file.path, text, access, fs.renameSync);
}

function withTemporary(
  path: string,
  text: string,
  { mode, owner }: Access,
  publish: (temporary: string, target: string) => void,
): void {
  const write = (target: string): void => {
    const temporary = join(dirname(target), `.${basename(target)}.${randomBytes(6).toString("hex")}.part`);
    const descriptor = fs.openSync(temporary, "wx", 0o600);
    try {
      fs.writeFileSync(descriptor, text, "latin1");
      if (owner !== undefined) fs.fchownSync(descriptor, owner.uid, owner.gid);
      fs.fchmodSync(descriptor, mode);
      fs.fsyncSync(descriptor);
      publish(temporary, target);
    } finally {
      fs.closeSync(descriptor);
      fs.rmSync(temporary, { force: true });
    }
    syncDirectory(dirname(target));
  };
  fileCall("write", path, () => inPinnedDirectory(path, write));
}
