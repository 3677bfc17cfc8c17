// Runs the executable under real systemd and cgroup v2, in a virtual machine. The scenarios share one boot, but no data.
// They use curl as the client, because it starts much faster than etcdctl on an emulated CPU.
import { join } from "node:path";
import { errorText } from "../../../src/base/error-text.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import type { Finding } from "../../../test/framework/doctor.ts";
import { documented } from "../../../test/framework/documented.ts";
import { keepLog } from "../../../test/framework/failure-logs.ts";
import { Guest } from "../../../test/framework/guest.ts";
import { GUEST } from "../../../test/framework/needs.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { executableDir } from "../../../test/framework/process/own-programs.ts";

const CGROUP = "/sys/fs/cgroup/system.slice/etcd.service";
const UNIT = "/etc/systemd/system/etcd.service";
const SET = "systemctl set-property --runtime etcd";
const PID = "systemctl show etcd --value -p MainPID";
const PUT = request("kv/put", { key: btoa("key"), value: btoa("kept") });
const HAS_KEY = `${request("kv/range", { key: btoa("key") })} | grep ${btoa("kept")}`;

/** etcd serves under all of these settings. */
const SANDBOXED_UNIT = `[Service]
Type=notify
User=etcd
StateDirectory=etcd
StateDirectoryMode=0700
ExecStart=/usr/bin/etcd --data-dir=/var/lib/etcd
Restart=on-failure
CapabilityBoundingSet=
LockPersonality=yes
MemoryDenyWriteExecute=yes
NoNewPrivileges=yes
PrivateDevices=yes
PrivateTmp=yes
PrivateUsers=yes
ProcSubset=pid
ProtectClock=yes
ProtectControlGroups=yes
ProtectHome=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectProc=invisible
ProtectSystem=strict
RemoveIPC=yes
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
SystemCallArchitectures=native
SystemCallFilter=@system-service
SystemCallFilter=~@privileged
UMask=0077`;

/** A command that prints the member's response, and fails if that is an error. */
function request(path: string, body: object): string {
  return `curl -sS --fail-with-body 127.0.0.1:2379/v3/${path} -d '${JSON.stringify(body)}'`;
}

function writeFile(path: string, text: string): string {
  return `install -D -m 644 /dev/stdin ${path} <<'END'\n${text}\nEND`;
}

/** The user and the executable of a unit's main process. */
function processOf(guest: Guest, unit: string): Promise<string> {
  return guest.run(`echo $(ps -o user= -o exe= -p $(systemctl show ${unit} --value -p MainPID))`);
}

/** Starts the shipped unit with more settings, and returns the member's PID. */
function startMember(guest: Guest, ...settings: string[]): Promise<string> {
  // The unit itself would wait for ever, or restart a member that cannot start.
  const lines = ["[Service]", "TimeoutStartSec=120", "Restart=no", ...settings];
  // The drop-ins of set-property begin with 50, and must override this one.
  return guest.run(`cp /opt/cairn/deploy/etcd.service ${UNIT}
    ${writeFile(`${UNIT}.d/10-test.conf`, lines.join("\n"))}
    systemctl daemon-reload; systemctl start etcd; ${PID}`);
}

/** Installs both units with the commands of the documents. */
async function shippedUnits(guest: Guest): Promise<void> {
  const createKey = documented("backup.md", "Running it", "sh").split("\n")[0];
  await guest.run(`cd /opt/cairn/deploy\n${documented("by-hand.md", "systemd", "sh")}\n${PUT}`);
  await guest.run(`cd /opt/cairn/deploy\n${createKey}\n${documented("by-hand.md", "The backup", "sh")}
    verified() { curl -s 127.0.0.1:2384/metrics | grep '^cairn_backup_last_verified_timestamp_seconds [1-9]'; }
    eventually verified`);
  for (const unit of ["cairn-backup", "etcd"]) {
    equal(await processOf(guest, unit), "etcd /opt/cairn/bin/cairn", `the process of ${unit}`);
    equal(await guest.run(`systemctl show ${unit} --value -p NRestarts`), "0", `the restarts of ${unit}`);
    const result = await guest.run(`systemctl stop ${unit}; systemctl show ${unit} --value -p Result`);
    equal(result, "success", `the stop of ${unit}`);
  }
}

async function sandboxedSwitch(guest: Guest): Promise<void> {
  const command = "cairn member switch cairn --program /opt/cairn/bin/etcd --apply";
  const state = `${PID}; systemctl cat etcd; find /var/lib/etcd ! -name '*.tmp' | sort; ls /var/lib /run/systemd/system`;
  await guest.run(
    `${writeFile(UNIT, SANDBOXED_UNIT)}\nsystemctl daemon-reload; systemctl start etcd; ${PUT}`,
  );
  const before = await guest.run(state);
  const { code, output } = await guest.attempt(command);
  check(code !== 0, `the switch was not refused:\n${output}`);
  equal(await guest.run(state), before, `etcd's PID, unit and files after\n${output}`);

  const [dropIn] = match(output, /^mkdir -p .*?^systemctl daemon-reload$/ms, "the commands for the drop-in");
  console.log(`        the drop-in: ${dropIn.match(/^\w+=.*/gm)?.join(", ")}`);
  await guest.run(dropIn);
  await guest.run(`${command}\n${HAS_KEY}\n${PUT}`);
  equal(await processOf(guest, "etcd"), "etcd /opt/cairn/bin/cairn", "the process after the switch");
  match(await guest.run(`cat /proc/$(${PID})/status`), /^Seccomp:\s+2$/m, "the sandbox after the switch");
}

