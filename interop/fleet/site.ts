// Three nodes as operators run them, and the operator's machine: real systemd with the shipped unit, sshd, sudo, mutual
// TLS, and optionally logins. The operator's ssh knows these nodes and no other host.
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { ServiceClient } from "../../src/client/services/service-client.ts";
import { httpGet } from "../../src/client/transport/http-get.ts";
import { check, equal } from "../../test/framework/case.ts";
import { createLan, ip, type Lan, RUNNER, removeLan } from "../../test/framework/namespaces.ts";
import { NETWORK, type Need, programs } from "../../test/framework/needs.ts";
import { makeRunDir, projectRoot, removeRunDir } from "../../test/framework/paths.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { SYSTEMD } from "../../test/framework/systemd.ts";
import { until } from "../../test/framework/until.ts";
import { type Job, Machine } from "./machine.ts";

export type Server = "etcd" | "cairn";
export const NAMES = ["cp1", "cp2", "cp3"];
export const DATA = "/var/lib/etcd";
/** On the operator's machine: the CA with its key, and the client's certificate. */
export const KEYS = "/mnt/keys";
export const PASSWORD = "secret";
export const SITE: readonly Need[] = [...NETWORK, ...SYSTEMD, ...programs("sshd", "ssh", "sudo", "flock")];

const SSHD =
  "HostKey /etc/ssh/key\nAuthorizedKeysFile /etc/ssh/key.pub\nUsePAM no\nPasswordAuthentication no\nPidFile none\nSubsystem sftp internal-sftp\n";

export type Setup = {
  /** Without one, the hosts are bare, and have neither a member nor its user. */
  readonly server: Server | undefined;
  /** The operator has this single executable. The hosts then have no Cairn, except for `installed`. */
  readonly executable?: string | undefined;
  readonly installed?: string;
  /** The number of hosts beyond the three of NAMES. They are bare. */
  readonly spares?: number;
  /** root has a password, and no certificate names a user. */
  readonly hasLogins?: boolean;
  /** The directory of another build's programs. */
  readonly programs?: string | undefined;
};

export type Node = {
  readonly name: string;
  readonly url: string;
  readonly machine: Machine;
  client: ServiceClient;
};

export class Site {
  readonly directory = makeRunDir("fleet");
  /** The hosts that have a member. */
  readonly nodes: Node[] = [];
  readonly hasLogins: boolean;
  /** What has been typed on any machine. */
  readonly jobs: Job[] = [];
  operator!: Machine;
  tls!: { readonly ca: string; readonly cert: string; readonly key: string };
  readonly #machines = new Map<string, Machine>();
  #names: readonly string[] = [];
  #boots = 0;
  readonly #lan: Lan;

  private constructor(lan: Lan, hasLogins: boolean) {
    this.#lan = lan;
    this.hasLogins = hasLogins;
  }

