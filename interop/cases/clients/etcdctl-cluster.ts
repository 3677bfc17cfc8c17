// The real etcdctl on three members, once through a follower and once through the leader. Each command must give the
// same output as with etcd, whichever member receives it. Also passes on a real etcd.
import { join } from "node:path";
import { type Case, check, equal, match, type Suite, withServer } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { type CommandResult, mustRun, runCommand } from "../../../test/framework/process/command.ts";
import type { ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

interface Session {
  readonly cluster: Cluster;
  /** The member that receives the commands. */
  readonly at: ClusterMember;
  readonly subject: ServerCommand;
  etcdctl(...args: string[]): Promise<string>;
  refused(...args: string[]): Promise<CommandResult>;
}

async function openSession(cluster: Cluster, at: ClusterMember, subject: ServerCommand): Promise<Session> {
  const program = [await peer("etcdctl"), ...at.server.clientFlags, "--command-timeout=30s"];
  return {
    cluster,
    at,
    subject,
    etcdctl: (...args) => mustRun([...program, ...args]),
    refused: async (...args) => {
      const result = await runCommand([...program, ...args]);
      check(result.code !== 0, `${args.join(" ")} must be rejected: ${result.stdout}`);
      return result;
    },
  };
}

const ID = "[0-9a-f]{1,16}";

async function endpoints({ etcdctl, cluster }: Session): Promise<void> {
  await etcdctl("put", "key", "value");
  const urls = cluster.members.map(({ server }) => server.clientUrl).sort();
  const health = (await etcdctl("endpoint", "health", "--cluster")).trim().split("\n");
  equal(
    health.map((line) => line.split(" is healthy: successfully committed proposal: took = ")[0]).sort(),
    urls,
    "health",
  );
  type Status = {
    Status: { header: { member_id: number }; leader: number; raftTerm: number; version: string };
  };
  const rows = JSON.parse(await etcdctl("endpoint", "status", "--cluster", "-w", "json")) as Status[];
  equal(rows.length, 3, "rows of endpoint status");
  equal(
    new Set(rows.map(({ Status }) => `${Status.leader} ${Status.raftTerm}`)).size,
    1,
    "leaders reported by the members",
  );
  equal(
    rows.filter(({ Status }) => Status.leader === Status.header.member_id).length,
    1,
    "members that report being the leader",
  );
  match(
    await etcdctl("endpoint", "status", "--cluster", "-w", "table"),
    /│ +true │ +false │/,
    "the leader's row",
  );
  await cluster.equalHashes();
  const hashes = JSON.parse(await etcdctl("endpoint", "hashkv", "--cluster", "-w", "json")) as {
    HashKV: { hash: number };
  }[];
  equal(new Set(hashes.map(({ HashKV }) => HashKV.hash)).size, 1, "hashes of hashkv --cluster");
  equal(
    (await etcdctl("defrag", "--cluster")).match(/Finished defragmenting etcd member/g)?.length,
    3,
    "defrag --cluster",
  );
  equal(await etcdctl("alarm", "list"), "", "alarm list");
  equal(await etcdctl("alarm", "disarm"), "", "alarm disarm");
}

async function members({ etcdctl, refused, cluster }: Session): Promise<void> {
  const listed = await etcdctl("member", "list");
  for (const { name, server } of cluster.members)
    match(
      listed,
      new RegExp(`^${ID}, started, ${name}, ${server.peerUrl}, ${server.clientUrl}, false$`, "m"),
      "member list",
    );
  const url = `http://127.0.0.1:${await freePort()}`;
  let added = "";
  await until(async () => {
    const result = await cluster.tryEtcdctl(["member", "add", "late", "--learner", "--peer-urls", url]);
    added = result.stdout;
    return result.code === 0;
  }, "member add --learner");
  const id = match(
    added,
    new RegExp(`^Member +(${ID}) added as learner to cluster +${ID}\n`),
    "member add",
  )[1]!;
  match(
    added,
    /\nETCD_NAME="late"\nETCD_INITIAL_CLUSTER="[^"]*late=http:[^"]*"\n/,
    "the environment printed by member add",
  );
  match(added, /\nETCD_INITIAL_CLUSTER_STATE="existing"\n/, "the cluster state printed by member add");
  match(
    await etcdctl("member", "list"),
    new RegExp(`${id}, unstarted, , ${url}, , true`),
    "an unstarted learner",
  );
  const early = await refused("member", "promote", id);
  match(
    early.stderr,
    /etcdserver: can only promote a learner member which is in sync with leader/,
    "member promote",
  );
  const twice = await refused("member", "add", "again", "--learner", "--peer-urls", url);
  // The id is computed from the URLs and the current second.
  match(
    twice.stderr,
    /etcdserver: (Peer URLs already exists|member ID already exist)/,
    "a second member at the same URL",
  );
  const moved = `http://127.0.0.1:${await freePort()}`;
  match(
    await etcdctl("member", "update", id, "--peer-urls", moved),
    /^Member +[0-9a-f]+ updated in cluster/,
    "update",
  );
  match(
    await etcdctl("member", "list"),
    new RegExp(`${id}, unstarted, , ${moved}, , true`),
    "an updated learner",
  );
  match(
    await etcdctl("member", "remove", id),
    new RegExp(`^Member +${id} removed from cluster +${ID}\n`),
    "remove",
  );
  match(
    (await refused("member", "remove", id)).stderr,
    /etcdserver: member not found/,
    "member remove twice",
  );
  match(
    (await refused("member", "promote", id)).stderr,
    /etcdserver: member not found/,
    "member promote of an unknown id",
  );
}

async function leases({ etcdctl, refused }: Session): Promise<void> {
  const id = match(
    await etcdctl("lease", "grant", "600"),
    /^lease ([0-9a-f]{16}) granted/,
    "lease grant",
  )[1]!;
  await etcdctl("put", "leased", "x", "--lease", id);
  match(await etcdctl("lease", "keep-alive", "--once", id), /keepalived with TTL\(600\)/, "lease keep-alive");
  match(
    await etcdctl("lease", "timetolive", id, "--keys"),
    /attached keys\(\[leased\]\)/,
    "lease timetolive",
  );
  match(await etcdctl("lease", "list"), new RegExp(`found 1 leases\n${id}`), "lease list");
  equal(await etcdctl("lease", "revoke", id), `lease ${id} revoked\n`, "lease revoke");
  match(await etcdctl("lease", "timetolive", id), /already expired/, "timetolive of a revoked lease");
  const late = await refused("lease", "keep-alive", "--once", id);
  match(late.stderr, /etcdserver: requested lease not found/, "keep-alive of a revoked lease");
}

async function downgrades({ etcdctl, refused }: Session): Promise<void> {
  match(
    await etcdctl("downgrade", "validate", "3.6"),
    /Downgrade validate success, cluster version 3\.7/,
    "validate",
  );
  const wrong = await refused("downgrade", "validate", "3.4");
  match(wrong.stderr, /etcdserver: invalid downgrade target version/, "downgrade by three versions");
  match(
    await etcdctl("downgrade", "enable", "3.6"),
    /Downgrade enable success, cluster version 3\.7/,
    "enable",
  );
  // The leader lowers the version at its next check, which may come before the cancellation.
  match(await etcdctl("downgrade", "cancel"), /Downgrade cancel success, cluster version 3\.[67]/, "cancel");
}

async function copies({ etcdctl, subject }: Session): Promise<void> {
  const dir = makeRunDir("etcdctl-cluster");
  try {
    const file = join(dir, "backup.db");
    match(await etcdctl("snapshot", "save", file), /Snapshot saved at/, "snapshot save");
    const status = await mustRun([await peer("etcdutl"), "snapshot", "status", file, "-w", "json"]);
    check((JSON.parse(status) as { totalKey: number }).totalKey > 0, "the backup has keys");
  } finally {
    removeRunDir(dir);
  }
  await withServer(subject, {}, async (mirror) => {
    const program = [await peer("etcdctl"), ...mirror.clientFlags];
    const mirroring = etcdctl("make-mirror", mirror.endpoint, "--max-txn-ops", "8").catch(() => undefined);
    await etcdctl("put", "mirrored", "late");
    await until(
      async () => (await mustRun([...program, "get", "mirrored", "--print-value-only"])) === "late\n",
      "the mirror has the newest key",
    );
    equal(
      await mustRun([...program, "get", "key", "--print-value-only"]),
      "value\n",
      "an older key in the mirror",
    );
    void mirroring;
  });
}

async function concurrency({ etcdctl }: Session): Promise<void> {
  equal(await etcdctl("lock", "l", "echo", "held"), "held\n", "lock runs its command");
}

async function moves({ cluster, refused }: Session): Promise<void> {
  const leader = await cluster.leader();
  const follower = cluster.members.find(({ name }) => name !== leader.name)!;
  const id = await cluster.idOf(follower.name);
  const asked = await cluster.etcdctlAt(follower, ["move-leader", id]);
  match(asked.stderr, /no leader endpoint given at/, "move-leader without the leader's endpoint");
  match(
    (await refused("move-leader", "123")).stderr,
    /no leader endpoint given|etcdserver: bad leader transferee/,
    "move-leader to an unknown id",
  );
  const moved = await cluster.etcdctlAt(leader, ["move-leader", id]);
  match(moved.stdout, new RegExp(`Leadership transferred from ${ID} to ${id}`), "move-leader");
}

function through(kind: "leader" | "follower"): Case {
  return {
    name: `etcdctl on three members, through ${kind === "leader" ? "the leader" : "a follower"}: endpoints, members, leases, downgrade, copies`,
    longOnly: kind === "leader",
    limitMs: 300_000,
    run: ({ subject }) =>
      withCluster(times(3, subject), async (cluster) => {
        for (const body of [endpoints, members, leases, downgrades, concurrency, copies, moves]) {
          const leader = await cluster.leader();
          const follower = cluster.members.find(({ name }) => name !== leader.name)!;
          await body(await openSession(cluster, kind === "leader" ? leader : follower, subject));
        }
      }),
  };
}

export const suite: Suite = {
  schedule: "weekly/api",
  covers: ["src/cli/", "src/tools/etcdctl/", "src/member/membership/"],
};
export const cases: readonly Case[] = [through("follower"), through("leader")];
