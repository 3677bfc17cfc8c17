// Goal: the S3 store reads renewed credentials, logs in through its own agents, and stores nothing unencrypted by default.
// Method: the real AWS SDK, with its files in a temporary directory, against a local server.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { createServer, type RequestListener } from "node:http";
import { type TestContext, test } from "node:test";
import { listenOnLoopback } from "../../../node/testing/listen.ts";
import { temporaryDirectory, writeFiles } from "../../../node/testing/temporary-directory.ts";
import { ROOT } from "../main.ts";
import { runLine } from "../testing/command-line.ts";
import { openS3Store } from "./s3.ts";

const HOME = temporaryDirectory();
for (const name of Object.keys(process.env)) if (/^AWS_|_proxy$/i.test(name)) delete process.env[name];
Object.assign(process.env, { HOME, AWS_EC2_METADATA_DISABLED: "true" });

const listing = (content = ""): string => `<R><IsTruncated>false</IsTruncated>${content}</R>`;

function writeKeys(id: string): void {
  writeFiles(HOME, {
    ".aws/credentials": `[default]\naws_access_key_id=${id}\naws_secret_access_key=made-up\n`,
  });
}

async function serve(t: TestContext, listener: RequestListener) {
  const server = createServer(listener);
  t.after(() => server.close().closeAllConnections());
  return { server, endpoint: `http://127.0.0.1:${await listenOnLoopback(server)}` };
}

async function open(t: TestContext, endpoint: string, addressing = "") {
  const store = await openS3Store("s3://bucket", { endpoint, region: "r", caFile: "", addressing });
  t.after(() => store.close());
  return store;
}

test("keys that were renewed in the profile are used as soon as the old ones are rejected", async (t) => {
  let valid = "FIRST";
  const { endpoint } = await serve(t, ({ headers }, response) =>
    headers.authorization!.includes(`Credential=${valid}/`)
      ? response.end(listing())
      : response.writeHead(400).end("<Error><Code>ExpiredToken</Code></Error>"),
  );
  writeKeys("FIRST");
  const store = await open(t, endpoint);
  await store.list();
  valid = "SECOND";
  await assert.rejects(store.list(), /ExpiredToken/);
  writeKeys("SECOND");
  await Promise.all([store.list(), store.list()]);
});

test("a new store needs a key or --unencrypted, and an existing one does not", async (t) => {
  let content = "";
  const { endpoint } = await serve(t, ({ url }, response) =>
    response.end(url!.includes("list-type") ? listing(content) : ""),
  );
  writeKeys("ANY");
  // The invalid flag ends a command that has passed the check.
  const run = (more = "") =>
    runLine(ROOT, `backup run --store=s3://b --s3-endpoint=${endpoint} --cacert=${more}`);
  assert.match(await run(), /^1 .*would get all values unencrypted/);
  assert.match(await run(" --unencrypted"), /empty string is passed/);
  content = "<Contents><Key>timelines/000001</Key><Size>1</Size></Contents>";
  assert.match(await run(), /empty string is passed/);
});

test("an SSO login goes through the proxy, and so does a bucket that is addressed by its host name", async (t) => {
  const tunnels: string[] = [];
  const { server, endpoint } = await serve(t, () => assert.fail("only tunnels are expected"));
  server.on("connect", ({ url }, socket) => {
    tunnels.push(url!);
    socket.end("HTTP/1.1 403 Forbidden\r\n\r\n");
  });
  process.env["HTTPS_PROXY"] = endpoint;
  writeKeys("ANY");
  await assert.rejects((await open(t, "https://s3.invalid", "virtual")).list());
  const start = "https://login.invalid/start";
  writeFiles(HOME, {
    ".aws/config": `[profile sso]\nsso_start_url=${start}\nsso_region=r\nsso_account_id=1\nsso_role_name=backup\n`,
    [`.aws/sso/cache/${createHash("sha1").update(start).digest("hex")}.json`]: JSON.stringify({
      accessToken: "made-up",
      expiresAt: "2999-01-01T00:00:00Z",
    }),
  });
  Object.assign(process.env, { AWS_PROFILE: "sso", AWS_ENDPOINT_URL_SSO: "https://sso.invalid" });
  await assert.rejects((await open(t, "https://s3.invalid")).list());
  assert.deepEqual([...new Set(tunnels)], ["bucket.s3.invalid:443", "sso.invalid:443"]);
});
