// One machine of the site: its own processes, files and network, under a real systemd. It has etcd in /usr/bin, the users etcd
// and admin, and usually Cairn in /opt/cairn. Nothing that it writes reaches the host, except below its own directory.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { basename, dirname } from "node:path";
import { sh } from "../../src/base/shell.ts";
import { ip, type Lan } from "../../test/framework/namespaces.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { bootSystemd, type Systemd } from "../../test/framework/systemd.ts";

export const PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/** etcd's own etcdctl and etcdutl are here. */
export const ETCD_PROGRAMS = "/opt/etcd";
/** Stands for the single executable, which is one file under several names. */
export const EXECUTABLE = `#!/bin/sh
case \${0##*/} in etcd*) name=\${0##*/} ;; *) name=cairn ;; esac
exec "/opt/build/$name" "$@"\n`;

/** A shell command that runs, as a job of a terminal does, in a process group of its own. */
export type Job = {
  readonly command: string;
  readonly pid: number;
  /** Both streams, as far as they have arrived. */
  readonly output: string;
  onOutput(listener: () => void): void;
  /** The exit code, or null after a signal. */
  readonly ended: Promise<number | null>;
};

export class Machine {
  readonly name: string;
  readonly address: string;
  isOff = false;
  readonly #systemd: Systemd;

  private constructor(name: string, address: string, systemd: Systemd) {
    this.name = name;
    this.address = address;
    this.#systemd = systemd;
  }

  /** `programs` is the directory with Cairn's programs, if it has any. /var/lib is kept in `directory`, and so on a real disk. */
  static async boot(
    name: string,
    lan: Lan,
    host: number,
    directory: string,
    programs: string | undefined,
  ): Promise<Machine> {
    const [etcd, etcdctl, etcdutl] = [await peer("etcd"), await peer("etcdctl"), await peer("etcdutl")];
    // The member's user may not be allowed to enter the directories that these are in.
    const cairn =
      programs === undefined
        ? sh``
        : sh`mkdir -p /run/.opt/project /run/.opt/cairn/bin; mount --rbind -o ro ${dirname(programs)} /run/.opt/project; ln -s project/${basename(programs)} /run/.opt/build
lend ${process.execPath} /run/.opt/node
for link in etcd etcdctl etcdutl; do ln -s cairn /run/.opt/cairn/bin/$link; done`;
    const beforeHiding = sh`mkdir -p ${directory} /run/.lib /run/.opt/etcd /run/.usr/upper /run/.usr/work
mount --bind ${directory} /run/.lib
lend() { touch "$2"; mount --bind -o ro "$1" "$2"; }
lend ${etcd} /run/.opt/etcd/etcd; lend ${etcdctl} /run/.opt/etcd/etcdctl; lend ${etcdutl} /run/.opt/etcd/etcdutl
mount -t overlay -o lowerdir=/usr,upperdir=/run/.usr/upper,workdir=/run/.usr/work overlay /usr
${[cairn]}
mount -t tmpfs -o mode=755 tmpfs /usr/local/bin
[ ! -e /run/.opt/node ] || ln -s /opt/node /opt/cairn/bin/cairn /opt/cairn/bin/etcdctl /usr/local/bin
rm -f /usr/bin/etcd; lend ${etcd} /usr/bin/etcd
mount --rbind /run/.opt /opt; cp /lib/systemd/system/systemd-journald.service /lib/systemd/system/systemd-journald.socket /run/.usr`;
    const beforeStart = sh`cd /; mount --bind /run/.lib /var/lib; echo ${name} >/etc/hostname; hostname ${name}
for path in /tmp /var/tmp /var/backups /root /home; do mount -t tmpfs -o mode=755 tmpfs $path; done; chmod 1777 /tmp /var/tmp
mkdir /dev/pts /dev/shm /run/sshd; mknod -m 666 /dev/tty c 5 0; mount -t devpts -o newinstance,ptmxmode=666 devpts /dev/pts; ln -s pts/ptmx /dev/ptmx
rm -rf /etc/etcd /etc/cairn /etc/default/etcd /etc/ssh/* /etc/sudoers.d/*
cp /run/.usr/systemd-journald.* /lib/systemd/system; echo Wants=systemd-journald.service >>/lib/systemd/system/default.target
sed -i -e /^etcd:/d -e /^admin:/d /etc/passwd /etc/group /etc/shadow
echo 'etcd:*:60100:60100::/var/lib/etcd:/bin/false' >>/etc/passwd; echo 'admin:*:60101:60101::/var/lib/admin:/bin/sh' >>/etc/passwd
echo etcd:x:60100: >>/etc/group; echo admin:x:60101: >>/etc/group; echo 'admin:*:20000::::::' >>/etc/shadow; install -d -o admin /var/lib/admin
umount /etc/hosts /etc/resolv.conf 2>/dev/null || true; : >/etc/resolv.conf`;
    const systemd = await bootSystemd({ beforeHiding, beforeStart });
    const machine = new Machine(name, lan.address(host), systemd);
    if (programs !== undefined) machine.write("/opt/cairn/bin/cairn", EXECUTABLE, 0o755);
    machine.write("/etc/sudoers", `Defaults secure_path="${PATH}"\nadmin ALL=(ALL) NOPASSWD: ALL\n`, 0o440);
    await ip(
      [],
      `link add ${lan.bridge}-${host} up master ${lan.bridge} type veth peer name eth0 netns ${systemd.pid}`,
    );
    await ip(
      systemd.enter,
      "link set lo up",
      "link set eth0 up",
      `address add ${machine.address}/24 dev eth0`,
    );
    return machine;
  }

