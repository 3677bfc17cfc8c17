// Imitations of systemd and of the kubelet. They start a member from the files on its machine, which the commands under
// test may have changed, and restart it as the real ones would.

import { once } from "node:events";
import { existsSync, readFileSync, readlinkSync, realpathSync } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { dirname } from "node:path";
import { parse } from "yaml";
import { type Run, USERS } from "../machine.ts";
import { serviceOf, TRIAL_UNITS, unitText } from "../unit-file.ts";

export type Launch = (
  argv: readonly string[],
  variables: Readonly<Record<string, string>>,
  uid: number,
) => Run;

export interface Supervisor {
  readonly isRunning: boolean;
  readonly program: string;
  /** Starts the member from the files as they are now. */
  boot(): void;
  /** Nothing restarts the member until a command asks for it. */
  halt(signal: NodeJS.Signals): Promise<void>;
  /** Takes note of changed settings, without a restart. */
  reload(): void;
  /** Carries out `systemctl …` or `crictl …`. Returns the output, or undefined for a failure. */
  control(words: readonly string[]): Promise<string | undefined>;
  close(): void;
}

/** Installed as systemctl, crictl and kubectl. It passes its command line to the machine's supervisor. */
export const CONTROL = `#!/bin/bash
[ "$UID" = 0 ] || { echo "Permission denied" >&2; exit 1; }
${TRIAL_UNITS}
exec 3<>/dev/tcp/$SUPERVISOR && echo "\${0##*/} $*" >&3 && read -r code output <&3 && echo "$output" && exit "$code"
`;

/** Runs `body` with the environment in which CONTROL reaches the supervisor, at an `address` of this process. */
export async function withControl<T>(
  supervisor: Supervisor,
  address: string,
  body: (variables: Readonly<Record<string, string>>) => Promise<T>,
): Promise<T> {
  const respond = async (socket: Socket): Promise<void> => {
    socket.on("error", () => socket.destroy());
    const line = String(await once(socket, "data"));
    const output = await supervisor.control(line.trim().split(" "));
    socket.end(output === undefined ? "1\n" : `0 ${output}\n`);
  };
  const server = createServer((socket) => void respond(socket).catch(() => socket.destroy()));
  await once(server.listen(0, address), "listening");
  const SUPERVISOR = `${address}/${(server.address() as AddressInfo).port}`;
  return await body({ SUPERVISOR }).finally(() => server.close());
}

/** systemd's default TimeoutStopSec. etcd 3.5 without a quorum may not exit on SIGTERM. */
const STOP_MILLIS = 90_000;

export class Systemd implements Supervisor {
  readonly #root: string;
  readonly #hostname: string;
  readonly #launch: Launch;
  /** A changed unit has no effect before a daemon-reload. */
  #loaded = "";
  #member: Run | undefined;
  #restart: NodeJS.Timeout | undefined;

  constructor(root: string, hostname: string, launch: Launch) {
    this.#root = root;
    this.#hostname = hostname;
    this.#launch = launch;
  }

  get isRunning(): boolean {
    return this.#member !== undefined && this.#member.code === undefined;
  }

