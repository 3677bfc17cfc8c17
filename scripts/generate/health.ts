// `npm run generate:docs`: writes the table at the end of docs/health.md from the member's table of conditions. With
// --check nothing is written, and the exit code says whether the file is up to date.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { CONDITION_NAMES, EFFECTS } from "../../src/member/health/conditions.ts";
import { packageRoot } from "../../src/node/process/package-root.ts";

const PAGE = join(packageRoot(), "docs/health.md");
const HEAD =
  "| Condition | Message | Accepts requests | Counts for the quorum | `/health` | Check of `/readyz` | Takes over leadership |";
const LEADERSHIP = { fit: "yes", lastResort: "as a last resort", unfit: "only if the leader must leave" };

const rows = CONDITION_NAMES.map((name) => {
  const { summary, refusal, countsForQuorum, check, isAlarm, leadership } = EFFECTS[name];
  const cells = [
    `\`${name}\``,
    summary,
    refusal === undefined ? "yes" : "no",
    countsForQuorum ? "yes" : "no",
    isAlarm ? "`ALARM NOSPACE`" : check === undefined ? "not affected" : "fails",
    check === undefined ? "none" : `\`${check}\``,
    LEADERSHIP[leadership],
  ];
  return `| ${cells.join(" | ")} |\n`;
});
const old = readFileSync(PAGE, "utf8");
const page = `${old.split("| Condition |")[0]}${HEAD}\n|---|---|---|---|---|---|---|\n${rows.join("")}`;

if (!process.argv.includes("--check")) writeFileSync(PAGE, page);
else if (old !== page) {
  process.stderr.write("docs/health.md is not up to date. Run: npm run generate:docs\n");
  process.exitCode = 3;
}
