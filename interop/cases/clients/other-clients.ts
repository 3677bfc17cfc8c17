// Clients in other languages log in, write, renew leases, lock and elect. Each program must print the same on a
// real etcd and on the server under test.
import { ServiceClient } from "../../../src/client/services/service-client.ts";
import { alsoOnEtcd, restoreInPlace } from "../../../test/framework/backup.ts";
import { type Case, check, equal, type Suite, withBoth, withServer } from "../../../test/framework/case.ts";
import { debianPackage, type Need, PYTHON, programs, RUST } from "../../../test/framework/needs.ts";
import { buildClient, type ClientProgram } from "../../../test/framework/process/client-program.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { readTls, type Server } from "../../../test/framework/server.ts";

const READWRITE = 2;

/** Creates the user for all programs, with access to the keys app/… and to the lock named "app" in PyPI's etcd3. */
async function createUser({ clientUrl, options: { tls } }: Server): Promise<void> {
  const client = new ServiceClient({
    endpoints: [clientUrl],
    ...(tls === undefined ? {} : { tls: readTls(tls) }),
  });
  try {
    await client.auth.userAdd("root", "pw", false);
    await client.auth.userGrantRole("root", "root");
    await client.auth.userAdd("app", "pw", false);
    await client.auth.roleAdd("app");
    for (const [key, end] of [
      ["app/", "app0"],
      ["/locks/app", ""],
    ] as const)
      await client.auth.roleGrantPermission("app", {
        permType: READWRITE,
        key: Buffer.from(key),
        rangeEnd: Buffer.from(end),
      });
    await client.auth.userGrantRole("app", "app");
    await client.auth.enable();
  } finally {
    client.close();
  }
}

type Library = ClientProgram & { readonly needs: readonly Need[] };

function caseOf(library: string, program: Library, { longOnly = false, isRestored = false } = {}): Case {
  return {
    name: `other clients: ${library} logs in, locks and elects${isRestored ? " on a restored cluster" : ""}`,
    longOnly: longOnly || isRestored,
    limitMs: 1_000_000,
    needs: program.needs,
    run: async ({ subject }) => {
      const cwd = await buildClient(program);
      const extras = { tls: program.tls === true, extra: ["--bcrypt-cost", "4"] };
      await withBoth(subject, extras, async (real, ours) => {
        const use = async (server: Server): Promise<string[]> => {
          await createUser(server);
          if (isRestored) await restoreInPlace(server);
          const { tls } = server.options;
          const files = tls === undefined ? [] : [tls.ca, tls.clientCert, tls.clientKey];
          const argv = [...program.run, server.clientUrl, ...files];
          const output = await mustRun(argv, { cwd, timeoutMs: 120_000 });
          return output.trimEnd().split("\n");
        };
        const expected = await use(real);
        const got = await use(ours);
        for (const [at, line] of expected.entries()) equal(got[at], line, `line ${at + 1}`);
        equal(got.length, expected.length, "number of lines");
        check(got.length >= 12, `the program completes all its steps:\n${got.join("\n")}`);
        console.log(`        ${got.length} equal lines`);
      });
    },
  };
}

const jetcd: Library = {
  folder: "java",
  needs: programs("javac", "mvn"),
  build: `mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DoutputDirectory=jars
javac -cp 'jars/*' -d classes JavaClient.java`,
  run: ["java", "-cp", "classes:jars/*", "JavaClient"],
};

const etcdClient: Library = {
  folder: "rust",
  needs: [RUST],
  build: `PROTOC=$(cargo run -q --locked -p protoc)
export PROTOC
cargo build -q --locked`,
  run: ["target/debug/rust-client"],
};

export const npmEtcd3: Library = {
  folder: "npm",
  needs: programs("npm"),
  build: "npm ci --no-audit --no-fund --ignore-scripts",
  run: [process.execPath, "main.mjs"],
};

const pythonEtcd3: Library = {
  folder: "python",
  needs: [PYTHON],
  build: `python3 -m venv venv
venv/bin/pip install -q --disable-pip-version-check -r requirements.txt`,
  run: ["venv/bin/python", "main.py"],
  tls: true,
};

/** The packages are only unpacked, because installing them would start a service. */
const nginx: ClientProgram = {
  folder: "nginx",
  build: `apt-get download nginx libnginx-mod-http-lua libnginx-mod-http-ndk libluajit2-5.1-2 libpcre3 lua-resty-core lua-resty-lrucache lua-cjson
for package in *.deb; do dpkg -x "$package" .; done
mkdir -p libraries
cp -a lib/*-linux-gnu/. usr/lib/*-linux-gnu/. libraries`,
  run: ["sh", "-c", "ETCD_URL=$0 LD_LIBRARY_PATH=libraries exec usr/sbin/nginx -p . -c nginx.conf -e stderr"],
};

const luaWatch: Case = {
  name: "other clients: Lua in nginx sees every change on a restored cluster",
  limitMs: 300_000,
  needs: [debianPackage("libnginx-mod-http-lua")],
  run: ({ subject }) =>
    withServer(subject, {}, async (server) => {
      await restoreInPlace(server);
      const cwd = await buildClient(nginx);
      const output = await mustRun([...nginx.run, server.clientUrl], { cwd, timeoutMs: 120_000 });
      const expected = Array.from({ length: 100 }, (_, at) => `/routes/${at + 1}`);
      equal(output.trimEnd().split("\n"), expected, "the changes");
    }),
};

export const suite: Suite = {
  schedule: "weekly/api",
  covers: ["src/service/", "src/server/grpc/", "src/server/gateway/"],
};
export const cases: readonly Case[] = [
  ...[false, true].flatMap((isRestored) => [
    caseOf("jetcd (Java)", jetcd, { isRestored, longOnly: true }),
    caseOf("etcd-client (Rust)", etcdClient, { isRestored, longOnly: true }),
    caseOf("etcd3 (npm)", npmEtcd3, { isRestored }),
    caseOf("etcd3 (Python)", pythonEtcd3, { isRestored }),
  ]),
  ...alsoOnEtcd(luaWatch),
];
