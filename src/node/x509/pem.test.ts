// Goal: a PEM file has the blocks that Go finds in it, however people have edited it, and OpenSSL can use those blocks.
import assert from "node:assert/strict";
import { createPublicKey, generateKeyPairSync } from "node:crypto";
import { test } from "node:test";
import { pemBlocks, plainPem, requireWholePem } from "./pem.ts";

const newKey = (): string =>
  String(
    generateKeyPairSync("ec", { namedCurve: "P-256" }).publicKey.export({ format: "pem", type: "spki" }),
  );
const [retired, current] = [newKey(), newKey()];
const prefixed = (pem: string, prefix: string): string => pem.replace(/^(?=.)/gm, prefix);

const FILES: Readonly<Record<string, string>> = {
  "a commented block above": prefixed(retired, "# ") + current,
  "a commented block below": current + prefixed(retired, "#"),
  "only the first line commented": `#${retired}${current}`,
  "only the first and last line commented": `#${retired.replace("-----END", "#-----END")}${current}`,
  "a block with a commented body": retired.replace(/^(?=\w)/gm, "#") + current,
  "an indented block": prefixed(retired, "  ") + current,
  "text after a block's last line": `${retired.trimEnd()} retired\n${current}`,
  "a block without an end": retired.slice(0, 92) + current,
  "empty lines": current.replaceAll("\n", "\n\n"),
  "CRLF and trailing spaces": current.replaceAll("\n", " \r\n"),
  "a byte order mark": `\ufeff${current}`,
  "no final newline": `subject=CN = a\n${current.trimEnd()}`,
};

for (const [name, text] of Object.entries(FILES))
  test(`a file with ${name} has one block`, () => {
    const file = Buffer.from(text);
    assert.equal(plainPem(file), current);
    assert.ok(createPublicKey(plainPem(file)).equals(createPublicKey(current)));
    assert.ok(text.includes(pemBlocks(file)[0]!.text));
    requireWholePem(file, "file");
  });

test("a file that ends within a block is not whole", () => {
  for (const length of [11, 40, retired.length - 2])
    assert.throws(
      () => requireWholePem(Buffer.from(current + retired.slice(0, length)), "file"),
      /ends within/,
    );
});