  /** An absolute symbolic link in the path would lead to the host's files. */
  read(path: string): string {
    return readFileSync(`/proc/${this.#systemd.pid}/root${path}`, "utf8");
  }

  write(path: string, text: string | Uint8Array, mode?: number): void {
    this.#systemd.write(path, text, mode);
  }

  /** Installs a single executable, in the layout of docs/install.md. */
  async install(executable: string): Promise<void> {
    this.write("/opt/cairn/bin/cairn", readFileSync(executable), 0o755);
    await this.shell(`for name in etcd etcdctl etcdutl; do ln -sf cairn /opt/cairn/bin/$name; done
ln -sf /opt/cairn/bin/cairn /opt/cairn/bin/etcdctl /usr/local/bin`);
  }

  /** Every file that a command could leave, with its time. Directories count by their names, and logs not at all. */
  async files(): Promise<string[]> {
    const places = "/etc /opt /usr/local/bin /run /var/lib /var/backups /var/tmp /tmp /root /home /dev/shm";
    const skipped = [
      "/run/.*",
      "/run/systemd",
      "/run/log",
      "/run/sudo",
      "/run/sshd",
      "/var/lib/sudo",
      "/var/lib/admin/.sudo_as_admin_successful",
      "/var/lib/systemd",
      "/var/lib/etcd/member",
      "/var/lib/cairn-backup",
    ];
    const pruned = skipped.map((path) => `-path '${path}' -prune -o`).join(" ");
    return (await this.shell(`find ${places} ${pruned} -type d -print -o -printf '%p %T@\\n' | sort`)).split(
      "\n",
    );
  }

  /** Runs the script as root, and throws if it fails. */
  shell(script: string): Promise<string> {
    return this.#systemd.run(
      "env",
      "-i",
      `PATH=${PATH}`,
      "HOME=/root",
      "sh",
      "-ec",
      `cd /var/lib; ${script}`,
    );
  }

  start(command: string, input = "", variables: Readonly<Record<string, string>> = {}): Job {
    const [program, ...args] = [...this.#systemd.enter, "sh", "-c", `cd /var/lib && exec ${command}`];
    const env = { PATH, HOME: "/root", LANG: "C.UTF-8", ...variables };
    const child = spawn(program!, args, { env, detached: true });
    child.stdin.on("error", () => {}).end(input);
    const streams = [child.stdout, child.stderr];
    const job = {
      command,
      pid: child.pid!,
      output: "",
      onOutput: (listener: () => void) => void streams.map((stream) => stream.on("data", listener)),
      ended: once(child, "close").then(([code]) => code as number | null),
    };
    for (const stream of streams)
      stream.setEncoding("utf8").on("data", (text: string) => (job.output += text));
    return job;
  }

  close(): Promise<void> {
    if (this.isOff) return Promise.resolve();
    this.isOff = true;
    return this.#systemd.close();
  }
}
