// Reads the same facts for every program on a request's path: whether it runs, why it last exited, its limits, and the
// error that it logs. It stores no flag, because flags can contain tokens.

import { statSync } from "node:fs";
import { dirname } from "node:path";
import { processState } from "../../../../node/host/processes.ts";
import { unlessRefused } from "../../../../node/host/unless-refused.ts";
import { tryProgram } from "../../../host/procedure/programs.ts";
import { kubeletCertificates } from "../../../host/settings/key-files.ts";
import { MachineFiles } from "../../../host/settings/machine-files.ts";
import { datastoreOf, findPrograms, type Program } from "../../../host/settings/programs.ts";
import {
  currentRun,
  exitOfUnit,
  exitWith,
  fatalIn,
  type Line,
  lastErrorIn,
  linesOf,
} from "../../facts/logs/last-run.ts";
import type { Exit, Gap, ProcessView } from "../../model/observation.ts";
import { certificateView } from "./certificate.ts";
import { known } from "./known.ts";
import { filesystemView } from "./nodes.ts";
import { kernelKills, logGap, podRuns, unitLines } from "./process-logs.ts";
import { UsageMeter } from "./usage.ts";

const LOG_MILLIS = 3000;
/** journalctl takes seconds on a busy machine, and the repair depends on what the journal says. */
const JOURNAL_MILLIS = 10_000;
/** A process that has run for this long is not in a crash loop, so its previous exit is not searched for. */
const YOUNG_SECONDS = 600;
const START_LINES = 50;
/** The kubelet's reasons for not starting a pod. CrashLoopBackOff only says that it has exited. */
const NOT_STARTED =
  /Could not process manifest|ErrImage|ImagePullBackOff|InvalidImageName|CreateContainer|RunContainerError|CreatePodSandbox|MountVolume|Failed to admit/;
/** The kubelet repeats these errors at least this often. */
const COMPLAINT_MILLIS = 150_000;

export type ProcessesSeen = { readonly processes: readonly ProcessView[]; readonly gaps: readonly Gap[] };
type Logged = Pick<ProcessView, "exit" | "lastError" | "startError">;

export class Processes {
  /** The programs as they were found when the examination began. */
  readonly programs: readonly Program[];
  readonly #root: string;
  readonly #meters = new Map<number, UsageMeter>();
  readonly #journals = new Map<string, Promise<Line[]>>();
  readonly #gaps: Gap[] = [];

  /** `root` is the directory in which the machine's file system is mounted; "" = this one. */
  static async begin(root: string): Promise<Processes> {
    return new Processes(await findPrograms(new MachineFiles(root)), root);
  }

  constructor(programs: readonly Program[], root: string) {
    this.programs = programs;
    this.#root = root;
    for (const { pid } of programs) if (pid !== undefined) this.#meters.set(pid, new UsageMeter(pid));
  }

