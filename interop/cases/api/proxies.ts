// Tests etcd's own clients through `etcd gateway` and `etcd grpc-proxy`, including during a member failure. The proxies
// run in front of the server under test and of a real etcd.
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { type Case, check, equal, match, type Suite, withServer } from "../../../test/framework/case.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { killOnExit } from "../../../test/framework/process/children.ts";
import { mustRun, runCommand, tail } from "../../../test/framework/process/command.ts";
import { realEtcd } from "../../../test/framework/server.ts";
import { type ProxyKind, withProxy } from "./proxy.ts";

const KINDS: readonly ProxyKind[] = ["gateway", "grpc-proxy"];
/**
 * The Go program checks the member list and the server's request size limit. These flags make the proxy pass both
 * through.
 */
const TRANSPARENT = ["--advertise-client-url", "", "--max-send-bytes", "2097152"];

function caseOf(kind: ProxyKind, isReal: boolean): Case {
  const behind = isReal ? "real etcd" : "the server under test";
  return {
    name: `proxies: clientv3 through etcd ${kind} in front of ${behind}`,
    longOnly: true,
    run: async ({ subject }) => {
      const flags = kind === "grpc-proxy" ? TRANSPARENT : [];
      await withServer(isReal ? await realEtcd() : subject, {}, ({ endpoint }) =>
        withProxy(subject, { kind, endpoints: endpoint, flags }, async (address) => {
          const argv = [await peer("clientv3-suite"), "-endpoint", `http://${address}`];
          const result = await runCommand(argv, { timeoutMs: 170_000 });
          const failures = result.stdout.split("\n").filter((line) => line.startsWith("FAILED"));
          const text = failures.length > 0 ? failures.join("\n") : tail(result.stdout + result.stderr);
          check(result.code === 0, text);
          console.log(`        ${tail(result.stdout, 1)}`);
        }),
      );
    },
  };
}

type Event = { readonly kv: { readonly key: string; readonly mod_revision: number } };

/** Collects what `etcdctl watch` prints about a prefix, from revision 1 on. */
async function watchKeys(address: string, prefix: string): Promise<{ until(key: string): Promise<Event[]> }> {
  const argv = ["--endpoints", address, "watch", "--prefix", prefix, "--rev", "1", "-w", "json"];
  const child = spawn(await peer("etcdctl"), argv, { stdio: ["ignore", "pipe", "inherit"] });
  killOnExit(child);
  const events: Event[] = [];
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return {
    until: async (key) => {
      for (;;) {
        const { value, done } = await lines.next();
        check(done !== true, `the watch ended before ${key}`);
        const { Events: more } = JSON.parse(value as string) as { Events?: Event[] };
        events.push(...(more ?? []));
        if (!events.some(({ kv }) => Buffer.from(kv.key, "base64").toString() === key)) continue;
        child.kill();
        return events;
      }
    },
  };
}

function survival(kind: ProxyKind): Case {
  return {
    name: `proxies: etcd ${kind} loses nothing when a member dies`,
    longOnly: true,
    run: async ({ subject }) => {
      const flags = kind === "gateway" ? ["--retry-delay", "1s"] : [];
      await withCluster(times(3, subject), (cluster) =>
        withProxy(subject, { kind, endpoints: cluster.endpoints, flags }, async (address) => {
          const etcdctl = [await peer("etcdctl"), "--endpoints", address, "--command-timeout", "20s"];
          const watch = await watchKeys(address, "/dying/");
          const written: string[] = [];
          for (let i = 0; i < 12; i++) {
            if (i === 4) await cluster.members[0]!.server.kill();
            if (i === 8) {
              await cluster.members[0]!.server.restart();
              await cluster.members[1]!.server.kill();
            }
            const key = `/dying/${String(i).padStart(2, "0")}`;
            // The outcome of a write that was in flight when the member died is unknown, so it is retried.
            while ((await runCommand([...etcdctl, "put", key, "x"])).code !== 0);
            written.push(key);
          }
          const events = await watch.until(written.at(-1)!);
          const keys = new Set(events.map(({ kv }) => Buffer.from(kv.key, "base64").toString()));
          equal([...keys], written, "keys in the order of the watch");
          const revisions = events.map(({ kv }) => kv.mod_revision);
          equal(
            revisions,
            [...new Set(revisions)].sort((a, b) => a - b),
            "each event once, in order",
          );
        }),
      );
    },
  };
}

