// Decides which test files share a process. Starting Node, loading the modules and warming up their code costs more than
// most tests do. A file that changes or observes its whole process must never share it.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { sourceOf } from "./test-files.ts";

/** More would leave a CPU idle while the last process runs. */
const GROUP_FILES_MAX = 24;

/** Hooks and awaits at the top level would apply to the other files too. A file can also ask for it in a comment. */
const NEEDS_OWN_PROCESS = [
  /^(?:after|before)(?:Each)?\(/m,
  /^(?:const [^=\n]+= )?await /m,
  /process\.(?:chdir|on|once|emit|exitCode|memoryUsage|getActiveResourcesInfo)\b/,
  /process\.env\["\w+"\] = |mock\.timers|globalThis|\.prototype\b|syncBuiltinESMExports|node:v8|other-systems/,
  /needs its own process/,
];

/** These take longest. They start first, so that no CPU is idle at the end. */
const LONGEST =
  /\/(?:route|look-eks|eks|formats|main|audit|dashboard|gateway|completion|kubernetes|kubernetes-faults)\.slow|\/backup\/|\/sim\/scenarios\//;

/** Returns the files of each process, in the order in which the processes should start. */
export function groupTests(files: readonly string[]): string[][] {
  const groups: string[][] = [];
  const open = new Map<string, string[]>();
  for (const file of files) {
    const code = readFileSync(file, "utf8");
    const source = sourceOf(file);
    // The files of one layer or tool load mostly the same modules.
    const key = NEEDS_OWN_PROCESS.some((pattern) => pattern.test(code))
      ? source
      : /^(?:src\/tools|\w+)\/[^/]+/.exec(source)![0];
    const group = open.get(key);
    if (group !== undefined && group.length < GROUP_FILES_MAX) group.push(file);
    else {
      open.set(key, [file]);
      groups.push(open.get(key)!);
    }
  }
  const weight = (group: string[]): number =>
    group.length + 10 * group.filter((file) => LONGEST.test(sourceOf(file))).length;
  return groups.sort((a, b) => weight(b) - weight(a));
}

/** Returns a module that runs the tests of the group. If the group has several files, it is written to `directory`. */
export function entryOf(group: readonly string[], directory: string): string {
  if (group.length === 1) return group[0]!;
  const entry = join(directory, `${sourceOf(group[0]!).replaceAll("/", "-")}-and-others.mjs`);
  writeFileSync(entry, group.map((file) => `import ${JSON.stringify(pathToFileURL(file).href)};\n`).join(""));
  return entry;
}