  /** Runs `body` with a cluster that serves. */
  static async with<T>(setup: Setup, body: (site: Site) => Promise<T>): Promise<T> {
    const site = new Site(await createLan(), setup.hasLogins ?? false);
    try {
      await site.#build(setup);
      return await body(site);
    } catch (error) {
      for (const { command, output } of site.jobs.slice(-4))
        console.log(`--- ${command}\n${output.slice(-6000)}`);
      for (const { name, machine } of site.nodes)
        console.log(
          `--- the log of ${name}\n${await machine.shell("journalctl -u etcd -n 8 -o cat | cut -c1-300").catch(String)}`,
        );
      throw error;
    } finally {
      for (const { client } of site.nodes) client.close();
      await Promise.all(site.#machines.values().map((machine) => machine.close()));
      await removeLan(site.#lan);
      removeRunDir(site.directory);
    }
  }

  /** The address at which the machines reach this process. */
  get address(): string {
    return this.#lan.address(RUNNER);
  }

  /** Starts a shell command. A command that asks for a password gets it. */
  start(command: string, on = this.operator, variables: Readonly<Record<string, string>> = {}): Job {
    const job = on.start(command, `${PASSWORD}\n`, variables);
    this.jobs.push(job);
    return job;
  }

  /** Returns both outputs together. */
  async run(command: string, code = 0, on = this.operator): Promise<string> {
    const job = this.start(command, on);
    equal(await job.ended, code, `the exit code of ${command}`);
    return job.output;
  }

  /** The flags with which etcdctl reaches a node from the operator's machine. */
  etcdctlFlags({ url }: Node): string {
    const files = `--cacert ${KEYS}/ca.crt --cert ${KEYS}/client.crt --key ${KEYS}/client.key`;
    return `--endpoints ${url} ${files}${this.hasLogins ? ` --user root:${PASSWORD}` : ""}`;
  }

  /** Whether the node's member responds to a linearizable request as a voter. */
  async serves({ client }: Node): Promise<boolean> {
    return await client.cluster.memberList({ timeoutMillis: 3000 }).then(
      ({ header, members }) => members.some(({ id, isLearner }) => id === header!.memberId && !isLearner),
      () => false,
    );
  }

  async serverOf({ url }: Node): Promise<Server> {
    const page = await httpGet(`${url}/metrics`, 10_000, this.tls);
    check(page.ok && page.code === 200, `${url} serves no metrics`);
    return page.ok && /^cairn_/m.test(page.body) ? "cairn" : "etcd";
  }

  async untilHealthy(nodes: readonly Node[] = this.nodes): Promise<void> {
    for (const node of nodes) await until(() => this.serves(node), `${node.name} to serve`, 60_000, 50);
  }

  /** Stops the member, and empties its disk. */
  async wipe({ machine }: Node): Promise<void> {
    await machine.shell(`systemctl kill -s KILL etcd || true; systemctl stop etcd; rm -rf ${DATA}/*`);
  }

  host(name: string): Machine {
    return this.#machines.get(name)!;
  }

  /** Replaces a host with a bare one, which has the same name, address and host key. */
  async reinstall(name: string): Promise<void> {
    await this.host(name).close();
    await ip([], `link delete ${this.#lan.bridge}-${this.#names.indexOf(name) + 1}`).catch(() => {});
    await this.#startSshd(await this.#boot(name, undefined), true);
    // The others would go on sending to the old interface.
    for (const machine of this.#machines.values())
      if (!machine.isOff) await machine.shell("ip neigh flush all");
    await ip([], "neigh flush all");
  }

  /** Makes these hosts the `nodes`, after `cairn cluster` has changed the members. */
  useMembers(names: readonly string[], tls = this.tls): void {
    this.tls = tls;
    const old = this.nodes.splice(0);
    for (const machine of names.map((name) => this.host(name))) {
      const url = `https://${machine.address}:2379`;
      const kept = old.find((node) => node.machine === machine);
      this.nodes.push(
        kept ?? { name: machine.name, url, machine, client: new ServiceClient({ endpoints: [url], tls }) },
      );
    }
    for (const node of old) if (!this.nodes.includes(node)) node.client.close();
  }

  async #boot(name: string, programs: string | undefined): Promise<Machine> {
    const directory = join(this.directory, `${name}-${this.#boots++}`);
    const machine = await Machine.boot(name, this.#lan, this.#names.indexOf(name) + 1, directory, programs);
    this.#machines.set(name, machine);
    const hosts = this.#names.map((one, at) => `${this.#lan.address(at + 1)} ${one}\n`);
    machine.write("/etc/hosts", `127.0.0.1 localhost\n${hosts.join("")}`);
    return machine;
  }

  async #startSshd(machine: Machine, isBare: boolean): Promise<void> {
    machine.write("/etc/ssh/key", this.operator.read("/root/.ssh/id_ed25519"), 0o600);
    machine.write("/etc/ssh/key.pub", this.operator.read("/root/.ssh/id_ed25519.pub"));
    machine.write("/etc/ssh/sshd_config", SSHD);
    machine.write(
      "/etc/systemd/system/ssh.service",
      "[Service]\nExecStart=/usr/sbin/sshd -D -e\nKillMode=process\n",
    );
    if (isBare) await machine.shell("sed -i /^etcd:/d /etc/passwd /etc/group; sed -i /^etcd:/d /etc/gshadow");
    await machine.shell("systemctl daemon-reload; systemctl start ssh");
    const listens = async () => (await machine.shell("ss -Hltn sport = 22")) !== "";
    await until(listens, `the sshd of ${machine.name}`, 30_000, 20);
  }

  async #build({
    server,
    executable,
    installed,
    spares = 0,
    programs = dirname(ownProgram("cairn")),
  }: Setup): Promise<void> {
    const names = Array.from({ length: NAMES.length + spares }, (_, at) => `cp${at + 1}`);
    this.#names = [...names, "desk"];
    for (const name of this.#names) await this.#boot(name, executable === undefined ? programs : undefined);
    const [operator, machines] = [this.host("desk"), NAMES.map((name) => this.host(name))];
    this.operator = operator;
    if (executable !== undefined) await operator.install(executable);
    await operator.shell(`mount -t tmpfs -o mode=755 tmpfs /mnt; mkdir -m 700 /root/.ssh; cd /root/.ssh
ssh-keygen -q -t ed25519 -N '' -f id_ed25519; echo "cp? $(cat id_ed25519.pub)" >known_hosts; echo 'User admin' >config`);
    await Promise.all(
      names.map((name) => this.#startSshd(this.host(name), server === undefined || !NAMES.includes(name))),
    );
    if (server === undefined) return;
    if (installed !== undefined) for (const machine of machines) await machine.install(installed);
    await operator.shell(`cairn cert create-ca --dir ${KEYS}; cairn cert issue client --dir ${KEYS}
${machines.map(({ name, address }) => `cairn cert issue ${name} --dir ${KEYS} --hosts ${address} --days 30 &`).join("\n")}
wait`);
    const [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map((name) =>
      operator.read(`${KEYS}/${name}`),
    );
    this.useMembers(NAMES, { ca: ca!, cert: cert!, key: key! });
    await Promise.all(this.nodes.map((node) => this.#install(node, server)));
    await this.untilHealthy();
    if (this.hasLogins) await this.#enableLogins();
  }

  async #install({ name, url, machine }: Node, server: Server): Promise<void> {
    const files = {
      "/etc/etcd/ca.crt": `${KEYS}/ca.crt`,
      "/etc/etcd/member.crt": `${KEYS}/${name}.crt`,
      "/etc/etcd/member.key": `${KEYS}/${name}.key`,
    };
    for (const [path, from] of Object.entries(files))
      machine.write(path, this.operator.read(from), path.endsWith("key") ? 0o600 : 0o644);
    const tls = ["", "PEER_"].flatMap((port) =>
      [
        "CERT_FILE=/etc/etcd/member.crt",
        "KEY_FILE=/etc/etcd/member.key",
        "TRUSTED_CA_FILE=/etc/etcd/ca.crt",
        "CLIENT_CERT_AUTH=true",
      ].map((one) => port + one),
    );
    const settings = [
      ...[`NAME=${name}`, `LISTEN_CLIENT_URLS=${url}`, `ADVERTISE_CLIENT_URLS=${url}`, ...tls],
      ...[`LISTEN_PEER_URLS=${peerUrlOf(url)}`, `INITIAL_ADVERTISE_PEER_URLS=${peerUrlOf(url)}`],
      `INITIAL_CLUSTER=${this.initialCluster}`,
    ];
    machine.write("/etc/default/etcd", settings.map((one) => `ETCD_${one}\n`).join(""));
    const unit = readFileSync(join(projectRoot, "deploy/etcd.service"), "utf8");
    machine.write(
      "/etc/systemd/system/etcd.service",
      server === "etcd" ? unit.replace("/opt/cairn/bin/etcd", "/usr/bin/etcd") : unit,
    );
    await machine.shell(
      "chown etcd /etc/etcd/member.*; systemctl daemon-reload; systemctl -q enable etcd; systemctl start --no-block etcd",
    );
  }

  get initialCluster(): string {
    return this.nodes.map(({ name, url }) => `${name}=${peerUrlOf(url)}`).join(",");
  }

  async #enableLogins(): Promise<void> {
    const etcdctl = `/opt/etcd/etcdctl ${this.etcdctlFlags(this.nodes[0]!).replace(/ --user .*/, "")}`;
    await this.operator.shell(
      `${etcdctl} user add root:${PASSWORD}; ${etcdctl} user grant-role root root; ${etcdctl} auth enable`,
    );
    for (const node of this.nodes) {
      node.client.close();
      node.client = new ServiceClient({
        endpoints: [node.url],
        tls: this.tls,
        // As the library's users do, it logs in again after a timeout: a member waits for the index in a token from before a restore.
        plainErrors: true,
        username: "root",
        password: PASSWORD,
      });
    }
  }
}

export function peerUrlOf(clientUrl: string): string {
  return clientUrl.replace(/2379$/, "2380");
}

/** Fails unless every node runs this server, and the cluster has no other member. */
export async function requireAllRun(site: Site, server: Server): Promise<void> {
  await site.untilHealthy();
  for (const node of site.nodes) {
    equal(
      (await node.client.cluster.memberList()).members.length,
      site.nodes.length,
      `the members of ${node.name}`,
    );
    equal(await site.serverOf(node), server, `the server of ${node.name}`);
  }
}
