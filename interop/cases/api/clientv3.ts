// Runs the Go program of interop/go/clientv3 against the server under test, with and without TLS. The program
// prints its own list of cases.
import { restoreInPlace } from "../../lib/backup.ts";
import { type Case, check, withServer } from "../../lib/case.ts";
import { runCommand, tail } from "../../lib/process/command.ts";
import { peer } from "../../peers.ts";

function suite(tls: boolean, isRestored = false): Case {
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

export const clientCases: readonly Case[] = [suite(false), suite(true)];
export const restoredClientCase: Case = suite(false, true);
