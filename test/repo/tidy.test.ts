// Goal: the rules of STYLE.md hold everywhere, and a violation is reported with its fix. Method: read import lines,
// words and first lines of the project's files, without parsing them. Rules that the compiler or the linter enforces
// are not checked here.
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { homedir } from "node:os";
import { join, posix } from "node:path";
import { test } from "node:test";
import { CAIRN_VERSION } from "../../src/base/version.ts";
import { packageRoot } from "../../src/node/process/package-root.ts";

/**
 * The directories of src, lowest layer first. This is the only list of them. A file may import from its own directory
 * and from earlier rows. Directories in the same row cannot import each other.
 */
const RANKS: readonly (readonly string[])[] = [
  ["base"],
  ["wire"],
  ["ports"],
  ["core/raft", "core/mvcc", "core/lease", "core/cluster", "core/auth"],
  ["core/watch"],
  ["core/apply"],
  ["storage/bbolt"],
  ["storage/etcdfile"],
  ["storage/log"],
  ["member"],
  ["service"],
  ["node"],
  ["client"],
  ["cli"],
  ["config"],
  ["server/http2", "server/http", "server/peer"],
  ["server/grpc", "server/bootstrap", "server/metrics"],
  ["server/gateway"],
  ["server/embed"],
  // The proxies are part of the server, but have their own command lines.
  ["server/proxy"],
  ["tools/host"],
  ["tools/datafile", "tools/lab-state", "tools/fleet"],
  ["tools/etcdctl", "tools/etcdutl", "tools/backup", "tools/lab"],
  ["tools/journal", "tools/restore"],
  ["tools/inspect", "tools/export", "tools/restore-keys"],
  ...["model", "facts", "observe", "advice", "rules", "causes", "report"].map((layer) => [
    `tools/doctor/${layer}`,
  ]),
  ["tools/doctor"],
  ["tools/audit", "tools/dashboard", "tools/cert", "tools/version"],
  ["tools/member"],
  ["tools/cluster"],
  ["sim"],
  ["testkit"],
  ["main.ts", "completion.ts"],
];
/** Directories whose code is synchronous and pure. */
const CORE: ReadonlySet<string> = new Set(["base", "wire", "core", "storage/bbolt"]);
/** The only directories that may import `node:` modules and npm packages. */
const EDGE: ReadonlySet<string> = new Set([
  "node",
  "client",
  "cli",
  "config",
  "server",
  "tools",
  "testkit",
  "main.ts",
  "completion.ts",
]);

/** Identifiers that core must not use, and what to use instead. */
const CORE_WORDS: readonly (readonly [RegExp, string])[] = [
  [/\b(async|await|Promise)\b/, "core is synchronous: return a value, and let src/member wait"],
  [/\bMath\.random\b/, "take a `random: (bound: number) => number` from the caller"],
  [/\bDate\b/, "take the time as an argument; Clock is a port of src/member"],
  [/\bconsole\b/, "return what there is to say, or take a logger from the caller"],
];

/** Patterns that no file may contain. Each is built from parts, so that this file does not match them. */
const BANNED: readonly (readonly [RegExp, string])[] = [
  [
    new RegExp(`\\b(FIX${"ME"}|TO${"DO"}|XX${"X"})\\b`),
    "do it now, or open an issue and leave the code whole",
  ],
  [/\/(home|Users)\/[a-z]/, "name no machine's folders: use a path relative to the project"],
  [
    new RegExp(`registry\\.(npmjs|yarn)|proxy\\.golang|sum\\.golang|artif${"actory"}`),
    "name no registry's host: clients know theirs",
  ],
];