  async end(): Promise<ProcessesSeen> {
    const files = new MachineFiles(this.#root);
    const programs = this.programs.length === 0 ? [] : await findPrograms(files);
    // In a container with its own PID namespace, every program of the machine would seem to be down.
    if (this.#root !== "" && programs.length > 0 && programs.every(({ pid }) => pid === undefined)) {
      const advice = "run the doctor on the machine itself, or in a container with hostPID";
      return { processes: [], gaps: [{ what: "the machine's processes", why: "none is visible", advice }] };
    }
    const processes = await Promise.all(programs.map((program) => this.#view(program, files)));
    return { processes, gaps: this.#gaps };
  }

  async #view(program: Program, files: MachineFiles): Promise<ProcessView> {
    const { name, role, unit, manifest, settings, defects, memoryLimit, pid } = program;
    const state = pid === undefined ? undefined : processState(pid);
    const store = datastoreOf(program, files);
    const logged = await this.#logged(program, state?.uptimeSeconds).catch((error: unknown): Logged => {
      this.#gaps.push(logGap(name, error, "run the doctor as root"));
      return {};
    });
    return known<ProcessView>({
      ...{ name, role, unit, manifest, settings, defects, memoryLimit },
      state: state === undefined ? "absent" : state.isFrozen ? "frozen" : "running",
      uptimeSeconds: state && Math.round(state.uptimeSeconds),
      ...(pid === undefined ? {} : this.#meters.get(pid)?.read()),
      ...logged,
      modified: unlessRefused(() => statSync(this.#root + settings).ctime.toISOString()),
      certificates: name === "kubelet" ? certificatesOfKubelet(files) : undefined,
      datastore:
        store &&
        (store.kind === "etcd"
          ? store.endpoints.join(",")
          : store.kind === "SQL"
            ? store.address
            : store.path),
      filesystem:
        store?.kind === "SQLite"
          ? files.attempt(store.path, () => filesystemView(dirname(this.#root + store.path)))
          : undefined,
    });
  }

  /** `uptimeSeconds` is undefined if the program does not run. */
  async #logged(program: Program, uptimeSeconds: number | undefined): Promise<Logged> {
    const now = Date.now();
    const isOld = uptimeSeconds !== undefined && uptimeSeconds > YOUNG_SECONDS;
    if (program.unit !== undefined) {
      const lines = await this.#journal(program.unit);
      const since = new Date(now - (uptimeSeconds ?? now / 1000) * 1000 - 1000).toISOString();
      const run = currentRun(lines).filter(({ at = since }) => at >= since);
      const exit = isOld ? undefined : await this.#withKernel(program, exitOfUnit(lines));
      return known<Logged>({
        exit,
        lastError: lastErrorIn(run, now),
        startError: lastErrorIn(run.slice(0, START_LINES), 0)?.text,
      });
    }
    const runs = podRuns(program.name, this.#root).map(linesOf);
    const ended = runs[uptimeSeconds === undefined ? 0 : 1];
    const refusal =
      uptimeSeconds === undefined ? await this.#kubeletsRefusal(program, runs[0]?.at(-1)?.at) : undefined;
    return known<Logged>({
      exit: refusal ?? (isOld || ended === undefined ? undefined : await this.#exitOfPod(program, ended)),
      lastError: lastErrorIn(runs[0] ?? [], now),
    });
  }

  async #exitOfPod(program: Program, run: readonly Line[]): Promise<Exit | undefined> {
    const at = run.at(-1)?.at;
    const fatal = fatalIn(run);
    if (fatal !== undefined) return fatal;
    const last = lastErrorIn(run, Date.parse(at ?? ""))?.text ?? run.at(-1)?.text ?? "its log is empty";
    return await this.#withKernel(
      program,
      (await killedContainer(program.name)) ?? exitWith("unknown", { text: last, at }),
    );
  }

  /** A program cannot log its own SIGKILL. */
  async #withKernel({ name }: Program, exit: Exit | undefined): Promise<Exit | undefined> {
    if (exit !== undefined && !["killed", "memory", "unknown"].includes(exit.kind)) return exit;
    const text = (await kernelKills(name, this.#root, LOG_MILLIS)).at(-1);
    return text === undefined
      ? exit
      : exitWith("memory", { text: text.replace(/^\[[ \d.]+\] /, ""), at: exit?.at });
  }

  /** Why the kubelet has not started the pod since it last logged, at `lastLogged`. */
  async #kubeletsRefusal({ name }: Program, lastLogged = ""): Promise<Exit | undefined> {
    const since = [lastLogged, new Date(Date.now() - COMPLAINT_MILLIS).toISOString()].sort()[1]!;
    const lines = await this.#journal("kubelet.service").catch(() => []);
    const line = lines.findLast(
      ({ text, at = since }) => at >= since && text.includes(name) && NOT_STARTED.test(text),
    );
    return line && exitWith("not-started", line);
  }

  #journal(unit: string): Promise<Line[]> {
    const lines = this.#journals.get(unit) ?? unitLines(unit, this.#root, JOURNAL_MILLIS).then(linesOf);
    this.#journals.set(unit, lines);
    return lines;
  }
}

function certificatesOfKubelet(files: MachineFiles): ProcessView["certificates"] {
  const views = Object.entries(kubeletCertificates(files)).map(([use, { path, pem }]) => [
    use,
    unlessRefused(() => certificateView(pem, path)),
  ]);
  return Object.fromEntries(views.filter(([, view]) => view !== undefined));
}

/** Asks the container runtime whether the newest container of this name that has exited was killed. */
async function killedContainer(name: string): Promise<Exit | undefined> {
  const ask = async (...words: string[]): Promise<string> => {
    const outcome = await tryProgram(["crictl", ...words], LOG_MILLIS / 1000);
    return outcome.ok ? outcome.output : "";
  };
  const [id] = (await ask("ps", "--quiet", "--state=exited", `--name=^${name}$`)).split("\n");
  const status = id ? await ask("inspect", id) : "";
  if (!/"exitCode": ?137\b/.test(status)) return undefined;
  const isMemory = /"reason": ?"OOMKilled"/.test(status);
  const at = /"finishedAt": ?"([^"]+)"/.exec(status)?.[1];
  const text = `the container runtime reports ${isMemory ? "OOMKilled, " : ""}exit code 137`;
  return exitWith(isMemory ? "memory" : "killed", { text, at: at && linesOf([at])[0]!.at });
}
