// Exercises each part of the binaries that is loaded on demand: commands, worker threads and libraries. Each step must
// check output that only the loaded part can produce.

import { once } from "node:events";
import { copyFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createServer as createHttp2Server } from "node:http2";
import type { AddressInfo, Server as Listener } from "node:net";
import { join } from "node:path";
import { WebSocket } from "ws";
import { shellWords } from "../../../src/base/shell.ts";
import { Client } from "../../../src/client/client.ts";
import { caller } from "../../../src/tools/dashboard/testing/caller.ts";
import { storedObject } from "../../../src/tools/dashboard/testing/objects.ts";
import { makeKey, PROMPT } from "../../../test/framework/backup.ts";
import { check, equal, match, withServer } from "../../../test/framework/case.ts";
import { withDashboard } from "../../../test/framework/dashboard.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { onJournal, withPostgres } from "../../../test/framework/peers/postgres.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import type { Server } from "../../../test/framework/server.ts";

/** Returns the command line that runs the named binary. */
export type Programs = (name: string, ...args: string[]) => string[];

const LONG_TIMEOUTS = ["--dial-timeout=50s", "--command-timeout=50s"];

/** The copy is named etcd, so that no command can depend on a file named cairn. */
export function copyAlone(folder: string, emulator: readonly string[] = []): Programs {
  const dir = makeRunDir("executable");
  copyFileSync(join(folder, "cairn"), join(dir, "etcd"));
  for (const name of ["cairn", "etcdctl", "etcdutl"]) symlinkSync("etcd", join(dir, name));
  return (name, ...args) => [...emulator, join(dir, name), ...args];
}

async function addressOf(listener: Listener): Promise<string> {
  await once(listener.listen(0, "127.0.0.1").unref(), "listening");
  return `127.0.0.1:${(listener.address() as AddressInfo).port}`;
}

async function commands(program: Programs): Promise<void> {
  match(await mustRun(program("etcd", "grpc-proxy", "--help")), /Usage/, "the proxy");
  for (const name of ["etcd", "etcdctl"])
    await prints(program(name, "--env-file=/absent"), /(unknown flag|not defined).*env-file/);
  const help = await mustRun(program("cairn", "--help"));
  for (const command of help.match(/(?<=^ {2})(?!serve|version)[a-z-]+/gm)!)
    match(await mustRun(program("cairn", command, "--help")), new RegExp(`cairn ${command}`), command);
  match(await mustRun(program("cairn", "__complete", "lab", "start", "q")), /^quorum-lost\t/m, "completion");
  await prints(program("cairn", "member", "list", "--endpoints=a..invalid:1"), /a\.\.invalid: no such host/);
  match(
    await mustRun(program("cairn", "member", "agent"), { input: "" }),
    /"hasKubectl"/,
    "the end of --ssh",
  );
  const task = (name: string, request: object) =>
    runCommand(program("cairn", "cluster", "task", name, "-o=json"), { input: JSON.stringify(request) });
  match((await task("survey", {})).stdout, /"hasSystemd"|several members/, "a host's survey");
  match(
    (await task("tryStore", { variables: { BACKUP_STORE: "/" } })).stdout,
    /has other files/,
    "a store's trial",
  );
  match(
    (await task("tryLinks", { own: [], others: [], members: [] })).stdout,
    /"value": \[\]/,
    "a trial of no links",
  );
  // Any sound request of these tasks would change this machine.
  check((await task("setFlags", {})).code !== 0, "a task without its request fails");
  // The driver refuses this name before it runs ssh.
  for (const command of [
    "doctor",
    "restore a.db",
    "member restart",
    "cert renew",
    "member start",
    "cluster create --no-backup",
    "cluster upgrade",
    "cluster add a",
  ])
    await prints(program("cairn", ...command.split(" "), "--ssh=-x"), /--ssh needs hosts/);
}

async function certificates(program: Programs): Promise<void> {
  const dir = makeRunDir("cert");
  const cert = (line: string) => program("cairn", "cert", ...line.split(" "));
  await prints(cert(`create-ca --dir=${dir}`), /the CA ca/);
  await prints(cert(`issue m1 --hosts=10.0.0.1 --dir=${dir}`), /for a member/);
  await prints(cert(`renew --days=500 --apply --dir=${dir}`), /Replace .*m1\.crt.*Done\./s);
  await prints(cert(`list --dir=${dir}`), /499 days/);
  await prints(cert(`rotate-ca trust --data-dir=${dir}`), /--new-ca is required/);
}

