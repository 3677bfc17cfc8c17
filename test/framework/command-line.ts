// Reads the command line of the project's own scripts, so that all of them answer --help and refuse mistakes alike.
import { type ParseArgsConfig, parseArgs } from "node:util";
import { errorText } from "../../src/base/error-text.ts";

/**
 * Like Node's `parseArgs`. With --help or -h it prints `usage` and exits with 0. For an unknown option or a missing
 * value it prints the problem and `usage`, and exits with 2.
 */
export function readCommandLine<const T extends ParseArgsConfig>(
  usage: string,
  config: T,
): ReturnType<typeof parseArgs<T>> {
  // What follows "--" belongs to another program.
  const first = process.argv.find((word) => ["--help", "-h", "--"].includes(word));
  if (first !== undefined && first !== "--") {
    console.log(usage);
    process.exit(0);
  }
  try {
    return parseArgs(config);
  } catch (error) {
    return refuse(usage, errorText(error));
  }
}

/** Ends the script because of a mistake on its command line. */
export function refuse(usage: string, problem: string): never {
  console.error(`${problem}\n\n${usage}`);
  process.exit(2);
}
