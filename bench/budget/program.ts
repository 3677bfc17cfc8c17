// Copies the built server for one measurement, and can plant waste in the copy to show that the budget notices it. The
// checkout must never be changed. Node resolves each part of a path with a system call, so the copy also keeps the
// counts of a start independent of where the checkout is.
import { cpSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { projectRoot } from "../../test/framework/paths.ts";
import type { Counts } from "./counts.ts";

export type Waste = {
  readonly name: string;
  /** The head of a method in the bundles, which may rename its parameters. */
  readonly after: RegExp;
  readonly code: string;
  /** The count of an update that must exceed its budget. */
  readonly grows: keyof Counts;
};

export const WASTE: readonly Waste[] = [
  {
    // src/storage/log/write/appender.ts
    name: "a stat per write",
    after: /#stageEntry\(\w+\) \{/g,
    code: 'process.getBuiltinModule("node:fs").statSync(".");',
    grows: "systemCalls",
  },
  {
    // src/service/pipeline.ts
    name: "a copy of each request",
    after: /#start\(call\d*, route\d*, (\w+)\) \{/g,
    code: "$1 = new Uint8Array($1);",
    grows: "bufferBytes",
  },
];

/** Returns the path of the copy of bin/etcd. */
export function copyProgram(directory: string, waste?: Waste): string {
  // A code cache in the checkout belongs to the Node that has built it.
  const filter = (path: string): boolean => !/\.(map|cache)$/.test(path);
  for (const name of ["bin", "dist/bin", "package.json"])
    cpSync(join(projectRoot, name), join(directory, name), { recursive: true, filter });
  symlinkSync(join(projectRoot, "node_modules"), join(directory, "node_modules"));
  if (waste !== undefined) plant(join(directory, "dist/bin"), waste);
  return join(directory, "bin/etcd");
}

function plant(bundles: string, { name, after, code }: Waste): void {
  let isPlanted = false;
  for (const file of readdirSync(bundles).filter((each) => /\.c?js$/.test(each))) {
    const text = readFileSync(join(bundles, file), "latin1");
    const planted = text.replace(after, `$& ${code}`);
    if (planted === text) continue;
    writeFileSync(join(bundles, file), planted, "latin1");
    isPlanted = true;
  }
  if (!isPlanted) throw new Error(`no bundle has ${after}: update "${name}" in bench/budget/program.ts`);
}
