// Checks, before data goes to etcd, that it fits into that etcd's quota. Cairn counts live bytes and etcd the pages of
// its file, and one etcd member above its quota makes the whole cluster refuse writes.

import { humanBytes } from "../../../base/go/human-bytes.ts";
import { parseInteger } from "../../../base/go/values.ts";
import { QUOTA_BYTES_DEFAULT } from "../../../config/member-settings.ts";
import type { DirectoryFacts } from "../data-directory/facts.ts";
import { etcdOf } from "../settings/installation.ts";
import { MachineFiles } from "../settings/machine-files.ts";
import type { MemberSettings } from "../settings/member-settings.ts";
import { asDryRun, Refusal } from "./plan.ts";
import type { Procedure } from "./procedure.ts";
import { tryProgram } from "./programs.ts";

/** The rest is for the first writes, and for the pages that a compaction copies before it frees any. */
const QUOTA_SHARE_MAX = 0.9;
/** The advised quota leaves more, because the doctor reports a database from 65 % on. */
const QUOTA_SHARE_ADVISED = 0.6;
/** In the worst case, a row is twice as long as Cairn counts it, and its page is less than half full. */
const EXPANSION_MAX = 5;
const MIB = 2 ** 20;

type Server = DirectoryFacts["format"];
type Settings = Pick<MemberSettings, "flags" | "nextFlags" | "kind" | "file" | "source" | "launch">;

/** The data that the member will get. */
export type Incoming = {
  /** Its size by any count that includes all keys and values. Data that is far below the quota is not measured. */
  readonly bytes: number;
  /** Returns the result of `etcdFileBytes`, or undefined if the data is not to be checked here. */
  measure(): Promise<number | undefined>;
  /** A way to make it smaller, as an imperative without a capital. */
  readonly shrinking?: string;
};

/** `target` has the format of the member's directory, and the server if the command itself installs one. */
export async function requireEtcdQuota(
  { local: { name, settings }, print, again }: Pick<Procedure, "local" | "print" | "again">,
  target: { readonly format: Server; readonly server?: Server },
  { bytes, measure, shrinking }: Incoming,
): Promise<void> {
  const quota = quotaOf(settings);
  const isSmall = !exceeds(EXPANSION_MAX * bytes, quota);
  // A quota that cannot be seen may be far below the default, so a switch prints what is needed.
  if (isSmall && (quota !== undefined || target.server !== "etcd")) return;
  const server = target.server ?? (await configuredServer(settings)) ?? target.format;
  const fileBytes = server === "cairn" ? undefined : await measure();
  if (fileBytes === undefined) return;
  const problem = quotaProblem({ name, settings }, fileBytes);
  if (problem === undefined) return print(quotaAdvice(fileBytes));
  if (server === undefined)
    return print(`Warning: if ${name} runs etcd and not Cairn, ${problem}.`, "warning");
  throw new Refusal(`${problem}${shrinking === undefined ? "" : `. Or ${shrinking}`}`, asDryRun(again()));
}

/** Why etcd must not start with a file of this size, and how to raise its quota. */
function quotaProblem(
  { name, settings }: { readonly name: string; readonly settings: Settings },
  fileBytes: number,
): string | undefined {
  const quota = quotaOf(settings);
  if (!exceeds(fileBytes, quota)) return undefined;
  const { kind, file, source, launch } = settings;
  const needed = advisedQuotaBytes(fileBytes);
  const [flag, variable] = [`--quota-backend-bytes=${needed}`, `ETCD_QUOTA_BACKEND_BYTES=${needed}`];
  // etcd exits if both a flag and its variable are set, so the advice keeps the form that is in use.
  const { args = [], variables = {} } = launch?.() ?? {};
  const isFlag = args.some((word) => word.includes("-quota-backend-bytes"));
  const isVariable = !isFlag && (file?.form === "environment" || "ETCD_QUOTA_BACKEND_BYTES" in variables);
  const setting = file?.form === "yaml" ? `"quota-backend-bytes: ${needed}"` : isVariable ? variable : flag;
  const how =
    file !== undefined
      ? `Set ${setting} in ${isFlag && file.form === "environment" ? `the command line in ${source}` : file.path}`
      : kind === "process"
        ? `Restart ${name} (${source}) with ${flag}, and give etcd the same flag`
        : `Give etcd ${flag}, and confirm that with ${variable} in the environment of this command`;
  const restart = file === undefined ? "" : `. ${name} needs no restart before this command`;
  const limit = quota ?? QUOTA_BYTES_DEFAULT;
  return (
    `etcd would need ${humanBytes(fileBytes)} for this data, because it counts whole pages. That is ` +
    `${Math.round((100 * fileBytes) / limit)} % of ${quota === undefined ? "the default quota" : `the quota of ${name}`} (${humanBytes(limit)}), ` +
    `and at 100 % the whole cluster refuses writes. ${how}${restart}. ` +
    "Give all other members the same quota, which takes effect at their next start"
  );
}

/** A sentence for data that goes to an etcd whose quota may be unknown. */
export function quotaAdvice(fileBytes: number): string {
  return `On etcd, this data takes ${humanBytes(fileBytes)}: --quota-backend-bytes should be at least ${advisedQuotaBytes(fileBytes)}.`;
}

export function needsMoreThanDefault(fileBytes: number): boolean {
  return advisedQuotaBytes(fileBytes) > QUOTA_BYTES_DEFAULT;
}

function advisedQuotaBytes(fileBytes: number): number {
  return Math.ceil(fileBytes / QUOTA_SHARE_ADVISED / MIB) * MIB;
}

function exceeds(fileBytes: number, quota = QUOTA_BYTES_DEFAULT): boolean {
  return fileBytes > QUOTA_SHARE_MAX * quota;
}

/** The quota of the next start. Undefined for a stopped member that the operator starts, with flags that no file has. */
function quotaOf({ flags, nextFlags = flags, kind, file }: Settings): number | undefined {
  const text = nextFlags["quota-backend-bytes"];
  if (text === undefined && kind === "file" && file === undefined) return undefined;
  const parsed = parseInteger(text ?? "0", -(2n ** 63n), 2n ** 63n - 1n);
  const quota = parsed.ok ? Number(parsed.value) : 0;
  return quota < 0 ? Number.POSITIVE_INFINITY : quota || QUOTA_BYTES_DEFAULT;
}

/** The directory does not show it after a wipe, or between a switch and its restore. */
async function configuredServer(settings: MemberSettings): Promise<Server> {
  const { image, launcher } = settings;
  if (etcdOf(settings, new MachineFiles("")) !== undefined) return "etcd";
  if (image?.includes("cairn")) return "cairn";
  const about = launcher && (await tryProgram([launcher.program, "--version"]));
  if (!about?.ok) return undefined;
  return about.output.includes("Cairn")
    ? "cairn"
    : about.output.includes("etcd Version")
      ? "etcd"
      : undefined;
}