async function clients(program: Programs, server: Server, dir: string): Promise<void> {
  const etcdctl = (...args: string[]): Promise<string> =>
    mustRun(program("etcdctl", ...server.clientFlags, ...LONG_TIMEOUTS, ...args));
  await etcdctl("put", "greeting", "hello");
  const socket = new WebSocket(`ws://${server.endpoint}/v3/watch`);
  await once(socket, "open");
  socket.send(JSON.stringify({ create_request: { key: "YQ==" } }));
  match(String(await once(socket, "message")), /"created":true/, "a watch over a WebSocket");
  socket.terminate();
  const file = join(dir, "backup.db");
  await etcdctl("snapshot", "save", file);
  await mustRun(program("etcdutl", "snapshot", "restore", file, "--data-dir", join(dir, "restored")));
  const store = ["--store", join(dir, "encrypted"), ...makeKey(dir)];
  await mustRun(
    program("cairn", "backup", "run", "--once", ...store, ...PROMPT, ...server.clientFlags, ...LONG_TIMEOUTS),
  );
  await etcdctl("user", "add", "root:secret");
  await etcdctl("auth", "enable");
  equal(await etcdctl("--user=root:secret", "get", "greeting"), "greeting\nhello\n", "a read with a JWT");
}

function journal(program: Programs): Promise<void> {
  return withPostgres((postgres) => {
    const replica = onJournal({ label: "shipped", argv: program("etcd") }, postgres);
    return withServer(replica, { readyTimeoutMs: 180_000 }, async (server) => {
      equal(await postgres.sql("select max(seq) > 0 from cairn.log"), "t", "rows in the journal");
      match(server.log(), /^(\{.*\}\n)*$/, "a log without Node's warnings");
    });
  });
}

/** Exercises the features that an embedded server has too. */
export async function tourOfServer(program: Programs): Promise<void> {
  const config = join(makeRunDir("config"), "etcd.yml");
  writeFileSync(config, "heartbeat-interval: 777\n");
  match((await runCommand(program("etcd", "--config-file", config))).stderr, /777/, "a value from YAML");
  // A name with an empty label loads the DNS library, and then fails without a query.
  const bySrv = [
    `--data-dir=${makeRunDir("srv")}`,
    "--discovery-srv=a..invalid",
    `--listen-peer-urls=http://127.0.0.1:${await freePort()}`,
    `--listen-client-urls=http://127.0.0.1:${await freePort()}`,
    "--advertise-client-urls=http://127.0.0.1:9",
  ];
  await prints(program("etcd", ...bySrv), /a\.\.invalid: no such host/);
  await journal(program);
  let spans = "";
  const collector = createHttp2Server((request, response) => {
    request.on("data", (chunk) => {
      spans += chunk;
    });
    request.on("end", () => {
      response.addTrailers({ "grpc-status": "0" });
      response.writeHead(200, { "content-type": "application/grpc" }).end(Buffer.alloc(5));
    });
  });
  const key = join(makeRunDir("jwt"), "key");
  writeFileSync(key, "k".repeat(32));
  const extra = [
    "--peer-auto-tls",
    `--listen-peer-urls=https://127.0.0.1:${await freePort()}`,
    ...[`--auth-token=jwt,priv-key=${key},sign-method=HS256`, "--bcrypt-cost=4"],
    ...["--enable-distributed-tracing", "--distributed-tracing-sampling-rate=1000000"],
    `--distributed-tracing-address=${await addressOf(collector)}`,
  ];
  const options = { extra, readyTimeoutMs: 180_000 };
  await withServer({ label: "shipped", argv: program("etcd") }, options, async (server, dir) => {
    const discovery = ["--discovery-token=unknown", `--discovery-endpoints=${server.clientUrl}`];
    const joiner = [
      `--data-dir=${dir}/joiner`,
      `--listen-peer-urls=http://127.0.0.1:${await freePort()}`,
      `--listen-client-urls=http://127.0.0.1:${await freePort()}`,
      "--advertise-client-urls=http://127.0.0.1:9",
    ];
    await prints(program("etcd", ...discovery, ...joiner), /size key not found/);
    await clients(program, server, dir);
    match(server.log(), /^(\{.*\}\n)*$/, "a log without Node's warnings");
  }).finally(() => collector.close());
  check(spans.includes("etcdserverpb.KV/Put"), "the collector got no span of the put");
}

