// Goal: a failed start logs the next steps beside the original error message.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Config } from "../../config/config.ts";
import { parseConfig } from "../../config/parse.ts";
import { withAdvice } from "./start-advice.ts";

function configOf(): Config {
  const outcome = parseConfig({
    args: ["etcd"],
    environment: {},
    readFile: () => "",
    defaultHost: () => ({ problem: "none" }),
  });
  assert(outcome.kind === "config");
  return outcome.config;
}

const STEPS: readonly (readonly [string, RegExp])[] = [
  ["listen tcp 127.0.0.1:2379: bind: address already in use", /port 2379.* --listen-client-urls and/],
  ["listen tcp [::1]:2380: bind: address already in use", /port 2380.* --listen-peer-urls and/],
  ["listen tcp 127.0.0.1:79: bind: permission denied", /below 1024/],
  [
    "listen tcp 10.9.9.9:2379: bind: cannot assign requested address",
    /^10\.9\.9\.9 is not an address of this host/,
  ],
  ["listen tcp: address 99999: invalid port", /65535/],
  ["listen unix /x/y: bind: no such file or directory", /directory of \/x\/y/],
  [`couldn't find local name "a" in the initial cluster configuration`, /a=URL/],
  [
    "--initial-cluster has a=http://b:1 but missing from --initial-advertise-peer-urls=http://c:1 (x)",
    /must match/,
  ],
];

test("each common error has its next step", () => {
  const config = configOf();
  for (const [error, step] of STEPS) {
    const fields = withAdvice({ error }, config);
    assert.equal(fields["error"], error);
    assert.match(String(fields["next-steps"]), step, error);
  }
  assert.deepEqual(withAdvice({ error: "else" }, config), { error: "else" });
  const advised = { error: STEPS[0]![0], "next-steps": ["x"] };
  assert.equal(withAdvice(advised, config), advised);
});