async function changingMemoryLimit(guest: Guest): Promise<void> {
  const pid = await startMember(guest, "MemoryMax=160M");
  // This is one script, so that a stalled host cannot let the data outgrow the last limit before it is set.
  // Errors of curl end a wait too, because the member is then gone.
  await guest.run(`systemd-run -u writer -p StandardOutput=file:/run/responses bash /usr/local/sbin/write-keys.sh
    last_three() { [ "$(tail -n 3 /run/responses | grep -c -e "$1" -e ^curl:)" = 3 ]; }
    eventually last_three 'database space exceeded'
    echo raising; ${SET} MemoryMax=1G
    eventually last_three succeeded
    echo lowering; ${SET} MemoryMax=192M
    eventually last_three 'database space exceeded'
    ${request("kv/range", { key: btoa("key") })}`);
  const runs = await guest.run(`systemctl stop writer
    sed -E 's/.*(succeeded|space exceeded).*/\\1/' /run/responses | uniq -c`);
  match(runs, /^(\s*\d+ succeeded\s+\d+ space exceeded){2,}$/, "the responses");
  console.log(`        transactions: ${runs.trim().replace(/\n */g, ", ")}`);
  equal(await guest.run(PID), pid, "the member's PID");
  match(await guest.run(`cat ${CGROUP}/memory.events`), /^oom_kill 0$/m, "the events of its cgroup");
}

async function doctorWithFullPageCache(guest: Guest): Promise<void> {
  const limit = 256 * 2 ** 20;
  await startMember(guest, `MemoryMax=${limit}`, `Environment=ETCD_QUOTA_BACKEND_BYTES=${limit / 4}`);
  // Reading a sparse file in the member's cgroup fills the page cache much faster than writing that much data.
  await guest.run(`${PUT}; truncate -s ${limit} /var/tmp/sparse
    echo $$ > ${CGROUP}/cgroup.procs; cat /var/tmp/sparse > /dev/null`);
  const { code, output } = await guest.attempt("cairn doctor --output=json --keep-text");
  const used = Number(await guest.run(`cat ${CGROUP}/memory.current`));
  check(used > 0.95 * limit, `the cgroup uses only ${used} bytes`);
  const { findings }: { findings: Finding[] } = JSON.parse(output);
  equal(
    findings.filter(({ id }) => id.startsWith("mem.")),
    [],
    "the findings about memory",
  );
  equal(code, 0, `the exit code of the doctor with ${JSON.stringify(findings)}`);
}

async function loginAtTaskLimit(guest: Guest): Promise<void> {
  const root = { name: "root", password: "secret" };
  const login = request("auth/authenticate", root);
  await startMember(guest, "Environment=ETCD_BCRYPT_COST=4");
  // After the restart, the thread that checks passwords is not running.
  await guest.run(`${request("auth/user/add", root)}
    ${request("auth/user/grant", { user: "root", role: "root" })}
    ${request("auth/enable", {})}
    systemctl restart etcd`);
  const pid = await guest.run(`${SET} TasksMax=1; ${PID}`);
  match((await guest.attempt(login)).output, /cannot check passwords/, "the login at the limit");
  match(await guest.run(`${SET} TasksMax=infinity; ${login}`), /"token"/, "the login without the limit");
  equal(await guest.run(PID), pid, "the member's PID");
}

/** Returns the error message if the scenario fails. Afterwards, the guest has neither units nor data of a member. */
async function play(guest: Guest, scenario: (guest: Guest) => Promise<void>): Promise<string | undefined> {
  const started = Date.now();
  try {
    await scenario(guest);
    console.log(`        ${scenario.name}: ${Math.round((Date.now() - started) / 1000)} s`);
    return undefined;
  } catch (error) {
    keepLog(`${scenario.name}.log`, await guest.run("journalctl -o cat -n 200"));
    return `${scenario.name}: ${errorText(error)}`;
  } finally {
    // A pattern matches only units that are loaded.
    await guest.run(`systemctl stop 'writer*' 'cairn-backup*' 'etcd*'
      rm -rf ${UNIT}* /run/systemd/system.control /var/lib/etcd*`);
  }
}

async function playAll(guest: Guest): Promise<void> {
  equal(await guest.run("stat -f -c %T /sys/fs/cgroup"), "cgroup2fs", "the guest's cgroups");
  await guest.run("useradd --system etcd");
  const failures: string[] = [];
  for (const scenario of [
    changingMemoryLimit,
    doctorWithFullPageCache,
    loginAtTaskLimit,
    shippedUnits,
    sandboxedSwitch,
  ]) {
    const failure = await play(guest, scenario);
    if (failure !== undefined) failures.push(failure);
  }
  check(failures.length === 0, failures.join("\n\n"));
}

export const suite: Suite = {
  schedule: "weekly/release",
  covers: ["deploy/", "src/node/host/", "src/tools/member/sandbox/"],
};
export const cases: readonly Case[] = [
  {
    name: "guest: under systemd and cgroup v2, the units run, limits change, and a sandboxed etcd is switched",
    longOnly: true,
    limitMs: 3_600_000,
    needs: GUEST,
    async run() {
      const files = {
        "/opt/cairn/bin": await executableDir(),
        "/opt/cairn/deploy": join(projectRoot, "deploy"),
        "/usr/bin/etcd": await realPeer("etcd"),
      };
      await Guest.boot(files, async (guest) => {
        await guest.run("ln -s /opt/cairn/bin/* /usr/local/bin");
        await playAll(guest);
      });
    },
  },
];
