// Replays the data-driven traces of etcd-io/raft on core/raft: whole clusters with every message, log line
// and Ready. They are read from the version of the Go module that the real etcd is built with.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type Directive, parseDirectives } from "../../../src/base/testing/datadriven.ts";
import { ConfChangeEnv } from "../../../src/core/raft/testing/confchange.ts";
import { interact } from "../../../src/core/raft/testing/interaction.ts";
import { InteractionEnv } from "../../../src/core/raft/testing/interaction-env.ts";
import { runQuorum } from "../../../src/core/raft/testing/quorum.ts";
import { type Case, check, type Suite } from "../../../test/framework/case.ts";
import { goModuleDir } from "../../../test/framework/process/go-module.ts";

type Runner = (directive: Directive) => string;

function firstDifference(path: string, run: Runner): string | undefined {
  for (const directive of parseDirectives(readFileSync(path, "utf8"))) {
    const output = run(directive);
    const actual = output.endsWith("\n") ? output : `${output}\n`;
    if (actual === directive.expected) continue;
    return `${path}:${directive.line} ${directive.command}\n--- etcd\n${directive.expected}--- ours\n${actual}`;
  }
  return undefined;
}

function traces(kind: string, testdata: string, newRunner: () => Runner): Case {
  return {
    name: `raft traces: every ${kind} trace gives etcd's output`,
    async run() {
      const folder = join(await goModuleDir("interop/go", "go.etcd.io/raft/v3"), testdata);
      const names = readdirSync(folder).filter((name) => name.endsWith(".txt"));
      check(names.length > 0, `${folder} contains no traces`);
      const differences = names.flatMap((name) => firstDifference(join(folder, name), newRunner()) ?? []);
      check(differences.length === 0, differences.join("\n"));
      console.log(`        ${names.length} traces`);
    },
  };
}

export const suite: Suite = { schedule: "weekly/api", covers: ["src/core/raft/"] };
export const cases: readonly Case[] = [
  traces("interaction", "testdata", () => {
    const env = new InteractionEnv();
    return (directive) => interact(env, directive);
  }),
  traces("confchange", "confchange/testdata", () => {
    const env = new ConfChangeEnv();
    return (directive) => env.run(directive);
  }),
  traces("quorum", "quorum/testdata", () => runQuorum),
];
