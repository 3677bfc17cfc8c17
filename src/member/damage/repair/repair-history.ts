// Records when this member has repaired its data, to limit the number of repairs on failing hardware, even across
// restarts. The record is only a counter: if it cannot be read or written, the repair goes ahead.
import { utf8FromBytes, utf8ToBytes } from "../../../base/bytes.ts";
import type { Clock } from "../../../ports/clock.ts";
import { type Disk, DiskError } from "../../../ports/disk.ts";
import { readWholeFile, replaceFile } from "../../../storage/log/files/replace-file.ts";
import { SET_ASIDE } from "../../directory/layout.ts";
import { advice, BeyondRepairError, type CannotContinueError } from "../../membership/advice.ts";

/** A "file" repair replaces one damaged file. A "copy" replaces all data of the member. */
export type RepairKind = "file" | "copy";

/** One bad stripe of a RAID can damage many files at once, whereas a whole copy loads the cluster for minutes. */
export const REPAIRS_PER_DAY_MAX: Readonly<Record<RepairKind, number>> = { file: 250, copy: 3 };

const NAME = "repairs";
const DAY_MILLIS = 24 * 60 * 60 * 1000;

type Repair = { readonly at: number; readonly kind: RepairKind };

/** Deleting this file while the member is stopped resets its count. */
export function historyPath(dataDirectory: string): string {
  return `${dataDirectory}/${SET_ASIDE}/${NAME}`;
}

export class RepairHistory {
  readonly #disk: Disk;
  readonly #clock: Pick<Clock, "wall">;
  readonly #directory: string;
  #repairs: Repair[] = [];

  static async read(dataDirectory: string, disk: Disk, clock: Pick<Clock, "wall">): Promise<RepairHistory> {
    const history = new RepairHistory(`${dataDirectory}/${SET_ASIDE}`, disk, clock);
    const bytes = await readWholeFile(disk, history.#path).catch(ignoreDiskError);
    for (const line of bytes === undefined ? [] : utf8FromBytes(bytes).split("\n")) {
      const [at, kind] = line.split(" ");
      if (kind === "file" || kind === "copy") history.#repairs.push({ at: Number(at), kind });
    }
    return history;
  }

  private constructor(directory: string, disk: Disk, clock: Pick<Clock, "wall">) {
    this.#directory = directory;
    this.#disk = disk;
    this.#clock = clock;
  }

  /** The number of repairs in the last 24 hours. */
  count(kind: RepairKind): number {
    return this.#recent().filter((repair) => repair.kind === kind).length;
  }

  /** The wall clock time of the last repair; 0 if none is recorded. */
  get lastAt(): number {
    return this.#repairs.at(-1)?.at || 0;
  }

  /** Returns the error with which the member must stop, if it may not make another repair of this kind. */
  refusal(kind: RepairKind): CannotContinueError | undefined {
    const count = this.count(kind);
    if (count < REPAIRS_PER_DAY_MAX[kind]) return undefined;
    const repairs = kind === "file" ? `${count} damaged files` : `all its data ${count} times`;
    return new BeyondRepairError(
      "this member's data is damaged again and again, so it has stopped repairing it",
      advice(`it has replaced ${repairs} in the last 24 hours: its disk or memory is failing`, [
        "check dmesg, smartctl and the memory of this node, and replace what has failed",
        `to allow further repairs, delete ${this.#path} and start the member`,
      ]),
    );
  }

  async add(kind: RepairKind): Promise<void> {
    this.#repairs = [...this.#recent(), { at: Math.floor(this.#clock.wall()), kind }];
    const text = this.#repairs.map((repair) => `${repair.at} ${repair.kind}\n`).join("");
    try {
      await this.#disk.makeDirectory(this.#directory);
      await replaceFile(this.#disk, this.#directory, NAME, utf8ToBytes(text));
    } catch (error) {
      ignoreDiskError(error);
    }
  }

  get #path(): string {
    return `${this.#directory}/${NAME}`;
  }

  /** A time far in the future comes from a wrong clock, and would otherwise count for years. */
  #recent(): Repair[] {
    const now = this.#clock.wall();
    return this.#repairs.filter(({ at }) => Math.abs(now - at) < DAY_MILLIS);
  }
}

export function ignoreDiskError(error: unknown): undefined {
  if (!(error instanceof DiskError)) throw error;
  return undefined;
}