function writeKubeconfig(api: string, user: object): string {
  const path = join(makeRunDir("kubeconfig"), "config");
  const text = `current-context: a
contexts: [{ name: a, context: { cluster: a, user: a } }]
clusters: [{ name: a, cluster: { server: "https://${api}" } }]
users: [{ name: a, user: ${JSON.stringify(user)} }]`;
  writeFileSync(path, text);
  return path;
}

async function aws(program: Programs): Promise<void> {
  const signatures: unknown[] = [];
  const service = createServer((request, response) => {
    signatures.push(request.headers.authorization);
    response.writeHead(403).end("{}");
  });
  const credentials = join(makeRunDir("aws"), "credentials");
  writeFileSync(credentials, "[test]\naws_access_key_id=TESTKEY\naws_secret_access_key=test\n");
  const env = {
    AWS_ENDPOINT_URL: `http://${await addressOf(service)}`,
    AWS_SHARED_CREDENTIALS_FILE: credentials,
  };
  // With an EKS kubeconfig, the doctor loads all of AWS's clients.
  const exec = {
    apiVersion: "client.authentication.k8s.io/v1beta1",
    command: "/absent/aws-iam-authenticator",
    args: ["token", "-i", "one"],
  };
  const kubeconfig = writeKubeconfig(`127.0.0.1:${await freePort()}`, { exec });
  const argv = program(
    "cairn",
    "doctor",
    "--eks=one",
    `--kubeconfig=${kubeconfig}`,
    "--region=eu-central-1",
    "--profile=test",
    "--timeout=50s",
  );
  const { stdout, stderr } = await runCommand(argv, { env, timeoutMs: 120_000 });
  const bucket = ["--store=s3://bucket/x", `--s3-endpoint=${env.AWS_ENDPOINT_URL}`];
  const backup = await runCommand(program("cairn", "backup", "verify", ...bucket), {
    env: { ...env, AWS_PROFILE: "test", AWS_REGION: "eu-central-1" },
    timeoutMs: 120_000,
  });
  service.close();
  match(signatures.join("\n"), /TESTKEY\S+\/s3\//, `a signed request to S3\n${backup.stderr}`);
  match(signatures.join("\n"), /TESTKEY\/\d+\/eu-central-1\/eks/, `a signed request\n${stdout}${stderr}`);
}

const ETCDCTL_LINES: readonly (readonly [line: string, output: RegExp])[] = [
  ["put a 1 -w json", /"revision":2/],
  ["get a -w protobuf", /a.*1/s],
  ["del a", /^1$/m],
  ["txn", /SUCCESS/],
  ["compaction 3", /compacted revision 3/],
  ["watch a --rev=1", /has been compacted/],
  ["lease grant 600", /granted with TTL/],
  ["member list -w table", /PEER ADDRS/],
  ["endpoint health", /is healthy/],
  ["defrag", /Finished defragmenting/],
  ["lock a echo held", /held/],
  ["role add reader", /Role reader created/],
  ["version", /etcdctl version/],
  ["make-mirror", /takes one destination/],
  ["check perf --load=none", /unknown load option/],
  ["get a --cacert=/absent.crt", /open \/absent.crt/],
  // A name with an empty label fails without a DNS query.
  ["get a --discovery-srv=a..invalid", /error querying DNS SRV/],
];

/** Without --apply, none of them changes anything. */
const MEMBER_LINES: readonly (readonly [line: string, output: RegExp])[] = [
  ["join", /no other member is known/],
  ["remove none", /has no member none/],
  ["set-address a..b", /not the IP address or host name/],
  ["stop", /there would be no quorum/],
  ["start", /dry run/],
  ["restart --install=", /^Member /],
  ["switch cairn", /^Member /],
  ["repair-directory", /owner|dry run/],
  ["clean", /has no old copies/],
];

/** Runs the doctor as on a k3s node, where the member has a configuration file, and then with a kubeconfig. */
async function doctor(program: Programs, server: Server, root: string): Promise<void> {
  const k3s = join(root, "var/lib/rancher/k3s/server/db/etcd");
  mkdirSync(k3s, { recursive: true });
  writeFileSync(join(k3s, "config"), "name: k3s\n");
  const api = `127.0.0.1:${await freePort()}`;
  const kubeconfig = writeKubeconfig(api, { token: "a" });
  const flags = [`--root=${root}`, `--kubeconfig=${kubeconfig}`, "--output=json", "--timeout=50s"];
  // Without kubectl in its PATH, the doctor loads the code that sends kubectl's request.
  const path = join(root, "launchers");
  mkdirSync(path);
  symlinkSync(process.execPath, join(path, "node"));
  for (const name of ["env", "qemu-aarch64"]) symlinkSync(`/usr/bin/${name}`, join(path, name));
  const argv = ["env", `PATH=${path}`, ...program("cairn", "doctor", ...server.clientFlags, ...flags)];
  await prints(argv, new RegExp(`^\\{.*${api}`, "s"));
}

async function prints(argv: readonly string[], output: RegExp): Promise<void> {
  const { stdout, stderr } = await runCommand(argv, { input: "\n\n\n", timeoutMs: 120_000 });
  match(stdout + stderr, output, argv.join(" "));
}

async function kubernetesObject(server: Server, dashboard: string): Promise<void> {
  const client = new Client({ endpoints: server.clientUrl, timeoutMillis: 50_000 });
  await client.put("pod", storedObject("Pod", "web-0", "nginx:1.28"));
  await client.close();
  const call = caller(dashboard, {});
  const { text } = await call("value", { cluster: (await call("setup")).clusters[0], key: "pod" });
  match(text, /image: nginx:1.28/, "Kubernetes' descriptors");
}

async function tools(program: Programs): Promise<void> {
  const options = { readyTimeoutMs: 180_000 };
  await withServer({ label: "shipped", argv: program("etcd") }, options, async (server, dir) => {
    equal(readFileSync(`/proc/${server.pid}/comm`, "utf8"), "etcd\n", "the name of the process");
    process.kill(server.pid, "SIGUSR1");
    for (const [line, output] of ETCDCTL_LINES)
      await prints(program("etcdctl", ...server.clientFlags, ...LONG_TIMEOUTS, ...line.split(" ")), output);
    for (const [line, output] of MEMBER_LINES)
      await prints(
        program("cairn", "member", ...line.split(" "), `--data-dir=${server.options.dataDir}`),
        output,
      );
    await prints(
      program("cairn", "cluster", "snapshot", join(dir, "none.db"), `--data-dir=${server.options.dataDir}`),
      /dry run/,
    );
    // Only a terminal is asked for a password.
    const asking = shellWords(program("cairn", "member", "list", ...server.clientFlags, "--user=a"));
    await prints(["script", "--quiet", "--command", asking, "/dev/null"], /Password/);
    const dashboard = (address: string) =>
      program("cairn", "dashboard", ...server.clientFlags, `--listen=${address}`);
    await withDashboard(dashboard("127.0.0.1:0"), async ({ origin, host }) => {
      match(await server.httpText("/", origin), /<script/, "the page of the dashboard");
      await kubernetesObject(server, origin);
      await prints(dashboard(host), /in use/);
    });
    await prints(
      program("cairn", "backup", "run", "--once", `--store=${dir}/unused`, "--discovery-srv=a..invalid"),
      /error querying DNS SRV/,
    );
    await prints(program("cairn", "lab", "status", `--dir=${dir}/lab`), /no lab is running/);
    await doctor(program, server, dir);
    check(!/Debugger|inspector/.test(server.log()), "SIGUSR1 opens no debugger");
    writeFileSync(`${dir}/state.db`, "");
    await prints(
      program("cairn", "export", `--kine-endpoint=${dir}/state.db`, `${dir}/kine.db`),
      /no such table: kine/,
    );
  });
}

export async function tourOfPrograms(program: Programs): Promise<void> {
  await Promise.all([tools, tourOfServer, commands, certificates].map((part) => part(program)));
  // Under an emulator, loading AWS's clients needs a whole core to end within the timeout.
  await aws(program);
}
