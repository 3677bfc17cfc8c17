// Finds the executable for a host of --ssh: the one that runs this command, or that of --executable. It runs as root on
// every host, so root sends no file that another user can change.
import { hash } from "node:crypto";
import { existsSync, statSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { promisify } from "node:util";
import { errorText } from "../../base/error-text.ts";
import { CAIRN_RELEASE, CAIRN_VERSION } from "../../base/version.ts";
import { Exit, fail, fileCall } from "../../cli/exit.ts";
import { readFileSync } from "../../node/guarded/files.ts";
import { writerText } from "../../node/host/file-trust.ts";
import { ownExecutables } from "../../node/process/own-files.ts";
import { execFile, lastLine, strangersTo } from "../../node/programs.ts";
import { Refusal } from "../host/procedure/plan.ts";
import { LIBRARIES } from "./session/bootstrap.ts";
import type { Platform } from "./session/protocol.ts";

/** `architecture` is absent for a file that is not in ELF. Only the host can then tell whether it runs. */
export type Executable = {
  readonly name: string;
  readonly bytes: Buffer;
  readonly sha256: string;
  readonly architecture: string | undefined;
};

/** By the output of `uname -m`, and by e_machine in an ELF header. */
const ARCHITECTURES: Readonly<Record<string, string>> = {
  x86_64: "amd64",
  aarch64: "arm64",
  62: "amd64",
  183: "arm64",
};
const ELF = "\x7fELF";
const MACHINE_OFFSET = 18;
const GLIBC_MINOR_MIN = 28;
const BYTES_MAX = 1 << 30;
const ARCHIVE = /\.tar\.gz$/;

export class Executables {
  /** The value of --executable, or "". */
  readonly given: string;
  readonly #isTarget: boolean;
  readonly #files = new Map<string, Promise<Executable>>();

  /** With `isTarget`, the given one may be of another release, and is the agent only if there is no other. */
  constructor(given: string, isTarget = false) {
    if (given !== "" && !existsSync(given)) fail(Exit.BadArgs, `--executable: ${given} does not exist`);
    this.given = given;
    this.#isTarget = isTarget;
  }

  /** Throws a Refusal, whose message follows the host's name, if the host cannot run any. */
  async agentFor({ system, machine, libc, lacks }: Platform): Promise<Executable> {
    if (system !== "Linux" || ARCHITECTURES[machine] === undefined)
      throw new Refusal(`runs ${system} on ${machine}, but Cairn's executable needs Linux on amd64 or arm64`);
    if (!(Number(/^glibc 2\.(\d+)/.exec(libc)?.[1]) >= GLIBC_MINOR_MIN))
      throw new Refusal(`has ${libc || "no glibc"}, but Cairn's executable needs glibc 2.${GLIBC_MINOR_MIN}`);
    const missing = Object.entries(LIBRARIES).filter(([name]) => lacks.includes(name));
    const packages = (at: number): string => missing.map(([, names]) => names[at]).join(" ");
    if (missing.length > 0)
      throw new Refusal(
        `lacks ${lacks.trim()}, which Cairn needs: run "apt-get install ${packages(0)}" or "dnf install ${packages(1)}" there`,
      );
    const own = ownExecutables();
    const given = this.#givenFor(machine);
    return await this.#first(this.#isTarget ? [...own, ...given] : [...given, ...own], machine);
  }

  /** The executable to install on a host. It throws like `agentFor`. */
  targetFor(machine: string): Promise<Executable> {
    const own = this.#isTarget && this.given !== "" ? [] : ownExecutables();
    return this.#first([...this.#givenFor(machine), ...own], machine);
  }

  /** A folder is an unpacked archive, or what `npm run release` or `npm run executable` has written. */
  #givenFor(machine: string): string[] {
    if (this.given === "") return [];
    if (!statSync(this.given).isDirectory()) return [this.given];
    const [platform, name] = [`linux-${ARCHITECTURES[machine]}`, `cairn-${CAIRN_VERSION}`];
    return [
      "bin/cairn",
      `${platform}/bin/cairn`,
      `${name}-${platform}/bin/cairn`,
      `${name}-${platform}.tar.gz`,
    ]
      .map((path) => join(this.given, path))
      .filter((path) => existsSync(path));
  }

  async #first(paths: readonly string[], machine: string): Promise<Executable> {
    const wanted = ARCHITECTURES[machine];
    const others: string[] = [];
    for (const path of paths) {
      const found = await this.#files.getOrInsertComputed(path, read);
      if ((found.architecture ?? wanted) === wanted) return found;
      others.push(`${path} is for ${found.architecture}`);
    }
    const why =
      others.join(", and ") || (this.given ? `${this.given} has none` : "this command is not an executable");
    throw new Refusal(
      `needs the executable of Cairn ${this.#isTarget && this.given ? "" : `${CAIRN_RELEASE} `}for ${wanted}, but ${why}. Give --executable that file, or the folder of a release. In a clone, "npm run executable -- ${wanted}" builds the folder dist/executable`,
    );
  }
}

async function read(name: string): Promise<Executable> {
  const path = resolve(name);
  const [writer] = strangersTo(path);
  if (writer !== undefined) throw new Refusal(`is not sent ${name}, because ${writerText(writer)}`);
  const bytes = ARCHIVE.test(path)
    ? await unpack(path)
    : fileCall("open", name, () => readFileSync(path, BYTES_MAX));
  const isElf = bytes.length > MACHINE_OFFSET + 1 && bytes.toString("latin1", 0, ELF.length) === ELF;
  const architecture = isElf
    ? (ARCHITECTURES[bytes.readUInt16LE(MACHINE_OFFSET)] ?? "another CPU")
    : undefined;
  return { name, bytes, sha256: hash("sha256", bytes), architecture };
}

async function unpack(archive: string): Promise<Buffer> {
  const entry = `${basename(archive).replace(ARCHIVE, "")}/bin/cairn`;
  const options = { encoding: "buffer", maxBuffer: BYTES_MAX } as const;
  const { stdout } = await promisify(execFile)("tar", ["-xzOf", archive, "--", entry], options).catch(
    (error: unknown) => {
      throw new Refusal(
        `is not sent ${archive}, because tar cannot read ${entry} from it (${lastLine(errorText(error))}). Unpack it, and give that folder to --executable`,
      );
    },
  );
  return stdout;
}
