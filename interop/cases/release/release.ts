// Checks that the output of `npm run release` is complete and sufficient for docs/first-day.md: the page's commands run
// as printed, as a non-root user, with Node and the checkout hidden.
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CAIRN_VERSION } from "../../../src/base/version.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { PROMETHEUS, programs, ROOT } from "../../../test/framework/needs.ts";
import { makeRunDir, projectRoot } from "../../../test/framework/paths.ts";
import { prometheusProgram } from "../../../test/framework/peers/prometheus.ts";
import { mustRun, runCommand, tail } from "../../../test/framework/process/command.ts";
import {
  ARCHITECTURE,
  buildRelease,
  deadLinks,
  imageArchive,
  releaseDir,
} from "../../../test/framework/process/release.ts";
import { blocksOf } from "./examples.ts";

const NAME = `cairn-${CAIRN_VERSION}`;
const NOBODY = 65534;
const limitMs = 900_000;
const BLOCK_MARK = "== block";
/** The doctor exits with a nonzero code when it finds the killed member. Any other failure aborts the walkthrough. */
const PRELUDE = `exec 2>&1
trap '[[ $BASH_COMMAND = "cairn doctor "* ]] || { echo "failed: $BASH_COMMAND"; exit 1; }' ERR
[ $(id -u) != 0 ] && ! node --version && [ ! -e "$CHECKOUT/package.json" ] || exit 1
`;
/**
 * Takes the checkout and then the command as arguments. Hides Node, so that no script in bin/ can replace the release.
 */
const HIDE_AND_RUN = `ip link set lo up
for node in $(type -ap node nodejs); do mount --bind /dev/null "$node"; done
mount -t tmpfs none "$1"
exec setpriv --reuid=${NOBODY} --regid=${NOBODY} --clear-groups "\${@:2}"`;

/** In the expected output, `…` matches any text. On a line of its own, `…` matches any number of lines. */
function patternOf(expected: string): RegExp {
  const lines = (text: string): string => text.split("…").map(RegExp.escape).join(".*");
  return new RegExp(expected.split(/^…\n/m).map(lines).join("(?:.*\n)*"));
}

async function firstDay(): Promise<void> {
  const home = fs.mkdtempSync(join(tmpdir(), "cairn-newcomer-"));
  process.once("exit", () => fs.rmSync(home, { recursive: true, force: true }));
  fs.cpSync(await releaseDir(), join(home, "release"), { recursive: true });
  for (const name of ["prometheus", "promtool"] as const)
    fs.cpSync(await prometheusProgram(name), join(home, "tools", name));
  const blocks = blocksOf("docs/first-day.md").filter(({ language }) => language !== "mermaid");
  const script = blocks.map(({ language, code }) => (language === "sh" ? `echo ${BLOCK_MARK}\n${code}` : ""));
  fs.writeFileSync(join(home, "walk.sh"), PRELUDE + script.join("").replaceAll("-amd64", `-${ARCHITECTURE}`));
  await mustRun(["chown", "-R", `${NOBODY}:${NOBODY}`, home]);
  const namespaces = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"];
  const user = ["env", "-i", `HOME=${home}`, `PATH=${home}/tools:/usr/bin:/bin`, `CHECKOUT=${projectRoot}`];
  const argv = [
    ...namespaces,
    "bash",
    "-ec",
    HIDE_AND_RUN,
    "bash",
    projectRoot,
    ...user,
    "bash",
    "../walk.sh",
  ];
  const { code, stdout, stderr } = await runCommand(argv, { cwd: join(home, "release"), timeoutMs: 400_000 });
  check(code === 0, `the walkthrough exited with code ${code}:\n${tail(stdout + stderr)}`);
  const outputs = stdout.replaceAll(`-${ARCHITECTURE}`, "-amd64").split(`${BLOCK_MARK}\n`);
  let step = 0;
  for (const { language, heading, code: text } of blocks) {
    if (language === "sh") step++;
    else match(outputs[step]!, patternOf(text), `the output in "${heading}"`);
  }
  equal(outputs.length - 1, step, "blocks that ran");
  equal(
    outputs
      .slice(1)
      .join("")
      .match(/^(Error: |query error|.* is unhealthy).*/gm),
    null,
    "errors that the page does not announce",
  );
}

type Bill = {
  components: { "bom-ref": string; name: string; hashes?: { content: string }[] }[];
  dependencies: { ref: string; dependsOn: string[] }[];
};

