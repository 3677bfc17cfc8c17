// What --ssh does to a cluster that serves: the doctor, the plan of a restore, a restart, and the move to Cairn and back.
import { check, equal, match, say } from "../../test/framework/case.ts";
import { RESTART, RESTORE, SWITCH, saveFrom } from "./commands.ts";
import { requireAllRun, Site } from "./site.ts";
import { underLoad } from "./witness.ts";

export function moves(): Promise<void> {
  return Site.with("etcd", async (site) => {
    for (const server of ["cairn", "etcd"] as const) {
      const figures = await underLoad(site, async () => void (await site.run(SWITCH[server])));
      await requireAllRun(site, server);
      say(`to ${server}: ${figures}`);
    }
  });
}

export function servingCluster(): Promise<void> {
  return Site.with("cairn", async (site) => {
    const [first, , last] = site.nodes;
    await first!.client.kv.put("saved", "");
    await site.run(saveFrom(first!.url));
    await first!.client.kv.put("later", "");
    const plan = await site.run(`${RESTORE.replace(" --accept-loss --apply", "")} --list-keys`);
    match(
      plan,
      /used here.*^Plan:.*stop cp3.*restore cp1.*join cp3.*^Lost:.*later.*dry run.*--accept-loss --apply$/ms,
      "the plan",
    );
    for (const { name } of site.nodes)
      check(plan.includes(`/var/lib/etcd on ${name}`), `the data of ${name} is not listed`);
    match(
      await site.run(RESTORE.replace(" --accept-loss", ""), 1),
      /needs --accept-loss/,
      "a loss that nobody has accepted",
    );
    equal(await first!.box.shell("ls /var/lib/cairn-ssh"), "", "the copies of the snapshot that are left");

    const report = site.start("cairn doctor --ssh cp1,cp2,cp3 --all");
    await report.closed;
    check(report.code !== 2 && !report.output.includes("incomplete"), report.output);
    say(`restart: ${await underLoad(site, async () => void (await site.run(RESTART)))}`);

    for (const { box } of site.nodes)
      await box.shell(
        "cd /etc; PATH=/opt/cairn/bin:$PATH; cairn cert create-ca --dir tls; cairn cert issue one --dir tls --days 1",
      );
    const renewal = await site.run(
      "cairn cert renew /etc/tls/one.crt --days 30 --ssh cp1,cp2,cp3 --apply -o json",
    );
    equal(renewal.match(/\[1\/1\] Replace/g)?.length, 3, renewal);

    await last!.box.ip("link set eth0 down");
    for (const command of [RESTORE, RESTART])
      match(await site.run(command, 1), /cp3 cannot be reached.*Nothing was changed/s, command);
    const partial = site.start("cairn doctor --ssh cp1,cp3");
    await partial.closed;
    match(partial.output.replaceAll(/\s+/g, " "), /the host cp3 could not be read/, "the doctor");
    equal((await first!.client.kv.get("later")).kvs.length, 1, "the later write");
  });
}
