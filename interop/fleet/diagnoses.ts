// Puts faults of the doctor's campaign on one node of a real site, and judges the causes that `cairn doctor --ssh` names.
import { randomBytes } from "node:crypto";
import { SeededRandom } from "../../src/sim/random.ts";
import type { FindingId } from "../../src/tools/host/finding-ids.ts";
import { equal } from "../../test/framework/case.ts";
import { until } from "../../test/framework/until.ts";
import { DATA, NAMES, type Node, type Server, Site } from "./site.ts";

type Fault = {
  readonly name: string;
  /** Any of them names the fault, and no other may be called a cause. */
  readonly causes: readonly FindingId[];
  inject(node: Node, site: Site): Promise<unknown>;
};

type Finding = { id: FindingId; subject?: string; severity: string; summary: string } & Record<
  "isCause" | "isEffect",
  boolean
>;

const RESTART = "systemctl restart --no-block etcd";
const firewall = (...rules: string[]): string =>
  `nft 'add table ip filter; add chain ip filter input { type filter hook input priority 0; }; ${rules.map((rule) => `add rule ip filter input ${rule} drop`).join("; ")}'`;

/** Runs the script, and waits until the member has stopped serving. */
function stopping(script: string): Fault["inject"] {
  return async (node, site) => {
    await node.machine.shell(script);
    await until(async () => !(await site.serves(node)), `${node.name} to fail`, 60_000, 200);
  };
}

/** Writes until the node rejects a write. */
function fill({ client }: Node): Promise<unknown> {
  const put = () => client.kv.put(`reports/${randomBytes(4).toString("hex")}`, randomBytes(1 << 19));
  return until(() => put().then(() => false, Boolean), "a rejected write", 120_000, 0);
}

const FAULTS: readonly Fault[] = [
  {
    name: "the process is killed",
    causes: ["member.down", "member.cannot-start"],
    inject: stopping("systemctl kill -s KILL etcd; systemctl stop etcd"),
  },
  {
    name: "a firewall blocks the peer port",
    causes: ["net.partition", "net.peer-path", "net.link-down"],
    inject: stopping(firewall("tcp dport 2380", "tcp sport 2380")),
  },
  {
    name: "large packets are lost",
    causes: ["net.mtu"],
    inject: ({ machine }) =>
      machine.shell(
        firewall("tcp dport 2379-2380 ip length gt 1200", "tcp sport 2379-2380 ip length gt 1200"),
      ),
  },
  {
    name: "the disk is full",
    causes: ["disk.full"],
    async inject(node, site) {
      await node.machine.shell(`systemctl stop etcd; cp -a ${DATA} moved; mount -t tmpfs -o size=200m tmpfs ${DATA}
cp -a moved/. ${DATA}; rm -r moved; systemctl start etcd; cat /dev/zero >${DATA}/dump.tar || true`);
      await site.untilHealthy();
      await fill(node);
    },
  },
  {
    name: "keys fill its quota",
    causes: ["db.nospace", "config.differs"],
    async inject(node, site) {
      await node.machine.shell(
        `echo ETCD_QUOTA_BACKEND_BYTES=${16 << 20} >>/etc/default/etcd; systemctl restart etcd`,
      );
      await site.untilHealthy();
      await fill(node);
    },
  },
  {
    name: "a flag is misspelt",
    causes: ["member.cannot-start"],
    inject: stopping(
      `sed -i '/^ExecStart=/s/$/ --snapshot-cuont=5000/' /etc/systemd/system/etcd.service; systemctl daemon-reload; ${RESTART}`,
    ),
  },
  {
    name: "a certificate is truncated",
    causes: ["member.cannot-start"],
    inject: stopping(`truncate -s 200 /etc/etcd/member.crt; ${RESTART}`),
  },
  {
    name: "the machine has lost the member's address",
    // The peers also reject its certificate, which lacks the new address.
    causes: ["member.cannot-start", "member.peer-url", "tls.peer"],
    async inject(node, site) {
      const { address } = node.machine;
      const other = `${address}0`;
      await site.operator.shell(`sed -i 's/^${address} /${other} /' /etc/hosts`);
      await stopping(`ip address flush dev eth0; ip address add ${other}/24 dev eth0; ${RESTART}`)(
        node,
        site,
      );
    },
  },
  {
    name: "the data directory is wiped",
    causes: ["member.wiped", "data.directory-lost"],
    inject: stopping(`systemctl stop etcd; rm -r ${DATA}/*; ${RESTART}`),
  },
  {
    name: "the data belongs to root",
    causes: ["member.cannot-start", "disk.lock"],
    inject: stopping(
      `systemctl stop etcd; chown -R root ${DATA}/member; chmod 700 ${DATA}/member; ${RESTART}`,
    ),
  },
];

/** Returns what is wrong with the report. */
async function diagnose(site: Site, fault: Fault, node: Node): Promise<string[]> {
  for (let at = 0; at < 20; at++) await node.client.kv.put(`app/${at}`, "value");
  await fault.inject(node, site);
  const job = site.start(`cairn doctor --ssh ${NAMES} --output json 2>/dev/null`);
  const code = await job.ended;
  const { verdict, findings } = JSON.parse(job.output) as { verdict: string; findings: Finding[] };
  const roots = findings.filter(({ severity, isEffect }) => severity !== "info" && !isEffect);
  const label = ({ id, subject }: Finding): string => [id, subject].filter(Boolean).join(" ");
  const isRight = ({ id, subject = "", summary }: Finding): boolean =>
    fault.causes.includes(id) && (id.startsWith("db.") || `${subject} ${summary}`.includes(node.name));
  console.log(`${fault.name} on ${node.name}: ${roots.map(label).join(", ")}\n  ${verdict}`);
  return [
    ...(code === 1 && roots[0] !== undefined && isRight(roots[0]) ? [] : ["it is not the first finding"]),
    ...roots.flatMap((one) => (one.isCause && !isRight(one) ? `${label(one)} is called a cause` : [])),
  ].map((miss) => `${fault.name}: ${miss}`);
}

export async function diagnoses(server: Server, seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const misses: string[] = [];
  for (const fault of FAULTS)
    misses.push(...(await Site.with({ server }, (site) => diagnose(site, fault, random.pick(site.nodes)))));
  equal(misses, [], "the misses");
}
