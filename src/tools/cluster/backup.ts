// The backup of a cluster runs on one host, and every host has its settings. So it can move even if its host is dead.
import { isAbsolute, normalize } from "node:path";
import { Exit, fail, fileCall } from "../../cli/exit.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { decodeText } from "../../node/decode-text.ts";
import { readFileOrOwnPipe } from "../../node/read-text.ts";
import { flagIn, storeIn } from "../backup/unit.ts";
import type { Driver } from "../fleet/driver.ts";
import { Refusal, type Step } from "../host/procedure/plan.ts";
import type { TlsFiles } from "../host/settings/client-access.ts";
import type { Flags } from "../host/settings/member-settings.ts";
import { variablesIn } from "../host/settings/systemd/syntax.ts";
import { BACKUP_KEY, DATA, ENDPOINTS, TLS } from "./node/layout.ts";
import { type Node, stepsOn, task } from "./nodes.ts";

const S3_FLAGS = ["s3-endpoint", "s3-region", "s3-cacert", "s3-addressing"];

const NEW_MEMBER_FILES: TlsFiles = {
  cacert: `${TLS}/ca.crt`,
  cert: `${TLS}/client.crt`,
  key: `${TLS}/client.key`,
};
/** The unit's sandbox hides these, or gives the backup temporary ones. */
const HIDDEN = new RegExp(`^(/home|/root|/run|/tmp|/var/tmp|/dev|/proc|/sys|${DATA})(/|$)|^/$`);

/** `key` is called when the steps run, because an earlier one may create it. */
export type BackupSettings = { readonly variables: Flags; readonly key: () => string };