/** Words that operators would not search for, and what to write instead (STYLE.md). */
const RETIRED: readonly (readonly [RegExp, string])[] = [
  [/\bprocessors?\b/i, "CPU"],
  [/(?<!unknown )certificate authorit|\b(an|the|its|own|same) authorit(y|ies)\b/i, "CA"],
  [/\bis no (text|spare|number|JSON|URL)\b/, "is not a"],
  [/\bbears? (one|no|a) failure/, "tolerates"],
  [/\banew\b/i, "again"],
  [/\bwhoever\b/i, "the subject: a client, an operator"],
  [/\bmend(s|ed)?\b/i, "fix"],
  [/\bslips?\b/i, "operator error"],
  [/\b(dice|turbulence|repertoire)\b/i, "random, chaos, catalog"],
  [/\b(syncSync|hasNewBallot|healTicket)\b/i, "fsyncBlocking, termOrVoteChanged, joinMarker"],
  [/heal_?marker|finishHealing/i, "join: only the lab and the tests heal, by removing their faults"],
];
/** The names in kinds.go are keys of test data. */
const HAS_RETIRED_WORDS = /^(test\/repo\/tidy|.*\/kinds\.go)/;

/** The entry points of commands and of the package. Nothing in src imports these. */
const ENTRIES: ReadonlySet<string> = new Set([
  "src/main.ts",
  "src/completion.ts",
  "src/client/index.ts",
  "src/node/process/cached-script.ts",
  "src/node/process/start.ts",
  "src/server/embed/embed.ts",
  "src/tools/audit/main.ts",
  "src/tools/backup/main.ts",
  "src/tools/restore/main.ts",
  "src/tools/restore-keys/main.ts",
  "src/tools/cert/main.ts",
  "src/tools/cluster/main.ts",
  "src/tools/version/main.ts",
  "src/tools/dashboard/main.ts",
  "src/tools/dashboard/page/app.tsx",
  "src/tools/doctor/main.ts",
  "src/tools/journal/main.ts",
  "src/tools/inspect/entry.ts",
  "src/tools/export/main.ts",
  "src/tools/member/main.ts",
  "src/tools/inspect/main.ts",
  "src/tools/lab/main.ts",
  "src/tools/lab/engine/slow-disk.ts",
  "src/tools/etcdctl/main.ts",
  "src/tools/etcdutl/main.ts",
  "src/testkit/index.ts",
  "src/base/globals.d.ts",
]);
/** Files that are implemented and tested, but not used yet. The list may only shrink. */
const WAITING: ReadonlyMap<string, string> = new Map([]);

