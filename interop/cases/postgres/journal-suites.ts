// Reruns the API cases with a replica on PostgreSQL as the server under test, both as the leader and as a follower.
import { type Case, equal, type Suite, withServer } from "../../../test/framework/case.ts";
import { POSTGRES } from "../../../test/framework/needs.ts";
import { onJournal, withPostgres } from "../../../test/framework/peers/postgres.ts";
import { cases as authCases, mixedCluster } from "../api/auth.ts";
import { clientCases } from "../api/clientv3.ts";
import { differentialCase } from "../api/differential.ts";
import { apiserverCases } from "../kubernetes/apiserver.ts";

/** `--quick` runs the suite that covers most calls, on the replica that has to forward them. */
const QUICK = /follower, differential/;

function onReplica(role: "leader" | "follower", one: Case): Case {
  const name = `journal ${role}, ${one.name}`;
  return {
    ...one,
    name,
    longOnly: !QUICK.test(name),
    run: (settings) =>
      withPostgres(async (postgres) => {
        const subject = onJournal(settings.subject, postgres);
        const run = (): Promise<void> => one.run({ ...settings, subject, replica: role });
        await (role === "leader" ? run() : withServer(subject, { name: "first" }, run));
        equal(
          await postgres.sql("select max(seq) > 20 from cairn.log"),
          "t",
          "the case has used the journal",
        );
      }),
  };
}

const apiCases: readonly Case[] = [
  differentialCase,
  ...clientCases,
  // The other auth cases need Raft: they include etcd members, or start on an etcd data directory.
  ...authCases.filter(({ name }) => name.includes("every call")),
  {
    name: "auth: three members keep equal users, roles and keys",
    run: ({ subject }) => mixedCluster([subject, subject, subject]),
  },
  ...apiserverCases,
];

export const suite: Suite = {
  schedule: "weekly/postgres",
  needs: [POSTGRES],
  covers: ["src/member/journal/", "src/node/postgres/"],
};
export const cases: readonly Case[] = [
  ...apiCases.map((one) => onReplica("leader", one)),
  ...apiCases.filter(({ name }) => !name.includes("three members")).map((one) => onReplica("follower", one)),
];
