// `doctor collect FILE` and `--from FILE`: one observation as compressed JSON, for support cases. The file
// contains no values, tokens or private keys, because observations never do.

import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { gzipSync } from "node:zlib";
import { errorText } from "../../../base/error-text.ts";
import { otherFormatText } from "../../../base/format-version.ts";
import { ExitError } from "../../../cli/exit.ts";
import { syncName } from "../../../node/durable-files.ts";
import { writeNewFile } from "../../../node/guarded/files.ts";
import { DoctorExit } from "../model/exit.ts";
import { OBSERVATION_FORMAT, type Observation } from "../model/observation.ts";
import { upgraded } from "./saved/format-1.ts";

const FILE_MODE = 0o600;
const EXISTS = "it exists already";

/** Never overwrites a file, because an archive may be the only record of an incident. */
export function writeArchive(path: string, observation: Observation): number {
  const bytes = gzipSync(`${JSON.stringify(observation)}\n`);
  try {
    writeNewFile(path, bytes, FILE_MODE);
    syncName(path);
  } catch (error) {
    throw cannotWrite(path, (error as NodeJS.ErrnoException).code === "EEXIST" ? EXISTS : errorText(error));
  }
  return bytes.length;
}

/** An observation can take minutes, so the usual mistakes in its file's name are reported before it begins. */
export function checkArchivePath(path: string): void {
  if (existsSync(path)) throw cannotWrite(path, EXISTS);
  if (!existsSync(dirname(path))) throw cannotWrite(path, "its directory does not exist");
}

function cannotWrite(path: string, why: string): ExitError {
  const next = "name a new file in a directory that exists: cairn doctor collect FILE";
  return new ExitError(DoctorExit.CouldNotLook, `cannot write ${path}: ${why}; ${next}`);
}

/** Throws if the text is not an observation that this version reads. */
export function parseArchive(text: string): Observation {
  const observation = JSON.parse(text) as Partial<Observation>;
  // The format is checked first, because a newer archive may have other fields.
  if (Number(observation?.format) > OBSERVATION_FORMAT)
    throw new Error(otherFormatText("it", Number(observation.format), OBSERVATION_FORMAT));
  const isObservation =
    Array.isArray(observation?.members) &&
    observation.members.every((member) => typeof member?.endpoint === "string") &&
    Array.isArray(observation.gaps) &&
    observation.target !== undefined;
  if (!isObservation) throw new Error("it is not an archive of cairn doctor collect");
  if (Number(observation.format) === 1) return upgraded(observation as Observation);
  if (observation.format !== OBSERVATION_FORMAT)
    throw new Error(`it has format ${observation.format}; this version reads ${OBSERVATION_FORMAT}`);
  return observation as Observation;
}