const ROOT = packageRoot();
const FOLDERS = ["src", "test", "scripts", "bench", "interop", "bin", "docs", ".ci"];
const TEXT = /\.(tsx?|md|json|proto|go|mod|txt)$|^(bin|\.ci)\/[a-z]+$/;
const IMPORT = /(?:^(?:import|export|\})[^"]* from |^import |\bimport\()"([^"\n]+)"/gm;

type Source = { readonly path: string; readonly text: string };

function read(): Source[] {
  const nested = FOLDERS.flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" }).map((name) => `${folder}/${name}`),
  );
  return [...nested, ...readdirSync(ROOT)]
    .filter((path) => TEXT.test(path) && !path.includes("/testdata/") && !path.includes("/."))
    .sort()
    .map((path) => ({ path, text: readFileSync(join(ROOT, path), "utf8") }));
}

const files = read();
const code = files.filter(({ path }) => /\.tsx?$/.test(path));
const isTest = (path: string): boolean => path.endsWith(".test.ts") || path.includes("/testing/");
const product = code.filter(({ path }) => path.startsWith("src/") && !isTest(path));
const folderOf = (path: string): string => path.split("/")[1]!;
const ROOMS: ReadonlySet<string> = new Set(RANKS.flat());
/** The directory's name in RANKS: `src/core/raft/step.ts` → `core/raft`. */
function roomOf(path: string): string {
  const parts = path.split("/").slice(1);
  return [3, 2].map((depth) => parts.slice(0, depth).join("/")).find((room) => ROOMS.has(room)) ?? parts[0]!;
}
const rankOf = (room: string): number => RANKS.findIndex((row) => row.includes(room));
const isIn = (zone: ReadonlySet<string>, path: string): boolean =>
  zone.has(folderOf(path)) || zone.has(roomOf(path));

function importsOf({ path, text }: Source): string[] {
  return [...text.matchAll(IMPORT)].map((match) => {
    const name = match[1]!;
    return name.startsWith(".") ? posix.join(posix.dirname(path), name) : name;
  });
}

/** Returns the code without comments and string literals. */
function bare(text: string): string {
  return text
    .replace(/"(?:[^"\\\n]|\\.)*"/g, '""')
    .replace(/\/\*[\s\S]*?\*\//g, " ")
    .replace(/\/\/.*$/gm, " ");
}

function none(violations: readonly string[]): void {
  assert.equal(violations.length, 0, `\n  ${violations.join("\n  ")}\n`);
}

test("imports go only to lower layers", () => {
  const wrong: string[] = [];
  for (const source of product) {
    const from = roomOf(source.path);
    if (rankOf(from) < 0) wrong.push(`${source.path}: give src/${from} a rank in test/repo/tidy.test.ts`);
    for (const target of importsOf(source)) {
      if (!target.startsWith("src/")) continue;
      const to = roomOf(target);
      if (to === from || rankOf(to) < rankOf(from)) continue;
      wrong.push(`${source.path} imports ${target}: move what it needs below src/${from}, or hand it in`);
    }
  }
  none(wrong);
});

/**
 * Maps each directory to the sibling directories that it imports, including from subdirectories, with one example
 * import each.
 */
function siblingImports(): Map<string, Map<string, string>> {
  const graph = new Map<string, Map<string, string>>();
  for (const source of code.filter(({ path }) => !isTest(path))) {
    for (const target of importsOf(source)) {
      const from = posix.dirname(source.path).split("/");
      const to = posix.dirname(target).split("/");
      const depth = from.findIndex((name, i) => name !== to[i]) + 1;
      if (depth === 0 || depth > to.length) continue;
      const folder = from.slice(0, depth).join("/");
      const edges = graph.get(folder) ?? new Map<string, string>();
      graph.set(folder, edges.set(to.slice(0, depth).join("/"), `${source.path} imports ${target}`));
    }
  }
  return graph;
}

test("no two directories import each other, directly or through others", () => {
  const graph = siblingImports();
  const wrong: string[] = [];
  for (const [start, edges] of graph) {
    // A breadth-first search: the loop also visits the entries that it adds.
    const reached = new Map(edges);
    for (const [folder, chain] of reached) {
      for (const [next, edge] of graph.get(folder) ?? []) {
        if (!reached.has(next)) reached.set(next, `${chain}, ${edge}`);
      }
    }
    if (reached.has(start)) wrong.push(`${reached.get(start)}: move the shared part below these folders`);
  }
  none(wrong);
});

test("tools do not import the server", () => {
  const wrong: string[] = [];
  for (const source of product) {
    if (folderOf(source.path) !== "tools") continue;
    for (const target of importsOf(source)) {
      if (!target.startsWith("src/server/")) continue;
      wrong.push(`${source.path} imports ${target}: use src/client, or move the shared part below both`);
    }
  }
  none(wrong);
});

test("the server reaches no tool, so that no tool runs on a member's thread", () => {
  const sources = new Map(code.map((source) => [source.path, source]));
  // A breadth-first search: the loop also visits the entries that it adds.
  const reached = new Map([["src/main.ts", "src/main.ts"]]);
  for (const [path, chain] of reached) {
    const source = sources.get(path);
    if (source === undefined || folderOf(path) === "tools") continue;
    for (const target of importsOf(source))
      if (!reached.has(target)) reached.set(target, `${chain} imports ${target}`);
  }
  assert.ok(reached.has("src/member/member.ts"));
  none([...reached].flatMap(([path, chain]) => (path.startsWith("src/tools/") ? chain : [])));
});

test("only the wiring knows which engine a member runs on", () => {
  const wiring = /^src\/(member\/(open\/open[-.]|consensus\/)|server\/(embed|metrics)\/|sim\/)/;
  const wrong = product
    .filter(({ path }) => !wiring.test(path))
    .filter((source) => importsOf(source).some((path) => /\/(raft|journal)-engine\.ts$/.test(path)))
    .map(({ path }) => `${path} imports an engine: use the Engine of member/consensus/engine.ts`);
  none(wrong);
});

test("jobs and services get the parts that they need, never the whole member", () => {
  const wiring =
    /^src\/(member\/open\/(open|open-journal|assembly)\.ts|server\/(embed|metrics)\/|sim\/|testkit\/|main\.ts)/;
  const wrong = product
    .filter((source) => !wiring.test(source.path) && importsOf(source).includes("src/member/member.ts"))
    .map(({ path }) => `${path} imports member.ts: take the replica, or the few parts that it needs`);
  none(wrong);
});

test("the product imports nothing of its tests and nothing from outside src", () => {
  const wrong: string[] = [];
  for (const source of product) {
    for (const target of importsOf(source)) {
      if (/^(src\/|node:)/.test(target) ? !isTest(target) : !/^(\.|scripts|bench|interop)/.test(target))
        continue;
      wrong.push(`${source.path} imports ${target}: move the shared part into a file of its own in src`);
    }
  }
  none(wrong);
});

test("no file imports a test file", () => {
  const imported = new Set(code.flatMap(importsOf).filter((path) => path.endsWith(".test.ts")));
  none([...imported].map((path) => `${path} is imported: move its helpers to a testing/ folder`));
});

test("only the edge names node: modules and packages", () => {
  const wrong: string[] = [];
  for (const source of product) {
    if (isIn(EDGE, source.path)) continue;
    for (const target of importsOf(source)) {
      if (target.startsWith("src/")) continue;
      wrong.push(`${source.path} imports ${target}: reach it through a port of src/ports`);
    }
  }
  none(wrong);
});

test("core uses no promises, randomness, clock or console", () => {
  const wrong: string[] = [];
  for (const { path, text } of product) {
    if (!isIn(CORE, path) || path.endsWith(".d.ts")) continue;
    const lines = bare(text).split("\n");
    for (const [word, instead] of CORE_WORDS) {
      const found = lines.find((line) => word.test(line));
      if (found !== undefined) wrong.push(`${path}: "${found.trim()}": ${instead}`);
    }
  }
  none(wrong);
});

test("core raises errors only where bytes are decoded, and otherwise rethrows those of a read", () => {
  const readers = new Set(["base", "wire", "storage/bbolt"]);
  const wrong = product
    .filter(({ path }) => isIn(CORE, path) && !readers.has(roomOf(path)))
    .filter(({ text }) => /\bthrow\b(?! (error|cold);| withRows\(error,)/.test(bare(text)))
    .map(({ path }) => `${path}: return an EtcdError of base/errors.ts, or assert`);
  none(wrong);
});

test("only test files cast to never", () => {
  const wrong = code
    .filter(({ path, text }) => !path.endsWith(".test.ts") && /\bas never\b/.test(bare(text)))
    .map(({ path }) => `${path}: "as never" fits every type: name the type, or use its constructor`);
  none(wrong);
});

test("no rule of the doctor takes an unknown value for zero", () => {
  const wrong = product
    .filter(
      ({ path, text }) => path.startsWith("src/tools/doctor/rules/") && /\?\? 0(?![\d.])/.test(bare(text)),
    )
    .map(
      ({ path }) =>
        `${path}: report what is missing, or use facts/observed.ts or a counter of metrics-view.ts`,
    );
  none(wrong);
});

test("no type is called Place", () => {
  const vague = /\b(?:type|interface|class) (\w*Places?)\b/;
  const wrong = code
    .filter(({ text }) => vague.test(bare(text)))
    .map(
      ({ path, text }) => `${path}: "${vague.exec(bare(text))![1]}": name what it holds, such as FileRange`,
    );
  none(wrong);
});

test("only our resolver uses the lookups of node:dns", () => {
  const direct = /^import (?!type |\{ getServers \})[^;]* from "node:dns/m;
  const users = product.filter(({ text }) => direct.test(text)).map(({ path }) => path);
  assert.deepEqual(users, ["src/node/dns/sources.ts"]);
});

test("only src/node reads /proc, /sys and /dev", () => {
  const wrong = product
    .filter(
      ({ path, text }) =>
        folderOf(path) !== "node" && /"\/(proc|sys|dev)\//.test(text.replace('"/dev/null"', "")),
    )
    .map(({ path }) => `${path}: ask src/node for it, which knows what to do elsewhere`);
  none(wrong);
});

test("tools believe a process only on the kernel's evidence", () => {
  // The doctor's list of the busiest processes only shows their names.
  const allowed =
    /^src\/(node\/host\/processes|tools\/(host\/settings\/trust|doctor\/observe\/collect\/looks))\.ts$/;
  const wrong = product
    .filter(
      ({ path, text }) =>
        !allowed.test(path) && /\bunverifiedProcesses\b|\}\/(cmdline|environ|comm)\b/.test(text),
    )
    .map(
      ({ path }) => `${path}: use findMembers or nodeProcesses, because any user can choose a command line`,
    );
  none(wrong);
});

test("tools read only regular files of the node, up to a limit", () => {
  const readers = /^src\/(cli|tools\/(host\/(settings|cluster)|audit|cert|dashboard|doctor|member))\//;
  const unbounded =
    /(?<!guarded\.)\breadFileSync\b|(?<!guarded\.)\bopenSync\([^\n]*"r"|\breadFile\b[^;]*"node:fs/;
  const wrong = product
    .filter(({ path, text }) => readers.test(path) && unbounded.test(text))
    .map(({ path }) => `${path}: use src/node/read-text.ts, because a FIFO would block the command`);
  none(wrong);
});

/** The parts of node:fs that only read metadata, use a descriptor, or create a private directory with a random name. */
const HARMLESS_FILE_CALL =
  /^(exists|[fl]?stat|statfs|readdir|readlink|realpath|mkdtemp|read|write|close|fsync|ftruncate)(Sync)?$|^constants$|^[A-Z]\w*Fs$|Stats$|^Dirent$/;
/** The tools that may use all of node:fs, and why that is safe. */
const UNGUARDED: readonly (readonly [RegExp, string])[] = [
  [/^src\/tools\/lab(-state)?\//, "the lab's directory is private"],
  [/^src\/tools\/member\/sandbox\/trial\.ts/, "only root can write /run"],
  [/^src\/tools\/fleet\/session\/(host-lock|lent-files)\.ts/, "only root can write /run and /var/lib"],
  [/^src\/tools\/(cert\/files|member\/configuration)\.ts/, "they work in a pinned directory"],
  [/^src\/tools\/etcdctl\/run\/snapshot\.ts/, "it creates one new file, at the operator's path"],
];

test("tools open, create, move and delete files only through src/node/guarded", () => {
  const wrong: string[] = [];
  for (const { path, text } of product) {
    if (folderOf(path) !== "tools" || UNGUARDED.some(([pattern]) => pattern.test(path))) continue;
    const imported = [...text.matchAll(/^import (?!type |\* as fs )([^;]*) from "node:fs/gm)];
    const names = [
      ...imported.flatMap(([, list]) => list!.replace(/type \w+/g, "").match(/\w+/g) ?? []),
      ...(bare(text).match(/(?<=\bfs\.)\w+/g) ?? []),
    ].filter((name) => !HARMLESS_FILE_CALL.test(name));
    const indirect =
      /\b(nodeDisk|writeFileDurably)\(|createDirectories[^;]*durable-files|\b(lockFile|lockDatabase|tryLockDatabase)\((?![^;]*guardedLocks)/g;
    for (const name of [...names, ...(text.match(indirect) ?? [])])
      wrong.push(`${path}: "${name}" follows any user's link as root: see src/tools/host/README.md`);
  }
  none(wrong);
});

test("no step, hint or log line has the operator run chown, mkdir or touch on a member's path", () => {
  // These paths are root's own: the folder of rescue files, root's kubeconfig, and the drop-ins of a unit.
  const allowed =
    /^(mkdir -p (\$\{(RESCUE_DIRECTORY|folder)\}|\/var\/backups )|chown --reference="\$\(dirname)/;
  const command = /\b(chown|chgrp|mkdir|touch|install -d) +(-|\$\{|['"]?\/).*/g;
  const printing = [
    ...product.filter(({ path }) => !path.startsWith("src/tools/lab/engine/")),
    ...files.filter(({ path }) => /^docs\/(runbook|operations|recovery|doctor)\.md$/.test(path)),
  ];
  const wrong = printing.flatMap(({ path, text }) =>
    (text.match(command) ?? [])
      .filter((found) => !allowed.test(found))
      .map((found) => `${path}: "${found}" follows the user's links: advise cairn member repair-directory`),
  );
  none(wrong);
});

test("every outside program is started through src/node/programs.ts", () => {
  // etcdctl runs the user's own command as etcd's does.
  const wrong = product
    .filter(({ path }) => !/^src\/node\/(programs|process\/user-command)\.ts$/.test(path))
    .filter(({ text }) =>
      /^import (?!type )[^;]*"node:child_process"|import\("node:child_process/m.test(text),
    )
    .map(({ path }) => `${path}: import spawn or execFile from src/node/programs.ts`);
  none(wrong);
});

test("our own files are reached in a way that also works in the single executable", () => {
  const byPath = /new Worker\(|process\.execPath|readFile(Sync)?\(\s*(new URL|join\(packageRoot)/;
  const wrong = product
    .filter(
      ({ path, text }) => !/^src\/node\/process\/(own-files|thread)\.ts$/.test(path) && byPath.test(text),
    )
    .map(({ path }) => `${path}: use readOwnFile, startThread or ownCommand of src/node/process`);
  none(wrong);
});

test("every file starts with a comment", () => {
  const wrong: string[] = [];
  for (const { path, text } of files) {
    if (!/\.(tsx?|go)$|^bin\/[a-z]+$/.test(path)) continue;
    // The first lines of an executable script are its shebang and shell preamble.
    const head = text.replace(/^#!.*\n(":" .*\n)?/, "").trimStart();
    if (/^(\/\/|\/\*)/.test(head)) continue;
    wrong.push(`${path}: open with a comment: what it is, who calls it, what it must never do`);
  }
  none(wrong);
});

test("no to-do markers, absolute paths or registry hosts", () => {
  const wrong: string[] = [];
  const folders = [ROOT, homedir()].filter((folder) => folder.length > "/root".length);
  for (const { path, text } of files) {
    if (path.startsWith("interop/") && path.endsWith(".sum")) continue;
    for (const [word, instead] of BANNED) {
      const match = word.exec(text);
      if (match !== null) wrong.push(`${path}: "${match[0]}": ${instead}`);
    }
    const folder = folders.find((name) => text.includes(`${name}/`));
    if (folder !== undefined) wrong.push(`${path}: "${folder}": use a path relative to the project`);
  }
  none(wrong);
});

test("no unused files", () => {
  const used = new Set(code.filter(({ path }) => !path.endsWith(".test.ts")).flatMap(importsOf));
  // The simulator is used only by tests.
  const unused = product.filter(
    ({ path }) => !used.has(path) && !ENTRIES.has(path) && folderOf(path) !== "sim",
  );
  none([
    ...unused
      .filter(({ path }) => !WAITING.has(path))
      .map(({ path }) => `${path}: nothing imports it: wire it, remove it, or name it in ENTRIES`),
    ...[...WAITING.keys()]
      .filter((path) => !unused.some((source) => source.path === path))
      .map((path) => `${path} waits no longer: take it off WAITING in test/repo/tidy.test.ts`),
  ]);
});

test("paths and links in documents exist", () => {
  const wrong: string[] = [];
  for (const { path, text } of files) {
    if (!path.endsWith(".md")) continue;
    const named = text.matchAll(/`((?:src|scripts|bench|interop|docs|bin)\/[\w./-]+\w)`|\]\(([\w./-]+)\)/g);
    for (const [, quoted, linked] of named) {
      const target = quoted ?? posix.join(posix.dirname(path), linked!);
      if (!existsSync(join(ROOT, target))) wrong.push(`${path} names ${target}: fix the name, or drop it`);
    }
  }
  none(wrong);
});

test("nothing installs or runs Cairn by a name that a third party could publish", () => {
  const byName =
    /\b(?:npx|npm (?:install|i|exec))(?: +-[\w-]+)* +(?:cairnd?|cairnd-client|etcd(?:ctl|utl)?)(?![\w.-])/;
  const wrong = files.filter(({ text }) => byName.test(text));
  none(
    wrong.map(
      ({ path, text }) => `${path}: "${byName.exec(text)![0]}": name the file of the release, or bin/`,
    ),
  );
});

test("documents name the files of this version, and the changelog has it", () => {
  const wrong: string[] = [];
  for (const { path, text } of files) {
    if (path === "CHANGELOG.md" && !text.includes(`\n## ${CAIRN_VERSION}\n`))
      wrong.push(`${path}: add a section for ${CAIRN_VERSION}`);
    if (!path.endsWith(".md") || /^(CHANGELOG|docs\/decisions)/.test(path)) continue;
    for (const [name, version] of text.matchAll(/\bcairn(?:d|d-client)?[-.](\d+\.\d+\.\d+)/g))
      if (version !== CAIRN_VERSION) wrong.push(`${path}: "${name}": the version is ${CAIRN_VERSION}`);
  }
  none(wrong);
});

test("no retired words", () => {
  const wrong: string[] = [];
  for (const { path, text } of files) {
    if (HAS_RETIRED_WORDS.test(path) || /\/(generated|proto)\//.test(path)) continue;
    for (const [word, instead] of RETIRED) {
      const match = word.exec(text);
      if (match !== null) wrong.push(`${path}: "${match[0]}": write ${instead}`);
    }
  }
  none(wrong);
});

test("the indexes of docs list every document once", () => {
  const wrong: string[] = [];
  for (const { path } of files) {
    if (!/^docs\/.*\.md$/.test(path) || path.endsWith("/README.md")) continue;
    const folder = path.startsWith("docs/decisions/") ? "docs/decisions" : "docs";
    const index = readFileSync(join(ROOT, folder, "README.md"), "utf8");
    if (index.split(`](${posix.relative(folder, path)})`).length !== 2)
      wrong.push(`${path}: link it once in ${folder}/README.md`);
  }
  none(wrong);
});

test("a decision's file is named after its number and title, and states a problem and a choice", () => {
  const wrong: string[] = [];
  for (const { path, text } of files) {
    if (!/^docs\/decisions\/\d/.test(path)) continue;
    const words =
      text
        .split("\n", 1)[0]!
        .toLowerCase()
        .replaceAll("'", "")
        .match(/[a-z0-9]+/g) ?? [];
    const name = `${words.join("-")}.md`;
    if (posix.basename(path) !== name) wrong.push(`${path}: its first line, "# NNN Title", asks for ${name}`);
    for (const part of ["**Problem.**", "**Choice"])
      if (!text.includes(`\n${part}`)) wrong.push(`${path}: add a paragraph that begins with ${part}`);
  }
  none(wrong);
});

test("tests find their files both from source and from dist", () => {
  const assumesLayout =
    /new URL\([^)]*import\.meta\.url|fileURLToPath\(import\.meta\.url|import\.meta\.dirname/;
  const needsBuild = /(projectFile\(|join\((ROOT|packageRoot\(\)), )["`]dist\b/;
  const wrong = code
    .filter(({ path }) => isTest(path) && path !== "src/node/testing/project-files.ts")
    .filter(({ text }) => assumesLayout.test(text) || needsBuild.test(text))
    .map(({ path }) => `${path}: use projectFile for data, builtFile for the bundle, moduleUrl for a module`);
  none(wrong);
});

test("the lock file lists the packages of every platform", () => {
  type Packages = Record<string, { optionalDependencies?: Record<string, string>; resolved?: string }>;
  const text = readFileSync(join(ROOT, "package-lock.json"), "utf8");
  const { packages } = JSON.parse(text) as { packages: Packages };
  const wrong: string[] = [];
  for (const [path, { optionalDependencies, resolved }] of Object.entries(packages)) {
    if (resolved !== undefined)
      wrong.push(`${path} names a host: keep omit-lockfile-registry-resolved in .npmrc`);
    for (const name of Object.keys(optionalDependencies ?? {})) {
      if (packages[`node_modules/${name}`] !== undefined) continue;
      wrong.push(`${name} is missing: npm ci refuses the file; a registry that lacks it had a hand in this`);
    }
  }
  none(wrong);
});
