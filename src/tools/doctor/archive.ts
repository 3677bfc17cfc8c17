// `doctor collect FILE` and `--from FILE`: one observation as compressed JSON, for support cases. The file
// contains no values, tokens or private keys, because observations never do.
import { readFileSync, writeFileSync } from "node:fs";
import { gunzipSync, gzipSync } from "node:zlib";
import { errorText } from "../../base/error-text.ts";
import { ExitError } from "../../cli/exit.ts";
import { DoctorExit } from "./exit.ts";
import { OBSERVATION_FORMAT, type Observation } from "./observation.ts";

const FILE_MODE = 0o600;
const BYTES_MAX = 512 << 20;
const GZIP_MAGIC = 0x8b1f;

/** Never overwrites a file, because an archive may be the only record of an incident. */
export function writeArchive(path: string, seen: Observation): number {
  const bytes = gzipSync(`${JSON.stringify(seen)}\n`);
  try {
    writeFileSync(path, bytes, { mode: FILE_MODE, flag: "wx" });
  } catch (error) {
    const why = (error as NodeJS.ErrnoException).code === "EEXIST" ? "it exists already" : errorText(error);
    const next = "name a new file in a directory that exists: cairn doctor collect FILE";
    throw new ExitError(DoctorExit.CouldNotLook, `cannot write ${path}: ${why}; ${next}`);
  }
  return bytes.length;
}

/** Also reads uncompressed JSON, for tests and for edited archives. */
export function readArchive(path: string): Observation {
  const refuse = (why: string): never => {
    throw new ExitError(DoctorExit.CouldNotLook, `cannot read ${path}: ${why}`);
  };
  let seen: Partial<Observation>;
  try {
    const bytes = readFileSync(path);
    const isPacked = bytes.length > 2 && bytes.readUInt16LE(0) === GZIP_MAGIC;
    const text = isPacked ? gunzipSync(bytes, { maxOutputLength: BYTES_MAX }) : bytes;
    seen = JSON.parse(text.toString()) as Partial<Observation>;
  } catch (error) {
    return refuse(`${errorText(error)}; --from takes a file that cairn doctor collect has written`);
  }
  const isObservation = Array.isArray(seen?.members) && Array.isArray(seen.gaps) && seen.target !== undefined;
  if (!isObservation) return refuse("it is no archive of cairn doctor collect");
  if (seen.format !== OBSERVATION_FORMAT)
    return refuse(`it has format ${seen.format}; this version reads ${OBSERVATION_FORMAT}`);
  return seen as Observation;
}
