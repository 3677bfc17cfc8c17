// The single executable, as a copy with nothing beside it. The first case uses each thing that is a file of
// its own in the package: the worker threads, the libraries and the programs.
import { once } from "node:events";
import { copyFileSync, existsSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createServer as createHttp2Server } from "node:http2";
import type { AddressInfo, Server as Listener } from "node:net";
import { join } from "node:path";
import { WebSocket } from "ws";
import { type Case, check, equal, match, withServer } from "../lib/case.ts";
import { missingTool } from "../lib/client-program.ts";
import { mustRun, runCommand } from "../lib/command.ts";
import { executableFolder } from "../lib/own-programs.ts";
import { makeRunDir } from "../lib/paths.ts";
import { freePort } from "../lib/ports.ts";
import { s3CannotRun, withS3 } from "../lib/s3-server.ts";
import type { Server } from "../lib/server.ts";
import { kubectl, peer } from "../peers.ts";

/** The command line of the program with this name. */
type Programs = (name: string, ...words: string[]) => string[];

const ARM_LIBRARIES = "/usr/aarch64-linux-gnu";
const limitMs = 900_000;

/** The file is called etcd here, so that no program may depend on a file called cairn. */
function copyAlone(folder: string, emulator: readonly string[] = []): Programs {
  const dir = makeRunDir("executable");
  copyFileSync(join(folder, "cairn"), join(dir, "etcd"));
  for (const name of ["cairn", "etcdctl", "etcdutl"]) symlinkSync("etcd", join(dir, name));
  return (name, ...words) => [...emulator, join(dir, name), ...words];
}

async function addressOf(listener: Listener): Promise<string> {
  await once(listener.listen(0, "127.0.0.1").unref(), "listening");
  return `127.0.0.1:${(listener.address() as AddressInfo).port}`;
}

async function commands(program: Programs): Promise<void> {
  match(await mustRun(program("etcd", "--as=etcdutl", "version")), /^etcdutl version/, "--as");
  match((await runCommand(program("etcd", "--as=x"))).stderr, /one of cairn, etcd,/, "an unknown program");
  match(await mustRun(program("etcd", "grpc-proxy", "--help")), /Usage/, "the proxy");
  const help = await mustRun(program("cairn", "--help"));
  for (const command of new Set(help.match(/(?<=^ {2}cairn )[a-z]+/gm)))
    match(await mustRun(program("cairn", command, "--help")), new RegExp(`cairn ${command}`), command);
  const config = join(makeRunDir("config"), "etcd.yml");
  writeFileSync(config, "heartbeat-interval: 777\n");
  match((await runCommand(program("etcd", "--config-file", config))).stderr, /777/, "a value from YAML");
}

async function clients(program: Programs, server: Server, dir: string): Promise<void> {
  const etcdctl = (...words: string[]): Promise<string> =>
    mustRun(
      program("etcdctl", ...server.clientFlags, "--dial-timeout=30s", "--command-timeout=30s", ...words),
    );
  await etcdctl("put", "greeting", "hello");
  const socket = new WebSocket(`ws://${server.endpoint}/v3/watch`);
  await once(socket, "open");
  socket.send(JSON.stringify({ create_request: { key: "YQ==" } }));
  match(String(await once(socket, "message")), /"created":true/, "a watch over a WebSocket");
  socket.terminate();
  const file = join(dir, "backup.db");
  await etcdctl("snapshot", "save", file);
  await mustRun(program("etcdutl", "snapshot", "restore", file, "--data-dir", join(dir, "restored")));
  await etcdctl("user", "add", "root:secret");
  await etcdctl("auth", "enable");
  equal(await etcdctl("--user=root:secret", "get", "greeting"), "greeting\nhello\n", "a read with a JWT");
}

