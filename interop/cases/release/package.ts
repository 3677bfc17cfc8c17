// Tests the packed npm package. The README's program and the recipes of docs/testing.md must run with every module
// system, test runner, compiler setting and runtime, and every example must compile and run.
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { transformSync } from "esbuild";
import { CAIRN_VERSION } from "../../../src/base/version.ts";
import {
  type Case,
  check,
  equal,
  match,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { kubectl, peer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun, runCommand, tail } from "../../../test/framework/process/command.ts";
import {
  currentTsc,
  installedDir,
  nodeTypes,
  strictConfig,
  tool,
  userProject,
} from "../../../test/framework/process/packed.ts";
import { allExamples, blockBelow, programOf, wrap } from "./examples.ts";

const node = process.execPath;
const readme = (): string => blockBelow("README.md", "In your code", "ts");
const recipe = (heading: string, language = "js"): string => blockBelow("docs/testing.md", heading, language);
const asMain = (code: string): string => wrap(code, "void (async () => {", "})();");
const asTest = (code: string): string => wrap(code, 'test("the program ends", async () => {', "});");
const commonJs = (code: string): string => transformSync(code, { format: "cjs" }).code;
const textOf = (path: string): string => readFileSync(join(projectRoot, path), "utf8");
const probe = (): string => textOf("interop/clients/package-probe.mjs");

/** Runs `body` with the README's example program, changed to connect to a new server. */
function withReadme({ subject }: Settings, body: (code: string) => Promise<void>): Promise<void> {
  return withServer(subject, {}, (server) =>
    body(readme().replaceAll("127.0.0.1:2379", `127.0.0.1:${server.clientPort}`)),
  );
}

const runtimeEnvironment = (cwd: string): Record<string, string> => ({
  DENO_DIR: join(cwd, "deno"),
  DENO_NO_UPDATE_CHECK: "1",
  DO_NOT_TRACK: "1",
});

function usesMutualTls(runtime: readonly string[], { subject }: Settings): Promise<void> {
  return withServer(subject, { tls: true }, async (server, dir) => {
    const cwd = await userProject({
      "tls.mjs": textOf("interop/clients/package-tls.mjs"),
      "package.json": '{"dependencies":{"cairnd":"*","cairnd-client":"*"}}',
    });
    const { ca, clientCert, clientKey } = server.options.tls!;
    const other = await makeCertificates(join(dir, "other"));
    const command = [...runtime, "tls.mjs", server.clientUrl, ca, clientCert, clientKey, other.ca];
    match(await mustRun(command, { cwd, env: runtimeEnvironment(cwd) }), /hello/, "tls.mjs");
  });
}

async function runsOn(runtime: readonly string[], settings: Settings): Promise<void> {
  await usesMutualTls(runtime, settings);
  await withReadme(settings, async (code) => {
    const [, name] = match(code, /^\/\/ Save this as (\S+), and run: node \1$/m, "the README's file name");
    const files = { [name!]: code, "readme.cjs": commonJs(asMain(code)), "probe.mjs": probe() };
    const cwd = await userProject({
      ...files,
      // `npm init -y` makes a CommonJS project.
      "package.json": '{"type":"commonjs","dependencies":{"cairnd":"*","cairnd-client":"*"}}',
    });
    const env = runtimeEnvironment(cwd);
    for (const file of Object.keys(files))
      match(await mustRun([...runtime, file], { cwd, env }), /hello/, file);
  });
}

async function olderNode(): Promise<void> {
  const [cwd, old] = [await installedDir(), await tool("runtimes", ".bin/node")];
  const needed = JSON.parse(textOf("package.json")).engines.node.match(/\d+\.\d+/)[0];
  const line = `Cairn needs Node ${needed} or later, and this is Node 20.15.0. Upgrade Node`;
  for (const name of ["cairn", "etcd", "etcdctl", "etcdutl"]) {
    const { code, stdout, stderr } = await runCommand([old, `node_modules/cairnd/bin/${name}`], { cwd });
    equal([code, stdout, stderr], [1, "", `${line}, or use Cairn's executable, which contains it.\n`], name);
  }
  for (const name of ["cairnd", "cairnd/client", "cairnd/testing", "cairnd-client"]) {
    const code = `try { require("${name}") } catch (error) { console.log(error.message) }`;
    equal(await mustRun([old, "-e", code], { cwd }), `${line}.\n`, name);
  }
}

const LOADING = `const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const hasServer = () =>
  Object.keys(require.cache).some((path) => /function startServer\\(/.test(readFileSync(path, "utf8")));
(async () => {
  for (const name of ["cairnd/client", "cairnd/testing", "cairnd"]) {
    const started = performance.now();
    const required = require(name);
    console.log(name, "loads in", Math.round(performance.now() - started), "ms");
    assert.equal(hasServer(), name !== "cairnd/client");
    assert.deepEqual({ ...(await import(name)) }, { ...required });
  }
  assert.equal(require("cairnd/package.json").name, "cairnd");
})();`;

async function contents(): Promise<void> {
  const cwd = await installedDir();
  const names = readdirSync(join(cwd, "node_modules/cairnd"), { recursive: true, encoding: "utf8" });
  equal(
    names.filter((name) => /\.test\.(?!yaml)|\.map$|tsbuildinfo|testdata|^dist\/src/.test(name)),
    [],
    "unnecessary files",
  );
  const shipped = (name: string): string => readFileSync(join(cwd, "node_modules/cairnd", name), "utf8");
  match(shipped("NOTICE"), /The etcd Authors/, "NOTICE");
  // The bundler writes the path of each source above its code.
  const code = names
    .filter((name) => /^dist.*\.c?js$/.test(name))
    .map(shipped)
    .join("\n");
  const bundled = [...code.matchAll(/^\/\/ \S*node_modules\/((?:@[^/]+\/)?[^/]+)/gm)].map(
    (found) => found[1],
  );
  check(bundled.length > 0, "the bundles name their packages");
  for (const name of new Set([...bundled, "preact"]))
    check(shipped("dist/LICENSES").includes(`== ${name} `), `the license of ${name} is shipped`);
  console.log((await mustRun([node, "-e", LOADING], { cwd })).trimEnd());
  for (const command of ["cairnd --version", "etcdctl version", "etcdutl version"])
    match(await mustRun(`node_modules/.bin/${command}`.split(" "), { cwd }), /3\.7/, command);
}

/** The directory contains no other package, so the client cannot rely on cairnd or its dependencies. */
async function clientAlone({ subject }: Settings): Promise<void> {
  const cwd = mkdtempSync(join(tmpdir(), "cairn-client-"));
  process.once("exit", () => rmSync(cwd, { recursive: true, force: true }));
  const archive = join(await installedDir(), `../release/cairnd-client-${CAIRN_VERSION}.tgz`);
  await mustRun(["npm", "install", "--prefix", cwd, "--offline", "--no-audit", "--no-fund", archive], {
    cwd,
  });
  const installed = readdirSync(join(cwd, "node_modules")).filter((name) => name !== ".package-lock.json");
  equal(installed, ["cairnd-client"], "packages and executables");
  const hasServer = await runCommand(["grep", "-rl", "function startServer(", "node_modules"], { cwd });
  equal(hasServer.stdout, "", "files with the server");
  await withServer(subject, {}, async ({ clientPort }) => {
    const code = ["A Node.js client for etcd", "Close the client"]
      .map((heading) => blockBelow("docs/client.md", heading, "ts"))
      .join("")
      .replace(":2379", `:${clientPort}`);
    for (const [file, text] of Object.entries({ "first.mjs": code, "first.cjs": commonJs(asMain(code)) })) {
      writeFileSync(join(cwd, file), text);
      equal(await mustRun([node, file], { cwd }), "hello\n", file);
    }
  });
}

async function jest(code: string): Promise<void> {
  const cwd = await userProject({
    "readme.test.js": commonJs(asTest(code)),
    "probe.test.js": commonJs(asTest(probe())),
    "recipe.test.js": recipe("Jest"),
  });
  // With --runInBand, Jest does not exit while a handle is open.
  const flags = ["--runInBand", "--json", "--testTimeout=60000", `--cacheDirectory=${cwd}/cache`];
  const report = await mustRun([node, await tool("package-users", "jest/bin/jest.js"), ...flags], { cwd });
  match(report, /"numPassedTestSuites":3/, "Jest's report");
}

async function vitest(code: string): Promise<void> {
  const folder = await tool("package-users", "vitest");
  const files = {
    "readme.test.ts": `import { test } from "vitest";\n${asTest(code)}`,
    "recipe.test.ts": recipe("Vitest"),
  };
  const cwd = await userProject(files, { vitest: folder });
  const argv = [node, join(folder, "vitest.mjs"), "run", "--testTimeout=60000"];
  match(await mustRun(argv, { cwd, env: { NO_COLOR: "1" } }), /Test Files +2 passed/, "Vitest's report");
}

/**
 * Fails to compile if an entry point has no types, if its types are `any`, or if the two packages' Client types differ.
 */
const TYPED = `import { embed } from "cairnd";
import type { Client } from "cairnd-client";
import { startCairn } from "cairnd/testing";
export async function typed(): Promise<Client> {
  // @ts-expect-error
  await embed(1);
  const client = (await startCairn()).client();
  // @ts-expect-error
  const text: number = await client.get("key").text();
  return client;
}`;

async function types(): Promise<void> {
  const oldest = [node, await tool("package-users", "typescript5/bin/tsc")];
  const setups = [
    [oldest, "commonjs", "node10"],
    [oldest, "node16", "node16"],
    [oldest, "esnext", "bundler"],
    [currentTsc, "node16", "node16"],
    [currentTsc, "nodenext", "nodenext"],
    [currentTsc, "preserve", "bundler"],
  ] as const;
  for (const [tsc, module, moduleResolution] of setups) {
    const stricter = { exactOptionalPropertyTypes: true, noUncheckedIndexedAccess: true };
    const cwd = await userProject({
      "tsconfig.json": strictConfig({ module, moduleResolution, noEmit: true, ...stricter }),
      "plain.ts": asMain(readme()),
      "typed.ts": TYPED,
      ...(module === "commonjs" ? {} : { "module.mts": readme(), "typed-module.mts": TYPED }),
    });
    await mustRun([...tsc, "--moduleResolution", moduleResolution], { cwd });
  }
}

async function examples(): Promise<void> {
  const listing = [node, "-p", 'Object.keys(require("cairnd-client")).join()'];
  const names = (await mustRun(listing, { cwd: await installedDir() })).trim().split(",");
  const all = allExamples();
  const files = Object.fromEntries(all.map(({ name, code }) => [`${name}.mts`, programOf(code, names)]));
  const config = strictConfig({ types: ["node"], lib: ["es2023"] });
  const cwd = await userProject({ ...files, "tsconfig.json": config }, nodeTypes);
  const failures: string[] = [];
  for (const argv of [currentTsc, ...all.map(({ name }) => [node, `${name}.mjs`])]) {
    const { code, stdout, stderr } = await runCommand(argv, { cwd, timeoutMs: 20_000 });
    if (code !== 0) failures.push(`${argv[1]}:\n${tail(stdout + stderr)}`);
  }
  check(failures.length === 0, failures.join("\n\n"));
  console.log(`${all.length} examples`);
}

async function envtest(): Promise<void> {
  const source = textOf("interop/go/envtest/recipe_test.go");
  check(source.includes(recipe("Go's envtest", "go")), "docs/testing.md differs from recipe_test.go");
  const env = {
    TEST_ASSET_KUBE_APISERVER: await peer("kube-apiserver"),
    TEST_ASSET_KUBECTL: await kubectl(),
  };
  const script = recipe("Go's envtest", "sh").replace(
    "go test ./...",
    `exec "${await peer("envtest")}" -test.v`,
  );
  const timeouts = { ...env, KUBEBUILDER_CONTROLPLANE_START_TIMEOUT: "90s" };
  const report = await mustRun(["sh", "-ec", script], {
    cwd: await installedDir(),
    env: timeouts,
    timeoutMs: 150_000,
  });
  match(report, /--- PASS: TestConfigMapIsStored/, "the report of go test");
}

export const suite: Suite = {
  schedule: "weekly/release",
  covers: [
    "src/client/",
    "src/node/tls/",
    "src/node/x509/",
    "src/testkit/",
    "src/sim/",
    "src/server/embed/",
    "scripts/build/",
    "scripts/release/",
    "README.md",
    "docs/client.md",
    "docs/testing.md",
    "docs/embed.md",
    "docs/from-etcd3.md",
  ],
};
export const cases: readonly Case[] = [
  { name: "package: import and require share classes, the client loads no server", run: contents },
  { name: "package: the client installs and works without the server", run: clientAlone },
  { name: "package: works as ES module and as CommonJS", run: (settings) => runsOn([node], settings) },
  {
    name: "package: the recipe for node:test passes",
    async run() {
      const cwd = await userProject({ "recipe.test.mjs": recipe("node:test") });
      match(await mustRun([node, "--test", "--test-reporter=tap"], { cwd }), /ok 1 - a key/, "the report");
    },
  },
  {
    name: "package: works in Jest without configuration",
    longOnly: true,
    run: (settings) => withReadme(settings, jest),
  },
  { name: "package: works in Vitest", longOnly: true, run: (settings) => withReadme(settings, vitest) },
  { name: "package: strict TypeScript accepts it with every moduleResolution", run: types },
  { name: "package: an older Node is told the version that Cairn needs", run: olderNode },
  ...(
    [
      ["Bun", "bun"],
      ["Deno", "deno", "run", "--allow-all"],
    ] as const
  ).map(
    ([title, command, ...flags]): Case => ({
      name: `package: works on ${title}`,
      run: async (settings) => runsOn([await tool("runtimes", `.bin/${command}`), ...flags], settings),
    }),
  ),
  { name: "package: every example compiles and runs", longOnly: true, run: examples },
  { name: "package: envtest of controller-runtime runs on bin/etcd", limitMs: 1_200_000, run: envtest },
  {
    name: "package: TypeDoc finds no broken link",
    longOnly: true,
    async run() {
      const out = join(await userProject({}), "site");
      await mustRun([node, join(projectRoot, "dist/scripts/build/docs.js"), "--api-only", out], {
        timeoutMs: 170_000,
      });
      check(existsSync(join(out, "api/classes/cairnd-client.Client.html")), "the page of Client is missing");
    },
  },
];
