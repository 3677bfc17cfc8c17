// Goal: a unit gives the data directory that systemd would give it, or a refusal with the file and the line, and never
// etcd's default in place of either. Method: the files of a machine in a temporary root. The interop cases "systemd:"
// compare generated units with a real systemd.
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: this is the syntax of systemd and the shell
import assert from "node:assert/strict";
import { test } from "node:test";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { dropInText } from "../../member/program-drop-in.ts";
import { findMembers, merged } from "./discovery.ts";
import { scriptPathOf, scriptText } from "./program-script.ts";
import { KUBEADM_MANIFEST } from "./static-pods.ts";

const UNIT = "/etc/systemd/system/etcd.service";
const WITH_FILE = "EnvironmentFile=/e/a.conf\nExecStart=/bin/etcd $FLAGS";

/** `text` is both an environment file and a script. The usual file of a package must never be a fallback. */
async function found(settings: string, text = "", more: Record<string, string> = {}) {
  const root = temporaryDirectory({
    [UNIT]: `[Service]\n${settings}`,
    "/e/a.conf": text,
    "/etc/default/etcd": "ETCD_DATA_DIR=/wrong",
    "/etc/machine-id": `${"5e".repeat(16)}\n`,
    ...more,
  });
  const { members, unread } = await findMembers(root);
  const declared = members.filter(({ kind }) => kind !== "process");
  return {
    declared,
    unread,
    directories: declared.map(({ dataDirectory }) => dataDirectory.slice(root.length)),
  };
}

test("the data directory is the one that systemd gives the member", async () => {
  for (const [directory, settings, text] of [
    ["/d", "EnvironmentFile=/e/*.conf\nExecStart=/bin/etcd", "ETCD_DATA_DIR=/d\r\n"],
    ["/a b", WITH_FILE, "FLAGS=\"--name -c\n  --data-dir '/a b'\""],
    ["/d", `Environment=ETCD_DATA_DIR=/d\n${WITH_FILE}`, "export ETCD_DATA_DIR=/x"],
    ["/d", `Environment=ETCD_DATA_DIR=/d\n${WITH_FILE}\n[Install]\nEnvironment=ETCD_DATA_DIR=/x`],
    ["/var/lib/s", "StateDirectory=s\nExecStart=/bin/etcd \\\r\n --data-dir=${STATE_DIRECTORY}"],
    [`/var/log/${"5e".repeat(16)}%`, "ExecStart=-/bin/etcd --data-dir %L/%m%%"],
    ["/w/-c.etcd", "WorkingDirectory=/w\nExecStart=/bin/etcd --name -c"],
    ["/host/d", "BindPaths=/host:/in\nExecStart=/bin/etcd --data-dir /in/d"],
    ["/d", "ExecStart=/usr/bin/env ETCD_DATA_DIR=/d nice -n -5 /bin/etcd"],
    [
      "/w/a b",
      "ExecStart=/e/a.conf --name x",
      '#!/bin/sh\nD="a b"\ncd /w && exec etcd --data-dir "$D" "$@" 2>&1',
    ],
    ["/d", "ExecStart=/bin/sh -c 'set -a; . /e/a.conf; exec /bin/etcd'", "export ETCD_DATA_DIR=/d # here"],
  ])
    assert.deepEqual((await found(settings!, text)).directories, [directory], settings);
});

test("a start script gives the directory that the shell gives the member", async () => {
  const scripts = [
    "\n/bin/etcd --version\nexec /bin/etcd --data-dir /d",
    '\nA="--name a"\nA+=" --data-dir /d"\nexec etcd $A',
    "\nB=/d D=$B\nexec etcd --data-dir=$D",
    "\nD=/d\nD=/x etcd --data-dir=$D",
    " -ea\nETCD_DATA_DIR=/d\nexec etcd",
    "\nset -o allexport\nETCD_DATA_DIR=/d\nset +o allexport\nETCD_CONFIG_FILE=/x\nexec etcd",
    "\nmkdir -p /d && cd /d && wait-for-network && exec etcd --data-dir .",
  ];
  const results = await Promise.all(
    scripts.map((text) => found("ExecStart=/e/a.conf", `#!/bin/bash${text}`)),
  );
  assert.deepEqual(
    results.map(({ directories }) => directories.join()),
    scripts.map(() => "/d"),
  );
});

test("a start script that has the server's name is followed, and a launcher is not", async () => {
  for (const [script, directory] of [
    ['exec /bin/etcd --data-dir /d "$@"', "/d"],
    ['if true; then exec node /opt/etcd.js "$@"; fi', "/a.etcd"],
  ]) {
    const { directories } = await found("ExecStart=/sbin/etcd --name a", "", {
      "/sbin/etcd": `#!/bin/sh\n${script}`,
    });
    assert.deepEqual(directories, [directory]);
  }
});

test("a disabled unit that is not understood does not hide an enabled one", async () => {
  const { directories, unread } = await found(
    "ExecStart=/bin/etcd --data-dir /d",
    "#!/bin/sh\nif true; then etcd; fi",
    {
      "/etc/systemd/system/multi-user.target.wants/etcd.service": "",
      "/lib/systemd/system/etcd-member.service": "[Service]\nExecStart=/e/a.conf",
    },
  );
  assert.deepEqual([directories, unread], [["/d"], []]);
});