async function member(program: Programs): Promise<void> {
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
  const dashboard = `http://127.0.0.1:${await freePort()}`;
  const extra = [
    `--listen-dashboard-url=${dashboard}`,
    ...[`--auth-token=jwt,priv-key=${key},sign-method=HS256`, "--bcrypt-cost=4"],
    ...["--enable-distributed-tracing", "--distributed-tracing-sampling-rate=1000000"],
    `--distributed-tracing-address=${await addressOf(collector)}`,
  ];
  const options = { extra, readyTimeoutMs: 180_000 };
  await withServer({ label: "executable", argv: program("etcd") }, options, async (server, dir) => {
    equal(readFileSync(`/proc/${server.pid}/comm`, "utf8"), "etcd\n", "the name of the process");
    match(await server.httpText("/", dashboard), /<script/, "the page of the dashboard");
    await clients(program, server, dir);
    match(server.log(), /^(\{.*\}\n)*$/, "a log without Node's warnings");
  }).finally(() => collector.close());
  check(spans.includes("etcdserverpb.KV/Put"), "the collector got no span of the put");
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
  const argv = program(
    "cairn",
    "doctor",
    "--eks=one",
    "--region=eu-central-1",
    "--profile=test",
    "--timeout=50s",
  );
  const { stdout, stderr } = await runCommand(argv, { env }).finally(() => service.close());
  match(signatures.join("\n"), /TESTKEY\/\d+\/eu-central-1\/eks/, `a signed request\n${stdout}${stderr}`);
}

async function everyPart(program: Programs): Promise<void> {
  for (const part of [commands, member, aws]) await part(program);
}

async function lab(): Promise<void> {
  const program = copyAlone(await executableFolder());
  const argv = program("cairn", "lab", "run", `--dir=${makeRunDir("lab")}/lab`, "disk-slow", "corrupt-data");
  match(await mustRun(argv, { timeoutMs: limitMs }), /^2 passed, 0 failed$/m, "the last line");
}

async function backup(): Promise<void> {
  const program = copyAlone(await executableFolder());
  await withS3(({ flags }) =>
    withServer({ label: "executable", argv: program("etcd") }, {}, async (server) => {
      const etcdctl = program("etcdctl", ...server.clientFlags);
      const store = ["--store=s3://plain/executable", ...flags];
      await mustRun([...etcdctl, "put", "a", "saved"]);
      await mustRun(program("cairn", "backup", "run", "--once", ...store, ...server.clientFlags));
      await mustRun([...etcdctl, "put", "a", "later"]);
      await server.stop();
      const restore = program("cairn", "restore", ...store, "--data-dir", server.options.dataDir);
      const [apply] = match(await mustRun(restore), /--apply( --plan \S+)?/, "the dry run");
      await mustRun([...restore, ...apply.split(" ")]);
      await server.restart();
      equal(await mustRun([...etcdctl, "get", "a"]), "a\nsaved\n", "the restored key");
    }),
  );
}

async function envtest(): Promise<void> {
  const env = {
    TEST_ASSET_ETCD: join(await executableFolder(), "etcd"),
    TEST_ASSET_KUBE_APISERVER: await peer("kube-apiserver"),
    TEST_ASSET_KUBECTL: await kubectl(),
    KUBEBUILDER_CONTROLPLANE_START_TIMEOUT: "90s",
  };
  const report = await mustRun([await peer("envtest"), "-test.v"], { env, timeoutMs: 150_000 });
  match(report, /--- PASS: TestConfigMapIsStored/, "the report of go test");
}

export const executableCases: readonly Case[] = [
  {
    name: "executable: one file has all programs, threads and libraries",
    limitMs,
    run: async () => everyPart(copyAlone(await executableFolder())),
  },
  {
    name: "executable: its lab makes faults that its doctor finds and repairs",
    limitMs,
    repeats: true,
    run: lab,
  },
  {
    name: "executable: it saves to a bucket and restores from it",
    limitMs,
    repeats: true,
    cannotRun: s3CannotRun,
    run: backup,
  },
  { name: "executable: envtest runs on it", limitMs, repeats: true, run: envtest },
  {
    name: "executable: the one for arm64 works under QEMU",
    limitMs,
    repeats: true,
    async cannotRun() {
      const missing = await missingTool({ needs: [["qemu-aarch64", "--version"]] });
      const works = missing === undefined && existsSync(`${ARM_LIBRARIES}/lib/libstdc++.so.6`);
      return works ? undefined : "needs Debian's qemu-user and libstdc++6-arm64-cross";
    },
    run: async () =>
      everyPart(copyAlone(await executableFolder("arm64"), ["qemu-aarch64", "-L", ARM_LIBRARIES])),
  },
];
