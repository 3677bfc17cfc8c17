// A witness is an empty file whose name says how far the log of a single member had come. A program that copies a
// directory lists it first, so the names in a copy are from before the copy began, whereas all content is from later. A
// witness must never be ahead of the flush mark on the disk: that is the sign of a copy that was put over newer files.
import { errorText } from "../../../base/error-text.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { LogFiles } from "../files/log-file.ts";
import { removeIfPresent } from "../files/replace-file.ts";
import type { FlushMark, FlushPosition } from "./flush-mark.ts";

/** The name sorts before all others, so rsync and tar read it before it can be deleted. */
const PREFIX = "0-WITNESS";
const NAME = /^0-WITNESS-(\d{1,15})-(\d{1,15})-(\d{1,15})$/;
/** Witnesses outlive the files that a slow copy misses. They go in batches, because a deletion makes `cp` fail. */
const KEPT = { min: 4, max: 8 };

/** The log was durable up to the position, and the segment `prepared` existed. */
export type Witness = FlushPosition & { readonly name: string; readonly prepared: number };

/** The witnesses among the names of a directory, oldest first. */
export function witnessesIn(names: readonly string[]): Witness[] {
  const witnesses = names.flatMap((name) => {
    const [file, offset, prepared] = NAME.exec(name)?.slice(1).map(Number) ?? [];
    return file === undefined ? [] : { name, file, offset: offset!, prepared: prepared! };
  });
  return witnesses.sort((a, b) => a.prepared - b.prepared || a.file - b.file || a.offset - b.offset);
}

type WitnessesOptions = LogFiles & {
  readonly logger: Logger;
  readonly mark: FlushMark;
  /** The newest segment at the start. */
  readonly prepared: number;
};

export class Witnesses {
  readonly #options: WitnessesOptions;
  #prepared: number;

  constructor(options: WitnessesOptions) {
    this.#options = options;
    this.#prepared = options.prepared;
  }

  /** Creates a witness, unless the member has peers. It is durable after the next fsync of the directory. */
  async add(prepared: number = this.#prepared): Promise<void> {
    const { disk, directory, mark } = this.#options;
    this.#prepared = prepared;
    if (!mark.hasHeads) return;
    const { file, offset } = await mark.durable();
    await (await disk.open(`${directory}/${PREFIX}-${file}-${offset}-${prepared}`, "write")).close();
    const all = witnessesIn(await disk.list(directory));
    if (all.length > KEPT.max)
      for (const { name } of all.slice(0, -KEPT.min)) await removeIfPresent(disk, `${directory}/${name}`);
  }

  /** Like `add`, for a caller that must go on without the witness. */
  async tryAdd(): Promise<void> {
    const { logger, directory } = this.#options;
    await this.add().catch((error: unknown) =>
      logger.warn("could not create a file", { path: directory, error: errorText(error) }),
    );
  }
}
