// Goal: a person who starts a server by hand sees what to do next, and log streams never contain this text.
// Method: configurations as parsed from the command line, and the resulting text.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import type { Config } from "../../config/config.ts";
import { parseConfig } from "../../config/parse.ts";
import { IMITATION, imitate } from "../../node/testing/other-systems.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { isInteractive, welcomeText } from "./welcome.ts";

const ROOT = projectFile(".");

function configOf(...flags: string[]): Config {
  const outcome = parseConfig({
    args: ["etcd", ...flags],
    environment: {},
    readFile: () => "",
    defaultHost: () => ({ problem: "none" }),
  });
  assert.equal(outcome.kind, "config");
  return (outcome as { config: Config }).config;
}

test("a default start prints the next commands, relative to the current directory", () => {
  const text = welcomeText(configOf(), ROOT);
  assert.match(text, /^ {2}bin\/etcdctl put greeting hello$/m);
  assert.match(text, /^ {2}curl http:\/\/localhost:2379\/metrics$/m);
  assert.ok(text.includes(`Its data is in ${join(ROOT, "default.etcd")}`));
});

test("on Windows, the printed commands begin with node", IMITATION, (context) => {
  context.after(imitate("win32"));
  assert.match(welcomeText(configOf(), ROOT), /^ {2}node bin\/etcdctl put greeting hello$/m);
});

test("a replica names PostgreSQL, but not its password", () => {
  const text = welcomeText(configOf("--journal-url", "postgres://cairn:hunter2@db/cairn"), ROOT);
  assert.match(text, /Its data is in PostgreSQL \(durability: standby\), with a local copy in /);
  assert.doesNotMatch(text, /hunter2/);
});

test("the commands contain the endpoint and the certificate flags that a client needs", () => {
  const elsewhere = welcomeText(
    configOf(
      "--listen-client-urls",
      "http://0.0.0.0:4001",
      "--advertise-client-urls",
      "http://10.0.0.1:4001",
    ),
    ROOT,
  );
  assert.match(elsewhere, /etcdctl --endpoints http:\/\/127\.0\.0\.1:4001 get greeting/);
  const secure = ["--listen-client-urls", "https://[::]:4001", "--advertise-client-urls", "https://h:4001"];
  const withFiles = ["--cert-file", "c.pem", "--key-file", "k.pem", "--trusted-ca-file", "ca.pem"];
  const text = welcomeText(configOf(...secure, ...withFiles), ROOT);
  assert.match(
    text,
    /--endpoints 'https:\/\/\[::1\]:4001' --cacert CA_FILE --cert CERT_FILE --key KEY_FILE get/,
  );
  assert.doesNotMatch(text, /curl/);
  assert.match(welcomeText(configOf(...secure, "--auto-tls"), ROOT), /--insecure-skip-tls-verify get/);
});

test("the welcome text is printed only for interactive starts", () => {
  const [cairn, etcd] = ["/x/bin/cairn", "/x/bin/etcd"] as const;
  const npmScript = undefined;
  assert.ok(isInteractive(configOf(), { program: cairn, isTerminal: true, npmScript }));
  assert.ok(isInteractive(configOf(), { program: cairn, isTerminal: false, npmScript: "start" }));
  assert.ok(!isInteractive(configOf(), { program: cairn, isTerminal: false, npmScript }));
  assert.ok(!isInteractive(configOf(), { program: etcd, isTerminal: true, npmScript }));
  const logged = configOf("--log-outputs", "stdout");
  assert.ok(!isInteractive(logged, { program: cairn, isTerminal: true, npmScript: "start" }));
});
