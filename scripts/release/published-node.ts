// Compares the Node in the executable with the one that the Node project publishes. Ours comes from an npm package that others
// maintain, and its pinned hash only shows that the package has not changed. A difference must end the release.
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { errorText } from "../../src/base/error-text.ts";
import { NODE_VERSION } from "../executable/node-binary.ts";
import { sha256Of } from "./archive.ts";

/** node-gyp reads the same variable. */
export const MIRROR_VARIABLE = "NODEJS_ORG_MIRROR";
const SUMS_MILLIS = 15_000;
const ARCHIVE_MILLIS = 600_000;
const BINARY_BYTES_MAX = 512 << 20;

const sha256 = (bytes: Buffer): string => createHash("sha256").update(bytes).digest("hex");

async function download(url: string, millis: number): Promise<Buffer> {
  const response = await fetch(url, { signal: AbortSignal.timeout(millis) });
  if (!response.ok) throw new Error(`HTTP ${response.status}`);
  return Buffer.from(await response.arrayBuffer());
}

/** Returns a sentence that says whether `binary` could be compared. Throws if it differs. */
export async function compareWithPublishedNode(
  binary: string,
  arch: string,
  site: string = process.env[MIRROR_VARIABLE] || "https://nodejs.org/dist",
): Promise<string> {
  const folder = `${site.replace(/\/$/, "")}/v${NODE_VERSION}`;
  const name = `node-v${NODE_VERSION}-linux-${arch.replace("amd64", "x64")}`;
  const what = `Node ${NODE_VERSION} for ${arch}`;
  let sums: Buffer;
  let archive: Buffer;
  try {
    sums = await download(`${folder}/SHASUMS256.txt`, SUMS_MILLIS);
    // The checksums cover the archives, and not the binaries in them.
    archive = await download(`${folder}/${name}.tar.gz`, ARCHIVE_MILLIS);
  } catch (error) {
    return `Warning: ${what} was NOT compared with Node's checksums: ${folder}: ${errorText(error)}. Before you publish, build where that site is reachable, or set ${MIRROR_VARIABLE}.`;
  }
  if (
    !sums
      .toString()
      .split("\n")
      .includes(`${sha256(archive)}  ${name}.tar.gz`)
  )
    throw new Error(
      `${folder}/${name}.tar.gz does not have its published checksum: check the mirror and the proxy`,
    );
  const published = execFileSync("tar", ["-xzOf", "-", `${name}/bin/node`], {
    input: archive,
    maxBuffer: BINARY_BYTES_MAX,
  });
  if (sha256(published) !== sha256Of(binary))
    throw new Error(
      `${binary} differs from the published ${what}: do not ship it, and check which registry npm uses`,
    );
  return `${what} matches the checksums at ${folder}.`;
}
