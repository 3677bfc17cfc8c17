// Goal: processes and files of a less privileged user do not steer root's commands. Method: real processes that are
// merely named etcd, and the files of a machine in a temporary root.
import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import type { TestContext } from "node:test";
import { FILE_BYTES_MAX } from "../../node/read-text.ts";
import { linuxOnly, rootOnly, testWith } from "../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { deletedFileOf, useOf } from "../host/data-directory/use.ts";
import { runProgram } from "../host/procedure/programs.ts";
import { findMembers, merged } from "../host/settings/discovery.ts";
import { MachineFiles } from "../host/settings/machine-files.ts";
import { findPrograms } from "../host/settings/programs.ts";
import { editFile } from "../member/configuration.ts";
import { runExecPlugin } from "./observe/collect/kubernetes/exec-plugin.ts";
import { readKubeconfig } from "./observe/collect/kubernetes/kubeconfig.ts";
import { type LocalMember, skippedProcesses } from "./observe/collect/local-members.ts";
import { type Asked, findOnMachine } from "./observe/target.ts";
import { asking } from "./testing/defaults.ts";

const test = testWith(linuxOnly("finding the member of a host"));
const testAsRoot = testWith(rootOnly("acting as another user"));

const [SERVICE, STRANGER] = [61001, 61002];
const UNIT = "/etc/systemd/system/etcd.service";
const SAME = ["--name=foreign-input", "--initial-advertise-peer-urls=http://127.0.0.1:1"];
const LOGIN: Asked = asking([], { username: "root", password: "secret" });

function machine(): string {
  return temporaryDirectory({
    [UNIT]: `[Service]\nUser=${SERVICE}\nEnvironmentFile=/flags\nExecStart=/bin/etcd ${SAME.join(" ")}`,
    "/flags": "ETCD_DATA_DIR=/data\nETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:2",
    "/data/member/snap/db": "",
    "/other/member/snap/db": "",
  });
}

type Lookalike = { uid?: number; name?: string; holds?: string; prefix?: readonly string[] };

/** The shell ignores the words after its script, and exits when its input closes. */
async function lookalike(
  t: TestContext,
  { uid = 0, name = "etcd", holds = "/dev/null", prefix = [] }: Lookalike,
): Promise<number> {
  const script = `exec -a ${name} bash --norc -c 'read -r pid _ < /proc/self/stat; echo $pid; read' "$@"`;
  const [command, ...args] = [
    ...prefix,
    "bash",
    "--norc",
    "-c",
    script,
    "-",
    ...SAME,
    "--advertise-client-urls=http://127.0.0.1:3",
  ];
  const fd = fs.openSync(holds, "r+");
  const child = spawn(command!, args, { uid, gid: uid, cwd: "/", stdio: ["pipe", "pipe", "inherit", fd] });
  fs.closeSync(fd);
  t.after(() => {
    child.stdin!.end();
    return once(child, "exit");
  });
  return Number(String(await once(child.stdout!, "data")));
}

testAsRoot(
  "the holder of the directory outranks the unit's user, and another user's process is only mentioned",
  async (t) => {
    const root = machine();
    const memberPid = async () => merged((await findMembers(root)).members)[0]!.pid;
    const pid = await lookalike(t, { uid: STRANGER });
    assert.deepEqual((await findOnMachine(LOGIN, root)).target.endpoints, ["http://127.0.0.1:2"]);
    assert.ok(
      (await findMembers(root)).ignored.some(
        ({ text }) => text === `process ${pid} runs as user ${STRANGER}`,
      ),
    );
    assert.equal(await lookalike(t, { uid: SERVICE }), await memberPid());
    assert.equal(
      await lookalike(t, { uid: SERVICE, holds: `${root}/data/member/snap/db` }),
      await memberPid(),
    );
  },
);

testAsRoot("root in a container is a member only if its directory is named", async (t) => {
  if (spawnSync("unshare", ["-npf", "true"]).status !== 0) return t.skip("needs namespaces");
  const root = machine();
  const pid = await lookalike(t, { prefix: ["unshare", "-npf"], holds: `${root}/other/member/snap/db` });
  for (const named of [[], [{ dataDirectory: `${root}/other`, walDirectory: "" }]])
    assert.equal(
      (await findMembers(root, named)).members.filter((one) => one.pid === pid).length,
      named.length,
    );
});

testAsRoot("every etcd process that is not examined is named as skipped", async (t) => {
  const pids = [await lookalike(t, { uid: STRANGER }), await lookalike(t, {})];
  const found = await findMembers(temporaryDirectory());
  const skipped = (examined: LocalMember[]) => skippedProcesses(found, examined, []).map(({ pid }) => pid);
  assert.ok(pids.every((pid) => skipped([]).includes(pid)));
  assert.ok(!skipped([{ flags: {}, pid: pids[1] }]).includes(pids[1]!));
});

testAsRoot("a stranger's deleted file with the path of the database is no evidence", async (t) => {
  if (spawnSync("unshare", ["-m", "true"]).status !== 0) return t.skip("needs namespaces");
  const place = { dataDirectory: `${machine()}/data`, walDirectory: "" };
  const forge = `mount -t tmpfs none "$0"; exec 9>"$0/db"; rm "$0/db"; exec setpriv --reuid=${STRANGER} "$@"`;
  const prefix = ["unshare", "-m", "bash", "-ec", forge, `${place.dataDirectory}/member/snap`];
  assert.ok(deletedFileOf(await lookalike(t, { prefix })));
  assert.deepEqual((await useOf(place)).pids, []);
  const pid = await lookalike(t, { uid: STRANGER, holds: `${place.dataDirectory}/member/snap/db` });
  fs.rmSync(place.dataDirectory, { recursive: true });
  assert.deepEqual((await useOf(place)).pids, [pid]);
});

