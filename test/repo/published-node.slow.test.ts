// Goal: a release refuses a Node that differs from the published one, and says when it could not compare. Method: a local
// copy of the download site's layout.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { test } from "node:test";
import { NODE_VERSION } from "../../scripts/executable/node-binary.ts";
import { sha256Of } from "../../scripts/release/archive.ts";
import { compareWithPublishedNode } from "../../scripts/release/published-node.ts";

test("a release compares its Node with the published archive, and that with its checksum", async (t) => {
  const cwd = fs.mkdtempSync(join(tmpdir(), "cairn-node-"));
  t.after(() => fs.rmSync(cwd, { recursive: true }));
  const name = `node-v${NODE_VERSION}-linux-x64`;
  const binary = join(cwd, name, "bin/node");
  fs.mkdirSync(join(cwd, name, "bin"), { recursive: true });
  const pack = (): unknown => execFileSync("tar", ["-czf", `${name}.tar.gz`, name], { cwd });
  fs.writeFileSync(binary, "genuine");
  pack();
  fs.writeFileSync(join(cwd, "SHASUMS256.txt"), `${sha256Of(join(cwd, `${name}.tar.gz`))}  ${name}.tar.gz\n`);
  const server = createServer(({ url = "" }, response) =>
    fs.readFile(join(cwd, basename(url)), (error, bytes) => response.writeHead(error ? 404 : 200).end(bytes)),
  );
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const site = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

  assert.match(await compareWithPublishedNode(binary, "amd64", site), /matches the checksums/);
  assert.match(await compareWithPublishedNode(binary, "arm64", site), /NOT compared.*HTTP 404/);
  fs.writeFileSync(binary, "altered");
  await assert.rejects(compareWithPublishedNode(binary, "amd64", site), /differs from the published Node/);
  pack();
  await assert.rejects(
    compareWithPublishedNode(binary, "amd64", site),
    /does not have its published checksum/,
  );
});
