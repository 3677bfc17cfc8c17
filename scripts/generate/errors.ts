// `npm run generate:docs`: writes docs/errors.md from the doctor's error table, with the first sample of each row. With
// --check nothing is written, and the exit code says whether the file is up to date.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "../../src/node/process/package-root.ts";
import { sentence } from "../../src/tools/doctor/model/sentence.ts";
import { HOP_LABELS, HOPS } from "../../src/tools/doctor/rules/errors/row.ts";
import { type KnownError, lookUpError } from "../../src/tools/doctor/rules/errors/table.ts";
import { ERROR_SAMPLES } from "../../src/tools/doctor/testing/error-samples.ts";

const PAGE = join(packageRoot(), "docs/errors.md");
const HEAD = `# Errors of kubectl, Helm and etcdctl

Search this page for a few words of your error. Each is listed under the hop of the request at which it arises, with one example, and with the measurement that tells its causes apart. [The doctor](doctor.md) uses the same table, knows more wordings of each error, and prints a repair if the cause is proven.

This file is made by \`npm run generate:docs\`.`;

function entry({ row, captures, line }: KnownError): string {
  const { text, command } = row.measurement(captures);
  const measure = `${sentence(text, [])}${command === undefined ? "" : ` \`${command}\``}`;
  return `**${sentence(row.meaning, ["kubectl", "etcd", "etcdctl"])}**\n\n\`\`\`text\n${line}\n\`\`\`\n\n${measure}`;
}

const examples = ERROR_SAMPLES.map(([, , text]) => lookUpError(text)!).filter(
  ({ row }, at, all) => all.findIndex((other) => other.row === row) === at,
);
const sections = [...HOPS, undefined].flatMap((hop) => {
  const entries = examples.filter(({ row }) => row.hop === hop).map(entry);
  return entries.length === 0
    ? []
    : [`## ${hop === undefined ? "Errors that name no hop" : `Hop: ${HOP_LABELS[hop]}`}`, ...entries];
});
const page = `${[HEAD, ...sections].join("\n\n")}\n`;

if (!process.argv.includes("--check")) writeFileSync(PAGE, page);
else if (readFileSync(PAGE, "utf8") !== page) {
  process.stderr.write("docs/errors.md is not up to date. Run: npm run generate:docs\n");
  process.exitCode = 3;
}
