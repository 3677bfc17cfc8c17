// Times `cairn restore --ssh` beside the steps of Kubernetes' guide "Operating etcd clusters" as a script, on one site. Each
// ends when all three members serve.
import { randomBytes } from "node:crypto";
import { equal, say } from "../../test/framework/case.ts";
import { median } from "../../test/framework/statistics.ts";
import { RESTORE, saveFrom } from "./commands.ts";
import { ETCD_PROGRAMS } from "./machine.ts";
import { DATA, peerUrlOf, type Server, Site } from "./site.ts";

const [KEYS, VALUE_BYTES, KEYS_PER_WRITE, PAIRS] = [50_000, 4000, 100, 3];

export async function followGuide(site: Site): Promise<void> {
  for (const { name } of site.nodes) await site.run(`ssh ${name} sudo systemctl stop etcd`);
  for (const { name, url } of site.nodes) {
    const flags = `--data-dir ${DATA} --name ${name} --initial-cluster ${site.initialCluster} --initial-advertise-peer-urls ${peerUrlOf(url)}`;
    const restore = `mv ${DATA} ${DATA}.old && ${ETCD_PROGRAMS}/etcdutl snapshot restore snapshot.db ${flags} --bump-revision 1000000000 --mark-compacted`;
    await site.run(`scp snapshot.db ${name}:`);
    await site.run(`ssh ${name} "sudo sh -c '${restore} && chown -R etcd:etcd ${DATA}'"`);
  }
  for (const { name } of site.nodes) await site.run(`ssh ${name} sudo systemctl start --no-block etcd`);
}

export function restoreTime(server: Server): Promise<void> {
  return Site.with({ server }, async (site) => {
    const { client } = site.nodes[0]!;
    for (let at = 0; at < KEYS; at += KEYS_PER_WRITE)
      await Promise.all(
        Array.from({ length: KEYS_PER_WRITE }, (_, n) =>
          client.kv.put(`/registry/${at + n}`, randomBytes(VALUE_BYTES)),
        ),
      );
    await site.run(saveFrom(site));
    const secondsOf = async (restore: () => Promise<unknown>): Promise<number> => {
      await client.kv.put("accident", "");
      const began = performance.now();
      await restore();
      await site.untilHealthy();
      const seconds = (performance.now() - began) / 1000;
      for (const node of site.nodes) {
        equal(
          (await node.client.kv.get("\0", { fromKey: true, countOnly: true })).count,
          KEYS,
          `the keys of ${node.name}`,
        );
        await node.machine.shell(`rm -rf ${DATA}.old ${DATA}/member.* admin/snapshot.db; sync`);
      }
      return seconds;
    };
    const [ours, theirs]: [number[], number[]] = [[], []];
    for (let pair = 0; pair < PAIRS; pair++) {
      ours.push(await secondsOf(() => timedRestore(site)));
      theirs.push(await secondsOf(() => followGuide(site)));
    }
    say(
      `${server}: one command ${median(ours).toFixed(1)} s; the guide's steps, scripted, ${median(theirs).toFixed(1)} s`,
    );
  });
}

/** Prints the time until the plan, and that of each of its steps. */
async function timedRestore(site: Site): Promise<void> {
  const job = site.start(`${RESTORE} --again`);
  const times = [performance.now()];
  const steps = (): string[] => job.output.match(/(?<=^\[\d+\/\d+\] )[^.]*/gm) ?? [];
  job.onOutput(() =>
    times.push(
      ...steps()
        .slice(times.length - 1)
        .map(() => performance.now()),
    ),
  );
  equal(await job.ended, 0, "the exit code of the restore");
  times.push(performance.now());
  say(
    ["Look and plan", ...steps()]
      .map((step, at) => `${step} ${((times[at + 1]! - times[at]!) / 1000).toFixed(1)} s`)
      .join("; "),
  );
}
