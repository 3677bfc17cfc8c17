// Runs h2spec against the client port of the server under test, with and without TLS. Every case must pass.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, check, equal, type Suite, withServer } from "../../../test/framework/case.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { runCommand, tail } from "../../../test/framework/process/command.ts";

/** Names of the failed cases, with their section. */
function failuresOf(report: string): string[] {
  const failed: string[] = [];
  for (const block of report.matchAll(
    /<testcase package="([^"]*)" classname="([^"]*)"[^>]*>([\s\S]*?)<\/testcase>/g,
  )) {
    if (block[3]!.includes("<failure") || block[3]!.includes("<error"))
      failed.push(`${block[1]}: ${block[2]}`);
  }
  return failed;
}

/** h2spec can test the stream limit only when there is one. */
const LIMITED = ["--max-concurrent-streams", "100"];
/** h2spec cannot send a client certificate. When a flag is repeated, the last one counts. */
const NO_CLIENT_CERTIFICATE = ["--trusted-ca-file", "", "--client-cert-auth=false"];

export const suite: Suite = {
  schedule: "weekly/api",
  covers: ["src/server/", "src/node/http2/", "src/node/listener/"],
};
export const cases: readonly Case[] = [false, true].map((tls) => ({
  name: `h2spec${tls ? " under TLS" : ""}: generic, http2 and hpack cases pass on the client port`,
  limitMs: 600_000,
  run: ({ subject }) =>
    withServer(
      subject,
      { tls, extra: tls ? [...LIMITED, ...NO_CLIENT_CERTIFICATE] : LIMITED },
      async (server, dir) => {
        const report = join(dir, "h2spec.xml");
        const argv = [
          await peer("h2spec"),
          "-h",
          "127.0.0.1",
          "-p",
          `${server.clientPort}`,
          "-o",
          "10",
          "-j",
          report,
          ...(tls ? ["-t", "-k"] : []),
        ];
        const result = await runCommand([...argv, "generic", "http2", "hpack"], { timeoutMs: 500_000 });
        const summary = /\d+ tests, \d+ passed, \d+ skipped, \d+ failed/.exec(result.stdout);
        check(summary !== null, tail(result.stdout + result.stderr));
        console.log(`        ${summary![0]}`);
        equal(failuresOf(readFileSync(report, "utf8")), [], "failed cases");
        check(summary![0].includes(" 0 skipped"), "h2spec skipped cases");
        equal(await server.httpStatus("/health"), 200, "health after the h2spec run");
      },
    ),
}));
