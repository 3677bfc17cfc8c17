// `npm run generate:docs`: writes docs/design/peer-headers.md from the table of peer headers. With --check nothing is
// written, and the exit code says whether the file is up to date.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PEER_HEADERS } from "../../src/base/peer-headers.ts";
import { packageRoot } from "../../src/node/process/package-root.ts";

const PAGE = join(packageRoot(), "docs/design/peer-headers.md");

const rows = Object.values(PEER_HEADERS).map(({ name, sentOn, value, ifAbsent }) => {
  const title = name.replace(/\b[a-z]/g, (letter) => letter.toUpperCase());
  return `| \`${title}\` | ${sentOn} | ${value} | ${ifAbsent} |\n`;
});
const page = `# Peer headers

This page lists the HTTP headers that Cairn adds to etcd's peer protocol. etcd ignores them, and sends none. The items of a list
are separated by spaces. \`npm run generate:docs\` writes this page from \`src/base/peer-headers.ts\`.

| Header | Sent on | Value | If it is absent |
|---|---|---|---|
${rows.join("")}`;

if (!process.argv.includes("--check")) writeFileSync(PAGE, page);
else if (readFileSync(PAGE, "utf8") !== page) {
  process.stderr.write("docs/design/peer-headers.md is not up to date. Run: npm run generate:docs\n");
  process.exitCode = 3;
}