test("what is not understood gives no member, and is named with its file and line", async () => {
  for (const [place, settings, text] of [
    [`${UNIT}:3`, "ExecStart=/bin/etcd\nEnvironment=ETCD_DATA_DIR=/%v"],
    [`${UNIT}:2`, "ExecStart=/bin/etcd \\ \n --data-dir /d"],
    [`${UNIT}:2`, "ExecStart=/bin/etcd --data-dir '/d"],
    [`${UNIT}:2`, "ExecStart=/usr/bin/docker run etcd"],
    [`${UNIT}:2`, "ExecStart=/bin/sh -c 'exec etcd --data-dir $(cat /where)'"],
    [`${UNIT}:2`, "RootDirectory=/jail\nExecStart=/bin/etcd"],
    ["/e/a.conf:2", WITH_FILE, "# a \\\nETCD_DATA_DIR=/d"],
    ["/e/a.conf:1", WITH_FILE, [..."ETCD_DATA_DIR=/d"].join("\0")],
    ["/e/a.conf:3", "ExecStart=/e/a.conf", "#!/bin/sh\n\nif true; then etcd; fi"],
    ["/e/a.conf:2", "ExecStart=/e/a.conf", "#!/bin/sh\n[ -d /d ] && export ETCD_DATA_DIR=/d\nexec etcd"],
    ["/e/a.conf:2", "ExecStart=/e/a.conf", "#!/bin/sh\nmountpoint /d && export ETCD_DATA_DIR=/d\nexec etcd"],
    ["/e/a.conf:2", "ExecStart=/e/a.conf", "#!/bin/sh\nmountpoint /d && exec etcd --data-dir /d\nexec etcd"],
    ["/e/a.conf:2", "ExecStart=/e/a.conf", "#!/bin/bash\nprintf -v D /d\nexec etcd --data-dir=$D"],
  ]) {
    const { directories, unread } = await found(settings!, text);
    assert.deepEqual([directories, unread.map((line) => line.split(": ")[0])], [[], [place]], settings);
  }
});

test("what does not reach the member causes no refusal", async () => {
  const { directories, unread } = await found(
    "Environment=A=%v\nExecStart=/bin/sh -c 'B=$(nproc) etcd --data-dir /d'",
    "#!/bin/sh\n/bin/etcd --version\nif true; then etcdctl defrag; fi",
    {
      "/etc/systemd/system/etcd-defrag.service": "[Service]\nExecStart=/e/a.conf",
      "/etc/systemd/system/etcd-proxy.service":
        "[Service]\nExecStart=/bin/etcd gateway start --listen-addr %v",
    },
  );
  assert.deepEqual([directories, unread], [["/d"], []]);
});

test("settings from an environment file that is missing are only assumed", async () => {
  assert.equal((await found("EnvironmentFile=/none\nExecStart=/bin/etcd")).declared[0]!.isAssumed, true);
  assert.equal(
    (await found("EnvironmentFile=-/none\nExecStart=/bin/etcd")).declared[0]!.isAssumed,
    undefined,
  );
});

test("a static pod's references are resolved as by the kubelet, or refused", async () => {
  const pod = (value: string) => ({
    [KUBEADM_MANIFEST]: `spec:\n  containers:\n  - env: [{name: A, ${value}}, {name: B, value: $(A)/b}]\n    workingDir: /w\n    command: [etcd,\n    --data-dir=$(B)]\n---\n`,
  });
  assert.deepEqual((await found("", "", pod("value: a"))).directories[0], "/w/a/b");
  const { directories, unread } = await found("", "", pod("valueFrom: {}"));
  assert.deepEqual([directories, unread[0]?.split(": ")[0]], [[], `${KUBEADM_MANIFEST}:3`]);
});

test("a switch changes the program, and the flags stay those of the unit", async () => {
  const switched = {
    [`${UNIT}.d/zz-program.conf`]: dropInText("etcd.service", ["/bin/etcd"], true),
    [scriptPathOf("etcd.service")]: scriptText("/opt/etcd"),
  };
  for (const [line, program] of [
    ["/bin/%p --data-dir /d", "/opt/etcd"],
    ["/e/a.conf", "/opt/etcd"],
    ["/sbin/etcd --data-dir /d", "/sbin/etcd"],
  ]) {
    const { declared, directories } = await found(
      `ExecStart=${line}`,
      "#!/bin/sh\nexec /bin/etcd --data-dir /d",
      switched,
    );
    assert.deepEqual([declared[0]!.launcher!.program, directories], [program, ["/d"]]);
  }
});

test("a server of another name is known by its flags, and a program that passes them on is not", async () => {
  const flags = "--data-dir /d --listen-client-urls http://a:1";
  assert.deepEqual((await found(`ExecStart=/bin/store ${flags}`)).directories, ["/d"]);
  for (const line of [`/bin/docker run image ${flags}`, `/bin/sudo -u etcd /bin/etcd ${flags}`])
    assert.deepEqual((await found(`ExecStart=${line}`)).directories, []);
});

test("a process ranks before an enabled unit, and that before a disabled one", () => {
  const member = (source: string, more: object) => ({
    kind: "unit",
    distribution: "systemd",
    source,
    dataDirectory: `/${source}`,
    flags: { name: source, "listen-client-urls": `http://${source}:1` },
    ...more,
  });
  const members = [
    member("disabled", { isDisabled: true }),
    member("enabled", {}),
    member("process", { kind: "process", pid: 1 }),
  ];
  assert.deepEqual(
    merged(members as never).map(({ source }) => source),
    ["process", "enabled", "disabled"],
  );
  assert.equal(merged(members as never, ["process:1"]).at(-1)!.source, "process");
  const flags = { ...members[1]!.flags, "initial-cluster": "process=http://process:1" };
  assert.equal(merged([member("enabled", { flags }), members[2]] as never)[0]!.source, "enabled");
});
