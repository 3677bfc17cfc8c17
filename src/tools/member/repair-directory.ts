// `cairn member repair-directory`: gives the member's files to its user, and asks a member whose files were deleted to write
// them again. Whatever that user has done to its settings, links and directories, it must gain nothing of root's but
// member data (docs/security.md). No flag overrides that: the operator may have pasted it from that user's log.

import { existsSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { fileCall } from "../../cli/exit.ts";
import { NOTICE_HEAD, REWRITE_REQUEST } from "../../member/directory/layout.ts";
import { accountOf } from "../../node/guarded/account.ts";
import * as guarded from "../../node/guarded/files.ts";
import { trace } from "../../node/guarded/trace.ts";
import { isRoot, NOBODY, type User } from "../../node/guarded/user.ts";
import { filesOpenForWriting } from "../../node/host/processes.ts";
import { decodeMeta } from "../../storage/bbolt/meta.ts";
import { LOCK_NAME } from "../../storage/log/files/paths.ts";
import { argv } from "../host/command.ts";
import { ownerNamed } from "../host/data-directory/owner.ts";
import { doctorOn } from "../host/procedure/caller.ts";
import { requireSafeSettings, runsOnDeletedFiles } from "../host/procedure/local-checks.ts";
import type { LocalMember } from "../host/procedure/local-member.ts";
import { Refusal, runPlan, type Step, waitUntil } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { isOwnDirectory } from "../host/settings/chosen-paths.ts";
import { provenUserOf } from "../host/settings/trust.ts";

/** Writing 8 GB to a slow disk takes minutes, but the member creates its first file at once. */
const REWRITE_SECONDS = 60;
const LOG_MARK = /^(cairn|LOCK)$|\.wal$/;
/** The names that etcd and Cairn give their files. */
const FILE_NAME =
  /^(db(\.tmp.*)?|RESERVE|cairn-\w+\.json|journal|repairs|WAITING|REBUILDING|MANIFEST|[\da-f-]+\.(wal|snap|tmp|segment|run|image|manifest|footer))(\.broken|\.damaged)?$/;
/** The start of Cairn's binary and text files. */
const CAIRN_START = /^(CN(SG|RN|IM|FM)|cairn-[a-z]+ \d)/;
/** In hexadecimal, the start of a WAL (its CRC record), and of a .snap file (a CRC, then the data). */
const ETCD_START = /^(..0{12}..080410|08([89a-f].){0,4}[0-7].12)/;

export async function repairDirectory(procedure: Procedure): Promise<void> {
  const { local, here } = procedure;
  const { name, settings } = local;
  const owner = userOf(local);
  if (owner === undefined)
    throw new Refusal(
      `neither a unit nor a process that has its files open shows which user ${name} runs as. If it runs, repeat this command as its user`,
      doctorOn(name),
    );
  requireSafeSettings(local, "repair-directory", here);
  requireRootsChoice(local);
  const isDeleted = await runsOnDeletedFiles(local);
  const steps = isDeleted ? rewriteSteps(local, owner) : ownerSteps(local, owner);
  if (steps.length === 0) procedure.print(`${name} runs as root, so no owner needs to be changed.`);
  const next = isDeleted || settings.pid !== undefined ? argv`member list` : argv`member start --apply`;
  await runPlan({ steps, next: () => [here(next)] }, procedure);
}

function userOf({ settings, dataDirectory, walDirectory }: LocalMember): User | undefined {
  const { user, source } = settings;
  if (user) return ownerNamed(user, `create it, or correct ${source}`);
  const uid = provenUserOf({ ...settings, dataDirectory, walDirectory });
  return uid === undefined ? undefined : accountOf({ uid, gid: NOBODY });
}

function requireRootsChoice({
  settings: { author, authored, source },
  dataDirectory,
  walDirectory,
}: LocalMember): void {
  if (author === undefined || !isRoot()) return;
  // The parent of a link says nothing about its target.
  const isOwn = (path: string): boolean =>
    isOwnDirectory(author, path) ||
    (basename(path) !== ".." &&
      [path, trace(path).real].every((one) => isOwnDirectory(author, dirname(one))));
  const foreign = [dataDirectory, walDirectory].find((path) => path !== "" && !isOwn(path));
  if (foreign !== undefined)
    throw new Refusal(
      `user ${author} controls ${authored ?? source}, which names ${foreign}, but owns neither that directory nor its parent. Only settings that root alone can change may give it to the member`,
    );
}

/** Each part is named, because an operator may have moved it to another volume, and left a link. */
function ownerSteps({ dataDirectory, walDirectory }: LocalMember, owner: User): Step[] {
  if (owner.uid === 0) return [];
  if (!isRoot()) throw new Refusal("only root can change the owner of a file: run this command with sudo");
  const parts: readonly (readonly [string, RegExp])[] = [
    [join(dataDirectory, "member/snap"), /^(db|\.touch)$/],
    [join(dataDirectory, "member/wal"), LOG_MARK],
    [join(dataDirectory, "member"), /^(snap|wal|cairn)$/],
    [walDirectory, LOG_MARK],
    [dataDirectory, /^member$/],
  ];
  const run = async (): Promise<void> => {
    for (const [path, mark] of parts.filter(([path]) => existsSync(path))) {
      const isMeant = (names: readonly string[]): boolean =>
        isEmpty(names) || names.some((name) => mark.test(name));
      // Beside `member`, the data directory may have files that root has put there.
      fileCall("chown", path, () =>
        guarded.giveTree(path, owner, { isMeant, isMeantFile, isRecursive: path !== dataDirectory }),
      );
    }
  };
  const paths = [dataDirectory, walDirectory].filter(Boolean).join(" and ");
  return [{ text: `Give ${paths}, with the member's files, to user ${owner.uid}.`, run }];
}

function rewriteSteps({ name, settings, dataDirectory, walDirectory }: LocalMember, owner: User): Step[] {
  const open = settings.pid === undefined ? [] : filesOpenForWriting(settings.pid);
  if (!open.some(({ path }) => basename(path).startsWith(LOCK_NAME)))
    throw new Refusal(
      `the files of ${name} were deleted, and only Cairn can write them again`,
      doctorOn(name),
    );
  const request = join(dataDirectory, REWRITE_REQUEST);
  const run: Step["run"] = async (report) => {
    for (const path of [dataDirectory, walDirectory].filter(Boolean)) create(path, owner);
    if (!existsSync(request))
      fileCall("open", request, () => guarded.asOwner(owner, () => guarded.writeNewFile(request, "", 0o600)));
    const obstacle = async (): Promise<string | undefined> =>
      existsSync(request) && !existsSync(join(dataDirectory, "member"))
        ? `${name} has not begun to write its files. Its log says what it waits for`
        : undefined;
    await waitUntil(obstacle, REWRITE_SECONDS, report);
  };
  return [{ text: `Ask ${name} to write its files into ${dataDirectory} again.`, run }];
}

/** An empty directory of root, such as one that the operator has just created again, is given to the member too. */
function create(path: string, owner: User): void {
  fileCall("mkdir", path, () => {
    guarded.asOwner(owner, () => guarded.createDirectories(path));
    if (owner.uid !== 0 && isRoot() && isEmpty(guarded.readdirSync(path)))
      guarded.giveTree(path, owner, { isMeant: isEmpty, isMeantFile, isRecursive: false });
  });
}

/** A file that is empty or only preallocated has nothing to reveal. */
function isMeantFile(head: Buffer, name = ""): boolean {
  return (
    FILE_NAME.test(name) ||
    CAIRN_START.test(head.toString("latin1", 0, 32)) ||
    ETCD_START.test(head.toString("hex", 0, 16)) ||
    typeof decodeMeta(head) !== "string" ||
    head.toString().includes(NOTICE_HEAD) ||
    head.every((byte) => byte === 0)
  );
}

function isEmpty(names: readonly string[]): boolean {
  return names.every((name) => name === "lost+found");
}