const others: readonly Case[] = [
  {
    name: "proxies: a namespace holds the keys, locks and watches of its clients",
    run: ({ subject }) =>
      withServer(subject, {}, async ({ endpoint }) => {
        const flags = ["--namespace", "/tenant"];
        await withProxy(subject, { kind: "grpc-proxy", endpoints: endpoint, flags }, async (address) => {
          const etcdctl = await peer("etcdctl");
          const inside = [etcdctl, "--endpoints", address];
          const outside = [etcdctl, "--endpoints", endpoint];
          await mustRun([...outside, "put", "/secret", "1"]);
          const watch = await watchKeys(address, "/a");
          await mustRun([...inside, "put", "/a", "2"]);
          equal(await mustRun([...inside, "get", "", "--prefix", "--keys-only"]), "/a\n\n", "keys inside");
          equal(
            await mustRun([...outside, "get", "/tenant/a", "--print-value-only"]),
            "2\n",
            "value outside",
          );
          equal((await watch.until("/a")).length, 1, "events");
          equal(await mustRun([...inside, "lock", "/l", "echo", "held"]), "held\n", "lock");
          equal(await mustRun([...inside, "del", "", "--from-key"]), "1\n", "deleted");
          equal(await mustRun([...outside, "get", "/secret", "--print-value-only"]), "1\n", "not deleted");
        });
      }),
  },
  {
    name: "proxies: the gRPC proxy registers itself, and reports health and metrics",
    run: ({ subject }) =>
      withServer(subject, {}, async (server) => {
        const { endpoint } = server;
        const flags = ["--resolver-prefix", "/proxies", "--resolver-ttl", "30"];
        flags.push("--advertise-client-url", "ADDRESS");
        await withProxy(subject, { kind: "grpc-proxy", endpoints: endpoint, flags }, async (address) => {
          const text = async (path: string): Promise<string> =>
            await (await fetch(`http://${address}${path}`)).text();
          equal(await text("/health"), '{"health":"true","reason":""}', "health of the cluster");
          match(await text("/metrics"), /^etcd_server_has_leader 1$/m, "metrics of the cluster");
          match(await text("/proxy/metrics"), /^etcd_grpc_proxy_cache_misses_total \d+$/m, "own metrics");
          equal(await text("/proxy/health"), '{"health":"true","reason":""}', "health of the proxy");
          const etcdctl = [await peer("etcdctl"), "--endpoints", address];
          const members = await mustRun([...etcdctl, "member", "list"]);
          check(members.endsWith(`, , ${address}, false\n`), members);
          let own = "";
          while (own === "")
            own = await mustRun([...etcdctl, "get", "/proxies/", "--prefix", "--print-value-only"]);
          check(own.startsWith(`{"Op":0,"Addr":"${address}","Metadata":`), own);
          // The proxy must still exit, although it cannot remove its registration.
          await server.kill();
        });
      }),
  },
];

const secure: Case = {
  name: "proxies: TLS on both sides, and a certificate with a common name is rejected",
  run: ({ subject }) =>
    withServer(subject, { tls: true }, async ({ options, clientUrl, endpoint }) => {
      const { ca, serverCert, serverKey, clientCert, clientKey, proxyCert, proxyKey } = options.tls!;
      const asUser = ["--cacert", ca, "--cert", clientCert, "--key", clientKey];
      const behind = ["--cacert", ca, "--cert", proxyCert, "--key", proxyKey];
      const listen = ["--cert-file", serverCert, "--key-file", serverKey, "--trusted-ca-file", ca];
      const etcdctl = await peer("etcdctl");
      const proxies = [
        { kind: "gateway", endpoints: endpoint },
        { kind: "grpc-proxy", endpoints: clientUrl, flags: [...behind, ...listen] },
      ] as const;
      for (const proxy of proxies) {
        await withProxy(subject, proxy, async (address) => {
          const inside = [etcdctl, "--endpoints", `https://${address}`, ...asUser];
          equal(await mustRun([...inside, "put", "a", proxy.kind]), "OK\n", "put");
          equal(await mustRun([...inside, "get", "a", "--print-value-only"]), `${proxy.kind}\n`, "get");
        });
      }
      const named = await runCommand([...subject.argv, "grpc-proxy", "start", ...asUser]);
      equal(named.code, 1, "exit code");
      match(named.stderr, /cert has non empty Common Name \(root\): /, "refusal");
    }),
};

export const suite: Suite = { schedule: "weekly/api", covers: ["src/server/", "src/config/", "src/main.ts"] };
export const cases: readonly Case[] = [
  ...KINDS.flatMap((kind) => [caseOf(kind, false), caseOf(kind, true)]),
  ...KINDS.map(survival),
  ...others,
  secure,
];
