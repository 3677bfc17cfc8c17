// Preloaded into a server under test with node --import. Makes one system call on one kind of file fail with a real
// errno; if `lasting` is set, all later calls fail too. Reports each failure on stderr. SIGUSR2 switches to the
// next fault, so that one process can be tested with several faults.
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { constants } from "node:os";
import { fileKind } from "../../../src/sim/file-kind.ts";
import { refuseFlushThread } from "../../../src/tools/lab/engine/slow-disk.ts";

export interface DiskFault {
  readonly operation: "open" | "read" | "write" | "sync" | "truncate" | "rename" | "remove";
  /** A kind of file, see fileKind. */
  readonly file: string;
  readonly code: "EIO" | "ENOSPC" | "EROFS" | "EMFILE";
  readonly nth: number;
  readonly lasting: boolean;
  /** If true, the fault is armed at process start rather than by NEXT_FAULT_SIGNAL. */
  readonly atStart: boolean;
}

/** The environment variable with the path of a JSON file that describes the fault. */
export const FAULT_VARIABLE = "DISK_FAULT_FILE";
export const FAULT_MARK = "injected disk fault:";
export const REPEAT_MARK = "injected again:";
export const NEXT_FAULT_SIGNAL = "SIGUSR2";

type Operation = DiskFault["operation"];
const readPlanFile = fs.readFileSync;
type Callback = (error: Error | null, ...values: unknown[]) => void;
type Call = (...args: unknown[]) => unknown;

const CALLS: readonly (readonly [Operation, string])[] = [
  ["open", "open"],
  ["read", "read"],
  ["read", "readSync"],
  ["write", "writev"],
  ["write", "writevSync"],
  ["write", "writeSync"],
  ["sync", "fdatasync"],
  ["sync", "fdatasyncSync"],
  ["sync", "fsync"],
  ["truncate", "ftruncate"],
  ["rename", "rename"],
  ["remove", "unlink"],
];

function install(planFile: string): void {
  const readPlan = (): DiskFault => JSON.parse(readPlanFile(planFile, "utf8")) as DiskFault;
  let fault = readPlan();
  const patched = fs as unknown as Record<string, Call>;
  const paths = new Map<number, string>();
  let seen = 0;
  let armed = fault.atStart;
  process.on(NEXT_FAULT_SIGNAL, () => {
    fault = readPlan();
    seen = 0;
    armed = true;
  });
  const errorFor = (operation: Operation, path: string | undefined): Error | undefined => {
    if (!armed || operation !== fault.operation || path === undefined || fileKind(path) !== fault.file)
      return undefined;
    if (!path.includes("/member/")) return undefined;
    seen++;
    if (seen !== fault.nth && !(fault.lasting && seen > fault.nth)) return undefined;
    process.stderr.write(`${seen === fault.nth ? FAULT_MARK : REPEAT_MARK} ${operation} ${path}\n`);
    const error = new Error(`${fault.code}: injected, ${operation}`);
    return Object.assign(error, {
      code: fault.code,
      errno: -constants.errno[fault.code],
    });
  };
  for (const [operation, name] of CALLS) {
    const original = patched[name]!;
    patched[name] = (...args) => {
      const [first] = args;
      const error = errorFor(operation, typeof first === "number" ? paths.get(first) : String(first));
      const done = args.at(-1) as Callback;
      if (error !== undefined) {
        if (typeof done !== "function") throw error;
        setImmediate(done, error);
        return undefined;
      }
      if (name !== "open") return original(...args);
      const opened: Callback = (failure, fd) => {
        if (failure === null) paths.set(fd as number, String(first));
        done(failure, fd);
      };
      return original(...args.slice(0, -1), opened);
    };
  }
  refuseFlushThread();
  syncBuiltinESMExports();
}

const planFile = process.env[FAULT_VARIABLE];
if (planFile !== undefined) install(planFile);