async function checkFiles(folder: string, architectures: readonly string[]): Promise<void> {
  const archives = architectures.map((arch) => `${NAME}-linux-${arch}.tar.gz`);
  const images = architectures.map((arch) => `${NAME}-image-linux-${arch}.tar`);
  const packages = [`${NAME}.tgz`, `cairnd-${CAIRN_VERSION}.tgz`, `cairnd-client-${CAIRN_VERSION}.tgz`];
  const artifacts = [...archives, ...images, ...packages];
  const checked = await mustRun(["sha256sum", "--check", "--strict", "SHA256SUMS"], { cwd: folder });
  equal(
    [...(checked.match(/^\S+(?=: OK$)/gm) ?? [])],
    [...artifacts, `${NAME}.cdx.json`].sort(),
    "files with a checksum",
  );
  const sums = fs.readFileSync(join(folder, "SHA256SUMS"), "utf8");
  const bill: Bill = JSON.parse(fs.readFileSync(join(folder, `${NAME}.cdx.json`), "utf8"));
  const contents = (file: string): string =>
    bill.dependencies.find(({ ref }) => ref === file)!.dependsOn.join(" ");
  for (const file of artifacts) {
    const hash = bill.components.find(({ name }) => name === file)?.hashes?.[0]?.content;
    check(sums.includes(`${hash}  ${file}\n`), `the bill of materials has the checksum of ${file}`);
  }
  const { dependencies, peerDependencies } = JSON.parse(
    fs.readFileSync(join(projectRoot, "package.json"), "utf8"),
  );
  const inside = Object.keys({ ...dependencies, ...peerDependencies }).map(
    (name) => `npm/${name.replace("@", "%40")}`,
  );
  for (const file of [...archives, ...images])
    for (const name of [...inside, "generic/node", "generic/openssl"])
      check(contents(file).includes(`pkg:${name}@`), `the bill of materials has ${name} in ${file}`);
  for (const file of images)
    match(contents(file), /pkg:deb\/debian\/libc6@/, `the bill of materials of ${file}`);
  for (const file of [archives[0]!, ...packages]) {
    const unpacked = makeRunDir("unpacked");
    await mustRun(["tar", "-xf", join(folder, file), "-C", unpacked, "--exclude=bin/cairn"]);
    equal(deadLinks(unpacked), [], `dead links in ${file}`);
  }
}

/** umoci checks every digest while it unpacks. */
async function imageRuns(): Promise<void> {
  const dir = makeRunDir("image");
  await mustRun(["tar", "-xf", await imageArchive(), "-C", dir]);
  const page = fs.readFileSync(join(projectRoot, "docs/install.md"), "utf8");
  const [name] = match(page, /localhost\/cairn\/etcd:[\w.-]+\w/, "the image's name");
  await mustRun(["umoci", "unpack", `--image=.:${name}`, "bundle"], { cwd: dir, timeoutMs: limitMs });
  const { process: first } = JSON.parse(fs.readFileSync(join(dir, "bundle/config.json"), "utf8"));
  const root = join(dir, "bundle/rootfs");
  // The data directory lock and the chart's scripts need these commands.
  const use = `for tool in flock mktemp mv sleep sync; do $tool --version; done
    ${first.args.join(" ")} --data-dir /tmp/data 2> /tmp/log &
    until etcdctl put greeting hello; do kill -0 $!; done; etcdctl get greeting`;
  const enter = `ip link set lo up; mount -t proc proc proc; mount --rbind /dev dev; echo 127.0.0.1 localhost > etc/hosts
    exec chroot --userspec=nonroot . /usr/bin/env -i "$@"`;
  const argv = ["unshare", "--net", "--mount", "--pid", "--kill-child", "sh", "-ec", enter, "sh"];
  const output = await mustRun([...argv, ...first.env, "sh", "-ec", use], { cwd: root, timeoutMs: 120_000 });
  match(output, /greeting\nhello\n/, "the member in the image");
}

async function reproducible(): Promise<void> {
  const out = makeRunDir("release");
  const sums = (): string => fs.readFileSync(join(out, "SHA256SUMS"), "utf8");
  await buildRelease(out);
  await checkFiles(out, ["amd64", "arm64"]);
  const first = sums();
  fs.writeFileSync(join(out, "notes.txt"), "mine");
  await buildRelease(out);
  equal(sums(), first, "the checksums of a second run");
  await buildRelease(out, "chart");
  equal(sums(), first, "the checksums after one part was built again");
  await checkFiles(out, ["amd64", "arm64"]);
  check(fs.existsSync(join(out, "notes.txt")), "a file of the user was deleted");
}

export const suite: Suite = {
  schedule: "weekly/release",
  needs: [ROOT, ...programs("apt-get")],
  covers: ["scripts/release/", "scripts/executable/", "docs/first-day.md", "docs/install.md"],
};
export const cases: readonly Case[] = [
  {
    name: "release: the first-day walkthrough runs as printed, without root and Node",
    limitMs,
    needs: [PROMETHEUS],
    run: firstDay,
  },
  {
    name: "release: every file has a checksum, is in the bill of materials, and has no dead link",
    limitMs,
    run: async () => checkFiles(await releaseDir(), [ARCHITECTURE]),
  },
  {
    name: "release: the image serves as a non-root user",
    longOnly: true,
    limitMs,
    needs: programs("umoci"),
    run: imageRuns,
  },
  {
    name: "release: a second run gives the same bytes for both architectures, and keeps other files",
    limitMs: 2 * limitMs,
    longOnly: true,
    run: reproducible,
  },
];
