// Calls a member that requires a client certificate, and refuses one that another CA has signed. Runtimes differ in what
// they report of a TLS connection, so interop/cases/release/package.ts runs this on each.
import assert from "node:assert/strict";
import process from "node:process";
import * as whole from "cairnd/client";
import * as alone from "cairnd-client";

const [url, caFile, certFile, keyFile, otherCaFile] = process.argv.slice(2);
for (const { Client } of [whole, alone]) {
  const client = new Client({ endpoints: [url], tls: { caFile, certFile, keyFile } });
  await client.put("greeting", "hello");
  console.log(await client.get("greeting").text());
  await client.close();
}

const wary = new alone.Client({ endpoints: [url], tls: { caFile: otherCaFile, certFile, keyFile } });
await assert.rejects(wary.get("greeting").text(), /signed by unknown authority/);
await wary.close();
