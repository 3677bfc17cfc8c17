// Starts a real etcd and the server under test with the same advertised URLs, and runs the Go program `differential`,
// which sends the same random requests to both and compares the responses. In a mixed cluster it compares the members.
import { type Case, check, type Settings, type Suite, withServer } from "../../../test/framework/case.ts";
import { Cluster } from "../../../test/framework/cluster.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { runCommand, tail } from "../../../test/framework/process/command.ts";
import { realEtcd } from "../../../test/framework/server.ts";

const advertise = { client: "http://127.0.0.1:24599", peer: "http://127.0.0.1:24598" };

async function compare({ subject, seed, operations, quick, replica }: Settings, tls: boolean): Promise<void> {
  const reference = await realEtcd();
  const count = tls ? Math.min(operations, quick ? 1_000 : 10_000) : operations;
  await withServer(reference, { tls, advertise }, async (real) => {
    await withServer(subject, replica === undefined ? { tls, advertise } : { tls }, async (server) => {
      const argv = [await peer("differential"), "-reference", real.endpoint, "-subject", server.endpoint];
      argv.push("-seed", `${seed}`, "-ops", `${count}`);
      // A replica on a journal has different IDs and terms than etcd.
      argv.push(`-strict-ids=${replica === undefined}`, `-follower=${replica === "follower"}`);
      if (tls) return checkTls(argv, real.options.tls!, server.options.tls!);
      await mustBeEqual(argv);
    });
  });
}

/**
 * Each server has its own CA, but the program accepts only one, so both use the certificates of the reference server.
 */
async function checkTls(
  argv: string[],
  real: { ca: string; clientCert: string; clientKey: string },
  own: { ca: string },
): Promise<void> {
  check(real.ca !== "" && own.ca !== "", "the certificates exist");
  await mustBeEqual([...argv, "-cacert", real.ca, "-cert", real.clientCert, "-key", real.clientKey]);
}

async function mustBeEqual(argv: string[]): Promise<void> {
  const result = await runCommand(argv, {
    timeoutMs: 1_500_000,
    onLine: (line) => {
      if (/^\d+ of \d+ operations/.test(line)) console.log(`        ${line}`);
    },
  });
  check(result.code === 0, tail(result.stdout + result.stderr, 80));
  console.log(`        ${tail(result.stdout, 1)}`);
}

const OTHER_MEMBERS = { "3.5.16": "etcd-3.5.16", "3.6": "etcd-3.6", "3.7": "etcd" } as const;
/** There are six such cases, and each takes a minute of CPU time for this many. */
const MIXED_OPERATIONS_MAX = 20_000;
const MIXED_FLAGS = [
  "--unsafe-no-fsync",
  "--bcrypt-cost=4",
  // An election would fail a request.
  "--election-timeout=5000",
];

function mixedCase(version: keyof typeof OTHER_MEMBERS, hasAuth: boolean): Case {
  return {
    name: `differential: requests in any encoding keep a cluster with etcd ${version} equal, auth ${hasAuth ? "on" : "off"}`,
    limitMs: 1_600_000,
    longOnly: version !== "3.5.16" || !hasAuth,
    async run({ subject, seed, operations }) {
      const [program, etcd] = [await peer("differential"), await realEtcd(OTHER_MEMBERS[version])];
      const dir = makeRunDir("mixed");
      const cluster = await Cluster.start(dir, [subject, etcd, etcd], { extra: MIXED_FLAGS });
      try {
        const flags = [
          `-members=${cluster.endpoints}`,
          `-auth=${hasAuth}`,
          `-seed=${seed}`,
          `-ops=${Math.min(operations, MIXED_OPERATIONS_MAX)}`,
        ];
        await mustBeEqual([program, ...flags]);
      } finally {
        await cluster.stop();
        removeRunDir(dir);
      }
    },
  };
}

export const differentialCase: Case = {
  name: "differential: random requests get the same responses as from etcd",
  limitMs: 1_600_000,
  run: (settings) => compare(settings, false),
};

export const suite: Suite = {
  schedule: "weekly/api",
  covers: [
    "src/base/",
    "src/wire/",
    "src/ports/",
    "src/core/",
    "src/service/",
    "src/member/reads/",
    "src/member/watch/",
  ],
};
export const cases: readonly Case[] = [
  differentialCase,
  ...(["3.5.16", "3.6", "3.7"] as const).flatMap((version) => [
    mixedCase(version, false),
    mixedCase(version, true),
  ]),
];