  get program(): string {
    const path = serviceOf(this.#loaded, this.#root, this.#hostname).argv[0]!;
    return realpathSync(/^\/usr(\/local)?\/bin\/etcd$/.test(path) ? readlinkSync(this.#root + path) : path);
  }

  boot(): void {
    this.reload();
    this.#start();
  }

  #start(): void {
    clearTimeout(this.#restart);
    if (this.isRunning) return;
    const {
      argv,
      variables,
      user = "root",
      restartMillis,
    } = serviceOf(this.#loaded, this.#root, this.#hostname);
    const member = this.#launch(argv, variables, user === "root" ? 0 : USERS.member);
    this.#member = member;
    member.child.on("close", () => {
      const millis = member.code === null ? undefined : restartMillis(member.code!);
      if (millis !== undefined && this.#member === member)
        this.#restart = setTimeout(() => this.#start(), millis);
    });
  }

  async halt(signal: NodeJS.Signals): Promise<void> {
    const member = this.#member;
    member?.kill(signal);
    const timeout = setTimeout(() => member?.kill("SIGKILL"), STOP_MILLIS);
    await member?.closed;
    clearTimeout(timeout);
    clearTimeout(this.#restart);
  }

  reload(): void {
    this.#loaded = unitText(this.#root);
  }

  async control([program, verb, ...rest]: readonly string[]): Promise<string | undefined> {
    if (program !== "systemctl") return undefined;
    if (verb === "daemon-reload") this.reload();
    else if (rest.at(-1) !== "etcd.service") return undefined;
    else if (verb === "stop") await this.halt("SIGTERM");
    else if (verb === "start") this.#start();
    else if (verb !== "reset-failed") return undefined;
    return "";
  }

  close(): void {
    clearTimeout(this.#restart);
    this.#member = undefined;
  }
}

export const MANIFEST = "/etc/kubernetes/manifests/etcd.yaml";
const SYNC_MILLIS = 500;
/** The kubelet's first back-off from a container that has exited. */
const BACK_OFF_MILLIS = 10_000;

export class Kubelet implements Supervisor {
  readonly #root: string;
  readonly #programs: ReadonlyMap<string, string>;
  readonly #launch: Launch;
  readonly #timer = setInterval(() => this.#sync(), SYNC_MILLIS);
  /** The manifest of the pod whose sandbox exists. */
  #pod: string | undefined;
  #member: Run | undefined;
  #notBefore = Infinity;

  /** `programs` has the program of each image. */
  constructor(root: string, programs: ReadonlyMap<string, string>, launch: Launch) {
    this.#root = root;
    this.#programs = programs;
    this.#launch = launch;
  }

  get isRunning(): boolean {
    return this.#member !== undefined && this.#member.code === undefined;
  }

  get program(): string {
    return this.#pod === undefined ? "" : realpathSync(this.#command()[0]!);
  }

  #manifest(): string | undefined {
    try {
      return readFileSync(this.#root + MANIFEST, "utf8");
    } catch (error) {
      if (existsSync(this.#root + MANIFEST) && (error as NodeJS.ErrnoException).code !== "ENOENT")
        throw error;
      return undefined;
    }
  }

  #command(): string[] {
    const [{ image, command }] = parse(this.#pod!).spec.containers;
    return [this.#programs.get(image) ?? "false", ...command.slice(1)];
  }

  /** The command prefix that mounts a volume whose path in the container differs from that on the host. */
  #mounts(): string[] {
    const { containers, volumes } = parse(this.#pod!).spec;
    const [inside, outside] = [containers[0].volumeMounts[0].mountPath, volumes[0].hostPath.path];
    const script = `mount -n -t tmpfs image ${dirname(inside)}; mkdir -p ${inside} ${outside}; mount -n --bind ${outside} ${inside}; exec "$@"`;
    return inside === outside ? [] : ["/usr/bin/unshare", "--mount", "sh", "-ec", script, "container"];
  }

  #sync(): void {
    const manifest = this.#manifest();
    if (manifest !== this.#pod && this.isRunning) this.#member!.kill("SIGTERM");
    else if (manifest !== this.#pod) {
      this.#pod = manifest;
      this.#notBefore = 0;
    }
    if (this.isRunning || this.#pod === undefined || performance.now() < this.#notBefore) return;
    this.#member = this.#launch([...this.#mounts(), ...this.#command()], {}, 0);
    this.#notBefore = performance.now() + BACK_OFF_MILLIS;
  }

  boot(): void {
    this.#notBefore = 0;
    this.#sync();
  }

  /** The pod then looks like one in a long back-off. */
  async halt(signal: NodeJS.Signals): Promise<void> {
    this.#notBefore = Infinity;
    this.#member?.kill(signal);
    await this.#member?.closed;
  }

  reload(): void {
    this.#pod = this.#manifest();
  }

  async control(words: readonly string[]): Promise<string | undefined> {
    const line = words.join(" ");
    if (line.startsWith("crictl pods")) return this.#pod === undefined ? "" : "sandbox";
    if (line.startsWith("crictl inspecti")) return this.#programs.has(words[2]!) ? "" : undefined;
    if (line.startsWith("crictl stopp")) await this.halt("SIGKILL");
    else if (line === "systemctl restart kubelet.service") this.boot();
    else return undefined;
    return "";
  }

  close(): void {
    clearInterval(this.#timer);
  }
}
