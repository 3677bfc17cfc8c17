// Goal: the journal's flags work from every source, and no output about the configuration contains a password.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseTarget } from "../node/postgres/url.ts";
import { hidePassword, hidePasswords } from "../node/process/hidden-passwords.ts";
import type { Config } from "./config.ts";
import { replicaName } from "./journal.ts";
import { type Outcome, parseConfig } from "./parse.ts";

function run(args: string[], environment: Record<string, string> = {}, file = ""): Outcome {
  return parseConfig({
    args: ["etcd", ...args],
    environment,
    readFile: () => file,
    defaultHost: () => ({ host: "192.0.2.7" }),
  });
}

function output(outcome: Outcome): string {
  return outcome.kind === "printed" ? outcome.stderr : JSON.stringify(outcome.logged.lines);
}

test("flags, variables and the file select the journal", () => {
  const url = "postgres://db/a";
  for (const outcome of [
    run(["--journal-url", url, "--journal-schema=one"]),
    run([], { ETCD_JOURNAL_URL: url, ETCD_JOURNAL_SCHEMA: "one" }),
    run(["--config-file=f"], {}, `journal-url: ${url}\njournal-schema: one`),
  ]) {
    assert(outcome.kind === "config");
    assert.deepEqual(outcome.config.journal, { url, schema: "one", durability: "standby" });
    assert.doesNotMatch(output(outcome), /is ignored with/);
  }
});

function configOf(outcome: Outcome): Config {
  assert(outcome.kind === "config");
  return outcome.config;
}

test("only a replica without peer URLs may choose its peer port", () => {
  const url = "journal-url=postgres://db/a";
  for (const [settings, expected] of [
    [[url], true],
    [["name=a"], false],
    [[url, "listen-peer-urls=http://localhost:2380"], false],
    [[url, "initial-advertise-peer-urls=http://192.0.2.1:2380"], false],
  ] as const) {
    const file = settings.map((setting) => setting.replace("=", ": ")).join("\n");
    for (const outcome of [
      run(settings.map((setting) => `--${setting}`)),
      run(["--config-file=f"], {}, file),
    ])
      assert.equal(configOf(outcome).mayChoosePeerPort, expected, file);
  }
});

test("replicas without a name get different ones, which survive a restart", () => {
  const name = (host: string, ...args: string[]): string =>
    replicaName(configOf(run(["--journal-url=postgres://db/a", ...args])), () => host);
  const clients = ["--listen-client-urls=http://localhost:1", "--advertise-client-urls=http://localhost:1"];
  assert.match(name("pod"), /^pod-[0-9a-f]{8}$/);
  assert.equal(name("pod"), name("pod", `--data-dir=${process.cwd()}/default.etcd/`));
  assert.equal(name("pod"), name("pod", "--initial-advertise-peer-urls=http://127.0.0.1:1"));
  for (const other of [name("other"), name("pod", "--data-dir=b"), name("pod", ...clients)])
    assert.notEqual(other, name("pod"));
  assert.equal(name("pod", "--initial-advertise-peer-urls=http://192.0.2.1:2380"), "192.0.2.1:2380");
  assert.equal(name("pod", "--name=a"), "a");
  assert.equal(
    replicaName(configOf(run([])), () => "pod"),
    "default",
  );
});

test("flags that contradict each other are rejected, and Raft's bootstrap flags are ignored", () => {
  const url = "--journal-url=postgres://db/a";
  for (const [outcome, kind, text] of [
    [run(["--journal-url="]), "failed", /--journal-url is empty/],
    [run(["--journal-durability=storage"]), "failed", /--journal-url is empty/],
    [run([url, "--force-new-cluster"]), "failed", /cairn journal recover/],
    [run(["--config-file=f"], {}, "journal-url: x\njournal-durability: none"), "failed", /single-copy/],
    [run(["--config-file=f", url], {}, "name: a"), "failed", /into the file/],
    [run(["--config-file=f"], { ETCD_JOURNAL_URL: "x" }, "name: a"), "failed", /into the file/],
    [run([url, "--initial-cluster=a=http://b:1"]), "config", /--initial-cluster is ignored/],
  ] as const) {
    assert.equal(outcome.kind, kind);
    assert.match(output(outcome), text);
  }
});

test("no part of a password is shown, however it is mistyped", () => {
  for (const middle of ["", ..."@/?&=:% \"'\\#,\n", "://", "password=", "?a=", "/?", "@h/"]) {
    const password = `SECRET${middle}SECRET`;
    const urls = [
      `postgres://u:${password}@h:1/d`,
      `postgresql://h:1/d?password=${password}`,
      `postgres://h?sslpassword=${password}`,
      `postgres://h?p%61ssword=${password}`,
      `postgres://h?passwor%64=${password}`,
      `postgres://h?pass=${password}`,
      `postgres://h?password:${password}`,
      `postgres://h/d;password=${password}`,
      `postgres://u:${password}%40h/d?port=1`.replace("@", ""),
      `postgres:/u:${password}@h/d`,
      `postgres//u:${password}@h/d`,
      `postgress://u:${password}@h/d`,
      `jdbc:postgresql://u:${password}@h/d`,
      `"postgres://u:${password}@h/d"`,
      `u:${password}@h/d`,
      `host=h password=${password}`,
    ];
    for (const url of urls) {
      for (const args of [
        ["--journal-url", url],
        [`-journal-url=${url}`],
        [url],
        [`--journal-url ${url}`],
        ["--journal-durability", url],
        ["--listen-client-urls", url],
        [`--snapshot-count=${url}`],
        [`--jornal-url=${url}`],
      ]) {
        assert.doesNotMatch(output(run(args)), /SECRET/);
        assert(hidePasswords(args).join().length <= args.join().length);
      }
      for (const name of [
        "ETCD_JOURNAL_URL",
        "ETCD_JORNAL_URL",
        "ETCD_JOURNAL_DURABILITY",
        "ETCD_LISTEN_PEER_URLS",
      ])
        assert.doesNotMatch(output(run([], { [name]: url })), /SECRET/);
      let shown: string;
      try {
        const { hosts, parameters } = parseTarget(url, {});
        shown = JSON.stringify([hosts, parameters["user"], parameters["dbname"]]);
      } catch (error) {
        shown = String(error);
      }
      assert.doesNotMatch(shown, /SECRET/, url);
    }
  }
  for (const args of [
    ["--journal-url", "host=h password=SECRET"],
    ["--journal-url", "host=h", "password=SECRET"],
    ["--journal-url", "postgres://u:SECRET", "SECRET", "SECRET@h/d"],
    ["--journal-url", "u:SECRET@h/d"],
    ["--discovery-password", "SECRET", "--discovery-user=u:SECRET"],
  ])
    assert.doesNotMatch(output(run(args)), /SECRET/);
  assert.equal(
    hidePassword("postgres://u:p@a:1,b:2/d?sslmode=require"),
    "postgres://u:*@a:1,b:2/d?sslmode=require",
  );
});

test("flags without a password stay unchanged, because the tools read them from the process title", () => {
  const args = [
    "--journal-url=postgres://u@a:1/d?password_file=/run/a&sslmode=require",
    "--initial-cluster=etcd@a=http://a:2380,etcd@b=http://b:2380",
    "--initial-cluster",
    "a=http://[::1]:2380,etcd@b=http://b:2380",
    "--data-dir=/var/a:b/etcd@a",
    "--listen-client-urls=unix://@a:0,unix://@b:0",
    "--advertise-client-urls=unix:///run/etcd@a/socket",
  ];
  assert.deepEqual(hidePasswords(args), args);
});
