// `node observe.js FILE`, on a machine: writes the observation that `cairn doctor` without flags would diagnose. That is
// what `collect` writes, with the inspections of the machine, which an archive leaves out.
import { readFileSync, writeFileSync } from "node:fs";
import { gunzipSync } from "node:zlib";
import { diagnose } from "../../src/tools/doctor/causes/diagnose.ts";
import { main } from "../../src/tools/doctor/main.ts";
import { parseArchive } from "../../src/tools/doctor/observe/archive.ts";
import { takeLooks, USUAL_LOOKS } from "../../src/tools/doctor/observe/collect/looks.ts";
import { allFindings } from "../../src/tools/doctor/rules/findings/all.ts";

const path = process.argv[2]!;
await main(["doctor", "collect", `${path}.gz`, "--keep-text"]);
const observation = parseArchive(String(gunzipSync(readFileSync(`${path}.gz`))));
const { problems, status } = diagnose(observation, allFindings());
const looks = problems
  .flatMap(({ occurrence }) => (occurrence.severity === "info" ? [] : occurrence.fix))
  .flatMap(({ look, on }) => (look && (on === undefined || on === observation.node?.memberName) ? look : []));
const seen = await takeLooks([...looks, ...(status === "healthy" ? [] : USUAL_LOOKS)]);
writeFileSync(path, JSON.stringify({ ...observation, seen }));
process.exit();
