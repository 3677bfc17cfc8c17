// Runs the Go program of interop/go/clientv3 against the server under test, with and without TLS. The program
// prints its own list of cases.
import { restoreInPlace } from "../../../test/framework/backup.ts";
import { type Case, check, type Suite, withServer } from "../../../test/framework/case.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { runCommand, tail } from "../../../test/framework/process/command.ts";

function caseOf(tls: boolean, isRestored = false): Case {
  return {
    name: `clientv3: etcd's Go client and its packages${tls ? " under TLS" : ""}${isRestored ? " on a restored cluster" : ""}`,
    longOnly: isRestored || !tls,
    run: ({ subject, replica }) =>
      withServer(subject, { tls, name: "tested" }, async (server) => {
        if (isRestored) await restoreInPlace(server);
        const certificates = server.options.tls;
        const argv = [await peer("clientv3-suite"), "-endpoint", server.clientUrl];
        argv.push("-name=tested", `-follower=${replica === "follower"}`);
        if (certificates !== undefined) {
          argv.push(
            "-cacert",
            certificates.ca,
            "-cert",
            certificates.clientCert,
            "-key",
            certificates.clientKey,
          );
        }
        const result = await runCommand(argv, { timeoutMs: 170_000 });
        const failures = result.stdout.split("\n").filter((line) => line.startsWith("FAILED"));
        check(
          result.code === 0,
          failures.length > 0 ? failures.join("\n") : tail(result.stdout + result.stderr),
        );
        console.log(`        ${tail(result.stdout, 1)}`);
      }),
  };
}

export const clientCases: readonly Case[] = [caseOf(false), caseOf(true)];

export const suite: Suite = {
  schedule: "weekly/api",
  covers: ["src/service/", "src/core/lease/", "src/member/watch/", "src/server/grpc/"],
};
export const cases: readonly Case[] = [...clientCases, caseOf(false, true)];
