// What --ssh does to a cluster that serves: the doctor, the plan of a restore, a restart, and the move to Cairn and back.
import { check, equal, match, say } from "../../test/framework/case.ts";
import { RESTART, RESTORE, SWITCH, saveFrom } from "./commands.ts";
import { requireAllRun, Site } from "./site.ts";
import { underLoad } from "./witness.ts";

export function moves(): Promise<void> {
  return Site.with({ server: "etcd" }, async (site) => {
    for (const server of ["cairn", "etcd"] as const) {
      const figures = await underLoad(site, async () => void (await site.run(SWITCH[server])));
      await requireAllRun(site, server);
      say(`to ${server}: ${figures}`);
      if (server === "cairn") await changeUnit(site);
    }
  });
}

/** A configuration tool rewrites the unit, and its new flag must reach the program of the switch. */
async function changeUnit(site: Site): Promise<void> {
  const { machine, client } = site.nodes[0]!;
  await machine.shell(
    "sed -i 's,^ExecStart=.*,& --quota-backend-bytes=3000000000,' /etc/systemd/system/etcd.service",
  );
  await site.run("cairn member restart --apply", 0, machine);
  equal(Number((await client.maintenance.status()).dbSizeQuota), 3e9, "the quota in the unit");
  await requireAllRun(site, "cairn");
}

export function servingCluster(): Promise<void> {
  return Site.with({ server: "cairn" }, async (site) => {
    const [first, , last] = site.nodes;
    await first!.client.kv.put("saved", "");
    await site.run(saveFrom(site));
    await first!.client.kv.put("later", "");
    const plan = await site.run(`${RESTORE.replace(" --accept-loss --apply", "")} --list-keys`);
    match(
      plan,
      /used here.*^Plan:.*cp3: stop.*restore cp1.*join cp3.*^Lost:.*later.*dry run.*--accept-loss --apply$/ms,
      "the plan",
    );
    for (const { name } of site.nodes)
      check(plan.includes(`/var/lib/etcd on ${name}`), `the data of ${name} is not listed`);
    match(
      await site.run(RESTORE.replace(" --accept-loss", ""), 1),
      /needs --accept-loss/,
      "a loss that nobody has accepted",
    );
    equal(
      await first!.machine.shell("find /var/lib -path '*/cairn-ssh*'"),
      "",
      "the copies of the snapshot that are left",
    );

    const report = site.start("cairn doctor --ssh cp1,cp2,cp3 --all");
    check((await report.ended) !== 2 && !report.output.includes("incomplete"), report.output);
    say(`restart: ${await underLoad(site, async () => void (await site.run(RESTART)))}`);

    // This CA's key is on each host, and not on the operator's machine.
    for (const { machine } of site.nodes)
      await machine.shell("cd /etc; cairn cert create-ca --dir tls; cairn cert issue one --dir tls --days 1");
    const renewal = await site.run(
      "cairn cert renew /etc/tls/one.crt --days 30 --ssh cp1,cp2,cp3 --apply -o json",
    );
    equal(renewal.match(/\[1\/1\] Replace/g)?.length, 3, renewal);

    await last!.machine.shell("ip link set eth0 down");
    for (const command of [RESTORE, RESTART])
      match(await site.run(command, 1), /cp3 cannot be reached.*Nothing was changed/s, command);
    const partial = site.start("cairn doctor --ssh cp1,cp3");
    await partial.ended;
    match(partial.output.replaceAll(/\s+/g, " "), /the host cp3 could not be read/, "the doctor");
    equal((await first!.client.kv.get("later")).kvs.length, 1, "the later write");
  });
}
