// Real Ansible runs the manual's play, and runs each command on all hosts at once, as it does without `serial`.

import { equal, say } from "../../test/framework/case.ts";
import { documented } from "../../test/framework/documented.ts";
import { until } from "../../test/framework/until.ts";
import { SWITCH } from "./commands.ts";
import { EXECUTABLE } from "./machine.ts";
import { NAMES, PASSWORD, requireAllRun, type Server, Site } from "./site.ts";
import { underLoad } from "./witness.ts";

/** Returns the number of tasks that have changed something, on each host. */
async function play(site: Site, text: string, flags = ""): Promise<number[]> {
  site.operator.write("/var/lib/play.yaml", text);
  const output = await site.run(
    `env ETCDCTL_USER=root:${PASSWORD} ansible-playbook -i hosts play.yaml ${flags}`,
  );
  return [...output.matchAll(/^cp\d +: ok=\d+ +changed=(\d+)/gm)].map(([, count]) => Number(count));
}

function atOnce(site: Site, command: string): Promise<number[]> {
  const task = {
    command: `/opt/cairn/bin/${command} --user root:${PASSWORD} -o json`,
    register: "result",
    changed_when: "(result.stdout | from_json).changed",
  };
  return play(site, JSON.stringify([{ hosts: "etcd", become: true, gather_facts: false, tasks: [task] }]));
}

export function ansible(rounds: number): Promise<void> {
  return Site.with({ server: "cairn", hasLogins: true }, async (site) => {
    site.operator.write(
      "/var/lib/hosts",
      `[etcd]\n${NAMES.join("\n")}\n[etcd:vars]\nansible_python_interpreter=/usr/bin/python3\n`,
    );
    const expect = async (
      what: string,
      run: () => Promise<number[]>,
      changes: readonly number[],
    ): Promise<void> =>
      say(
        `${what}: ${await underLoad(site, async () => equal(await run(), [...changes], `the changes of ${what}`), { areAllMembers: what !== "join" })}`,
      );
    for (let round = 0; round < rounds; round++) {
      const server: Server = round % 2 === 0 ? "etcd" : "cairn";
      // The cluster shrinks to its first member, so that two nodes join at once.
      const [first, ...rest] = site.nodes;
      for (const node of rest) {
        const { header } = await node.client.maintenance.status();
        // etcd refuses until the members have been connected for five seconds, and never responds if an election drops the change.
        const isRemoved = () =>
          first!.client.cluster
            .memberRemove(header!.memberId, { timeoutMillis: 10_000 })
            .then(Boolean, (error) => /not found/.test(`${error}`));
        await until(isRemoved, `the removal of ${node.name}`, 60_000, 500);
        await site.wipe(node);
      }
      const join = () => atOnce(site, `cairn member join --endpoints ${first!.url} --apply`);
      await expect("join", join, [0, 1, 1]);
      await expect("a second join", join, [0, 0, 0]);
      await expect("restart", () => atOnce(site, "cairn member restart --apply"), [1, 1, 1]);
      const move = () => atOnce(site, SWITCH[server].replace(/ --ssh \S+/, ""));
      await expect(`switch ${server}`, move, [1, 1, 1]);
      await expect("a second switch", move, [0, 0, 0]);
      await requireAllRun(site, server);
    }
    const upgrade = () =>
      play(site, documented("automation.md", "A rolling upgrade with Ansible", "yaml"), "-e executable=new");
    site.operator.write("/var/lib/new", `${EXECUTABLE}# Another build.\n`);
    await expect("the upgrade", upgrade, [2, 2, 2]);
    await expect("a second upgrade", upgrade, [0, 0, 0]);
  });
}