testAsRoot("another user's process is not the node's API server", async (t) => {
  const root = temporaryDirectory({
    "/etc/systemd/system/kube-apiserver.service": "[Service]\nExecStart=/bin/kube-apiserver",
  });
  const pid = await lookalike(t, { uid: STRANGER, name: "kube-apiserver" });
  assert.notEqual((await findPrograms(new MachineFiles(root)))[0]!.pid, pid);
});

testAsRoot("a password does not follow settings that another user can write", async () => {
  for (const [path, uid, isTrusted] of [
    ["/flags", SERVICE, true],
    ["/flags", STRANGER, false],
    [UNIT, SERVICE, false],
    ["/etc/systemd", STRANGER, true],
  ] as const) {
    const root = machine();
    fs.chownSync(root + path, uid, uid);
    const found = findOnMachine(LOGIN, root);
    await (isTrusted ? found : assert.rejects(found, /not sent .* can change .*--endpoints/));
    await findOnMachine({ ...LOGIN, endpoints: ["http://127.0.0.1:2"] }, root);
  }
});

testAsRoot(
  "the owner of the kubelet's manifests is trusted, unless anybody could have become it",
  async () => {
    const pod = { metadata: { name: "etcd" }, spec: { containers: [{ name: "etcd", command: ["etcd"] }] } };
    const root = temporaryDirectory({ "/etc/kubernetes/manifests/etcd.yaml": JSON.stringify(pod) });
    const distrust = async () => (await findMembers(root)).members.find((one) => one.pod)!.distrust;
    for (const path of ["", "/manifests"]) fs.chownSync(`${root}/etc/kubernetes${path}`, STRANGER, STRANGER);
    assert.equal(await distrust(), undefined);
    fs.chmodSync(`${root}/etc`, 0o1777);
    assert.match((await distrust())!, /user 61002 can change/);
  },
);

test("a password is not sent to an address that is only a guess", async () => {
  // This host may have a real member at the default address.
  await findOnMachine(LOGIN, temporaryDirectory()).then(
    ({ by }) => assert.notEqual(by, "guess"),
    (error) => assert.match(String(error), /not sent to .*--endpoints/),
  );
});

test("a FIFO, a device and a huge file are reported, and not read", () => {
  const files = new MachineFiles(temporaryDirectory({ "/huge": "" }));
  fs.truncateSync(`${files.root}/huge`, FILE_BYTES_MAX + 1);
  execFileSync("mkfifo", [`${files.root}/pipe`]);
  fs.symlinkSync("/dev/zero", `${files.root}/device`);
  for (const path of ["/huge", "/pipe", "/device"]) assert.ok(files.text(path) === undefined, path);
  assert.deepEqual(files.problems, [
    "/huge: the file is larger than 16 MiB",
    "/pipe: not a regular file",
    "/device: not a regular file",
  ]);
});

testAsRoot("root does not run an executable that the member's user can replace as root", async () => {
  // The temporary directory of the tests may be closed to other users.
  const directory = fs.mkdtempSync("/tmp/cairn-program-");
  try {
    fs.symlinkSync("/bin/sh", `${directory}/sh`);
    fs.chownSync(directory, SERVICE, SERVICE);
    assert.equal(await runProgram([`${directory}/sh`, "-c", "id -u"]), `${SERVICE}\n`);
  } finally {
    fs.rmSync(directory, { recursive: true });
  }
});

testAsRoot("root's file is not edited through the link of another user", () => {
  const root = machine();
  fs.symlinkSync("flags", `${root}/link`);
  fs.lchownSync(`${root}/link`, SERVICE, SERVICE);
  assert.throws(
    () =>
      editFile(
        `${root}/link`,
        () => "changed",
        () => {},
      ),
    /is a link of user 61001/,
  );
});

testAsRoot(
  "another user's kubeconfig gets neither root's token nor a plugin, unless it is named",
  async () => {
    const path = `${temporaryDirectory({ "/token": "secret" })}/config`;
    const read = (user: object, foundBy = path) => {
      const clusters = [{ name: "a", cluster: { server: "https://a.example" } }];
      const contexts = [{ name: "a", context: { cluster: "a", user: "a" } }];
      fs.writeFileSync(path, JSON.stringify({ clusters, contexts, users: [{ name: "a", user }] }));
      fs.chownSync(path, STRANGER, STRANGER);
      return readKubeconfig({ paths: [path], foundBy, context: "", kubectlFlag: "" }, {});
    };
    assert.match(JSON.stringify(await read({ tokenFile: "token" })), /token is not used, because user 61002/);
    assert.match(JSON.stringify(await read({ tokenFile: "token" }, "--kubeconfig")), /"token":"secret"/);
    const found = await read({
      exec: { command: "true", apiVersion: "client.authentication.k8s.io/v1beta1" },
    });
    assert.ok("access" in found);
    assert.match(JSON.stringify(await runExecPlugin(found.access.exec!, 60_000)), /was not run/);
  },
);