/** The variables for the backup that the flags of `cluster create` describe. */
export function variablesFrom(flags: FlagSet): Flags {
  const given = flags.string("store");
  const isS3 = given.startsWith("s3://");
  const store = isS3 ? given : normalize(given).replace(/(?<=.)\/$/, "");
  if (!isS3 && !(isAbsolute(store) && /^[\w./+-]+$/.test(store)))
    fail(
      Exit.BadArgs,
      "--store must be s3://BUCKET/PREFIX, or an absolute path on the hosts of letters, digits and ./_+-",
    );
  if (HIDDEN.test(store))
    fail(Exit.BadArgs, `the backup cannot be kept in ${store}: choose a --store such as /mnt/backup`);
  const s3 = S3_FLAGS.filter((name) => flags.string(name) !== "").map(
    (name) => `--${name}=${flags.string(name)}`,
  );
  if (s3.length > 0 && !isS3)
    fail(Exit.BadArgs, "the --s3 flags need a --store of the form s3://BUCKET/PREFIX");
  if (s3.some((word) => /[\s"'\\]/.test(word)))
    fail(Exit.BadArgs, "the --s3 flags cannot have spaces, quotes or backslashes");
  const own = [`--encryption-key-file=${BACKUP_KEY}`, "--listen-metrics=127.0.0.1:2384", ...s3];
  return { ...variablesAt(flags.string("backup-env")), BACKUP_STORE: store, BACKUP_FLAGS: own.join(" ") };
}

function variablesAt(path: string): Flags {
  if (path === "") return {};
  const text = fileCall("open", path, () => decodeText(readFileOrOwnPipe(path)));
  const variables = variablesIn(text.replace(/^[ \t]*export[ \t]/gm, ""));
  if (!Object.keys(variables).some((name) => /^[A-Z]/.test(name)))
    fail(Exit.BadArgs, `${path} has no line such as AWS_ACCESS_KEY_ID=VALUE`);
  return variables;
}

/** The settings that the hosts have, preferably those that are in use. */
export function settingsOn(nodes: readonly Node[]): BackupSettings | undefined {
  const states = nodes.flatMap(({ backup }) => backup ?? []);
  const found = states.find(({ isEnabled }) => isEnabled) ?? states[0];
  return found && { variables: found.variables, key: () => found.key };
}

export type BackupChange = {
  readonly settings: BackupSettings | undefined;
  /** Variables that every host must have, even if it has settings already. */
  readonly wanted?: Flags;
  /** `fresh` are those that this command sets up. */
  readonly staying: readonly Node[];
  readonly fresh: readonly Node[];
  readonly leaving?: readonly Node[];
  readonly endpoints: readonly string[];
  /** The first host that stays begins the backup, if none has it. Otherwise an operator may have disabled it. */
  readonly mayBegin: boolean;
  /** A new cluster cannot continue the backup of an earlier one. */
  readonly isNewCluster?: boolean;
};

/** `early` decides which host has the backup, before any member goes. So a repeated command knows that too. */
export type BackupPlan = { readonly early: Step[]; readonly late: Step[]; readonly isTaken: boolean };

/** Returns the steps after which one host that stays runs the backup, with these endpoints. */
export async function backupPlan(driver: Driver, change: BackupChange): Promise<BackupPlan> {
  const { settings, staying, fresh, leaving = [], isNewCluster = false } = change;
  if (settings === undefined) return { early: [], late: [], isTaken: false };
  const wanted = { ...change.wanted, [ENDPOINTS]: change.endpoints.toSorted().join(",") };
  const isSet = (node: Node): boolean => node.backup !== undefined && !fresh.includes(node);
  const present = staying.find((node) => isSet(node) && node.backup!.isEnabled);
  const isMoved =
    present === undefined &&
    (change.mayBegin || [...staying, ...leaving].some(({ backup }) => backup?.isEnabled));
  const runner = isMoved ? staying[0]! : present;
  const outdated = staying.filter(
    (node) =>
      !isSet(node) ||
      (isMoved && node === runner) ||
      Object.entries(wanted).some(([name, value]) => node.backup!.variables[name] !== value),
  );
  const hasBackup = isMoved && (await tryStoreOn(driver, runner!, settings, isSet(runner!)));
  const [store, isTaken] = [storeIn(settings.variables), isNewCluster && hasBackup];
  if (isMoved && !hasBackup && staying.some(isSet))
    driver.print(
      `${runner!.name} has no backup in ${store} yet. Earlier backups stay with the host that has made them.`,
    );
  const configure = async (node: Node): Promise<void> => {
    const isTls = fresh.includes(node) && wanted[ENDPOINTS].startsWith("https:");
    const { cacert = "", cert = "", key = "" } = isTls ? NEW_MEMBER_FILES : (node.member?.clientFiles ?? {});
    const own = isSet(node)
      ? {}
      : { ...settings.variables, ETCDCTL_CACERT: cacert, ETCDCTL_CERT: cert, ETCDCTL_KEY: key };
    const request = {
      variables: { ...own, ...wanted },
      key: isSet(node) ? "" : settings.key(),
      enables: node === runner,
    };
    await task(node.host, "configureBackup", request);
  };
  // The key of a store is deleted only where a host that stays has it too.
  const isHeld = (key: string): boolean =>
    key !== "" && staying.some((node) => key === (isSet(node) ? node.backup!.key : settings.key()));
  const stop = (node: Node): Promise<void> =>
    task(node.host, "stopBackup", { forgets: leaving.includes(node) && isHeld(node.backup!.key) });
  const running = [...staying, ...leaving].filter((node) => node !== runner && node.backup?.isEnabled);
  const idle = leaving.filter((node) => node.backup?.isEnabled === false && isHeld(node.backup.key));
  const start = (node: Node): Step => ({
    text: `On ${node.name}: ${node.backup?.isRunning ? "restart" : "start"} the backup to ${store}${isTaken ? "" : ", and wait until it is healthy"}.`,
    run: (report) => task(node.host, "startBackup", { waits: !isTaken }, report),
  });
  const isCurrent = (node: Node): boolean =>
    !outdated.includes(node) && node.backup!.isRunning && !node.backup!.isBehindSettings;
  return {
    early: stepsOn(outdated, "write the backup's settings, with the endpoints of all members.", configure),
    late: [
      ...stepsOn(running, "stop the backup. Its store is not deleted.", stop),
      ...stepsOn(idle, "delete the backup's settings.", stop),
      ...(runner === undefined || isCurrent(runner) ? [] : [start(runner)]),
    ],
    isTaken,
  };
}

/** Throws a Refusal unless the backup can begin on this host. Returns whether the store has one already. */
async function tryStoreOn(
  { print }: Driver,
  { host, name, backup }: Node,
  { variables, key }: BackupSettings,
  isSet: boolean,
): Promise<boolean> {
  const keyFile = flagIn(variables, "encryption-key-file");
  if (!isSet && ![BACKUP_KEY, ""].includes(keyFile))
    throw new Refusal(
      `the backup cannot move with its key in ${keyFile}: set it up on a host that stays, or use ${BACKUP_KEY}`,
    );
  const request = { variables, key: keyFile === BACKUP_KEY ? (isSet ? backup!.key : key()) : undefined };
  const { hasBackup, isBesideData } = await task(host, "tryStore", request);
  if (isBesideData)
    print(
      `Warning: ${storeIn(variables)} is on the same disk as the member of ${name}, and is lost with it. Mount another disk there.`,
      "warning",
    );
  return hasBackup;
}

/** Those of a repeated `create`. The other flags of the backup may be the operator's own by then. */
export function correctionsOf({ BACKUP_FLAGS = "", ...rest }: Flags, present: Flags): Flags {
  const isSame = S3_FLAGS.every((name) => flagIn({ BACKUP_FLAGS }, name) === flagIn(present, name));
  return isSame ? rest : { ...rest, BACKUP_FLAGS };
}
