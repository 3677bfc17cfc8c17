// Reads the configuration files of a machine. A file that cannot be read or parsed adds a line to `problems`.
import { readdirSync, statSync } from "node:fs";
import { errorText } from "../../../base/error-text.ts";
import { parseYaml } from "../../../config/yaml-text.ts";
import { decodeText, decodeYaml } from "../../../node/decode-text.ts";
import { isSamePath } from "../../../node/host/same-path.ts";
import { readRegularFile, readText } from "../../../node/read-text.ts";
import { isDiskErrorCode } from "../../../storage/log/errors.ts";

export class MachineFiles {
  /** The directory in which the machine's file system is mounted; "" for this host. */
  readonly root: string;
  readonly problems: string[] = [];
  /** Those of `problems` that hide the settings of a member. */
  readonly unread: string[] = [];

  constructor(root: string) {
    this.root = root;
  }

  text(path: string): string | undefined {
    const bytes = this.#bytes(path);
    return bytes && decodeText(bytes);
  }

  /** For systemd's files: it knows no other encoding, and takes a byte order mark for a part of a variable's name. */
  utf8(path: string): string | undefined {
    return this.#bytes(path)?.toString();
  }

  #bytes(path: string): Buffer | undefined {
    // A link to /dev/null is systemd's way to switch a file off.
    if (isSamePath(this.root + path, "/dev/null")) return Buffer.alloc(0);
    return this.attempt(path, () => readRegularFile(this.root + path).bytes);
  }

  refuse(problem: string): void {
    this.problems.push(problem);
    this.unread.push(problem);
  }

  /** A local user, who is given by name or number. */
  account(user: string): { readonly name: string; readonly id: number; readonly home: string } | undefined {
    const [name, , id, , , home = ""] =
      readText(`${this.root}/etc/passwd`)
        .split("\n")
        .map((line) => line.split(":"))
        .find((fields) => fields.length > 2 && (fields[0] === user || fields[2] === user)) ?? [];
    return name === undefined ? undefined : { name, id: Number(id), home };
  }

  /** The id of a local user, who is given by name or number. Empty if there is none. */
  userIds(user = ""): number[] {
    const id = /^\d+$/.test(user) ? Number(user) : this.account(user)?.id;
    return id === undefined ? [] : [id];
  }

  /** Also returns true if that is unknown, because of a missing permission or an I/O error. */
  exists(path: string): boolean {
    try {
      statSync(this.root + path);
      return true;
    } catch (error) {
      return isDiskErrorCode(error, "EACCES") || isDiskErrorCode(error, "EIO");
    }
  }

  /** Why a file that was read could not be parsed. */
  syntaxProblem(path: string): string | undefined {
    return this.problems.find((line) => line.startsWith(`${path}: `) && !/EACCES|EIO/.test(line));
  }

  names(directory: string): string[] {
    return this.attempt(directory, () => readdirSync(this.root + directory).sort()) ?? [];
  }

  /** `convert` may throw if the content has an unexpected shape. */
  async yaml<Content, T>(path: string, convert: (content: Content) => T): Promise<T | undefined> {
    const bytes = this.#bytes(path);
    if (bytes === undefined) return undefined;
    return this.attempt(path, () => convert(parseYaml(decodeYaml(bytes)) as Content));
  }

  attempt<T>(path: string, read: () => T): T | undefined {
    try {
      return read();
    } catch (error) {
      const problem = `${path}: ${errorText(error).split("\n")[0]}`;
      if (!isDiskErrorCode(error, "ENOENT") && !this.problems.includes(problem)) this.problems.push(problem);
      return undefined;
    }
  }
}
