// A few histories of `npm run campaign -- sound-directories`.
import { basename } from "node:path";
import { type Case, check, type Suite } from "../../../test/framework/case.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { type Plan, writeHistory } from "../../sound-directories/history.ts";
import { judge } from "../../sound-directories/judge.ts";
import { putDefault, restrictedWrite } from "../../sound-directories/requests.ts";

const PLANS: readonly Omit<Plan, "corpus" | "ports">[] = [
  // The WAL has puts that never ran, and older rows look like them.
  { writer: "3.7", seed: 7, directories: 1, focus: putDefault },
  // The WAL has denied puts, but no longer shows that authentication is enabled.
  { writer: "3.7", seed: 2, directories: 1, focus: restrictedWrite },
  { writer: "3.7", seed: 1, directories: 2 },
  { writer: "cairn", seed: 1, directories: 1 },
];

export const suite: Suite = {
  schedule: "weekly/storage",
  covers: ["src/storage/", "src/tools/inspect/", "src/tools/export/"],
};
export const cases: readonly Case[] = [
  {
    name: "inspect: sound directories from seeded histories raise no alarm, and give their writer's keys",
    limitMs: 300_000,
    async run() {
      const corpus = makeRunDir("sound");
      const ports = [await freePort(), await freePort(), await freePort(), await freePort()];
      const failures: string[] = [];
      for (const plan of PLANS)
        for (const folder of await writeHistory({ ...plan, corpus, ports }))
          for (const failure of await judge(folder))
            failures.push(`${basename(folder)}, ${failure.check}: ${failure.problem}`);
      check(failures.length === 0, failures.join("\n"));
    },
  },
];
