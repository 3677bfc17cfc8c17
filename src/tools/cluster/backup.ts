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
import { type Node, namesOf, onAll, task } from "./nodes.ts";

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
  const variables = variablesIn(text.replace(/^\s*export\s/gm, ""));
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
  /** The first takes the backup over, if none of them runs it. `fresh` are those that this command sets up. */
  readonly staying: readonly Node[];
  readonly fresh: readonly Node[];
  readonly leaving?: readonly Node[];
  readonly endpoints: readonly string[];
  /** A new cluster cannot continue the backup of an earlier one. */
  readonly isNewCluster?: boolean;
};

/** Returns the steps after which one host that stays runs the backup, with these endpoints. */
export async function backupPlan(
  { print }: Driver,
  change: BackupChange,
): Promise<{ steps: Step[]; isTaken?: boolean; runner?: Node }> {
  const { settings, staying, fresh, leaving = [], isNewCluster = false } = change;
  if (settings === undefined) return { steps: [] };
  const endpoints = change.endpoints.toSorted().join(",");
  const isSet = (node: Node): boolean => node.backup !== undefined && !fresh.includes(node);
  const runner = staying.find((node) => isSet(node) && node.backup!.isEnabled) ?? staying[0]!;
  const isMoved = !(isSet(runner) && runner.backup!.isEnabled);
  const outdated = staying.filter((node) => !isSet(node) || node.backup!.variables[ENDPOINTS] !== endpoints);
  const store = storeIn(settings.variables);
  const keyFile = flagIn(settings.variables, "encryption-key-file");
  if (isMoved && !isSet(runner) && ![BACKUP_KEY, ""].includes(keyFile))
    throw new Refusal(
      `the backup cannot move with its key in ${keyFile}: set it up on a host that stays, or use ${BACKUP_KEY}`,
    );
  const found = isMoved ? await task(runner.host, "tryStore", { variables: settings.variables }) : undefined;
  if (found?.isBesideData)
    print(
      `Warning: ${store} is on the same disk as the member of ${runner.name}, and is lost with it. Mount another disk there.`,
      "warning",
    );
  if (found?.hasBackup === false && staying.some(isSet))
    print(
      `${runner.name} has no backup in ${store} yet. Earlier backups stay with the host that has made them.`,
    );
  const isTaken = isNewCluster && found?.hasBackup === true;
  const configure = async (node: Node): Promise<void> => {
    const { cacert, cert, key } =
      fresh.includes(node) && endpoints.startsWith("https:")
        ? NEW_MEMBER_FILES
        : (node.member?.clientFiles ?? { cacert: "", cert: "", key: "" });
    const own = isSet(node)
      ? {}
      : { ...settings.variables, ETCDCTL_CACERT: cacert, ETCDCTL_CERT: cert, ETCDCTL_KEY: key };
    await task(node.host, "configureBackup", {
      variables: { ...own, [ENDPOINTS]: endpoints },
      key: isSet(node) ? "" : settings.key(),
    });
  };
  // The key of a store is deleted only where a host that stays has it too.
  const isHeld = (key: string): boolean =>
    key !== "" && staying.some((node) => key === (isSet(node) ? node.backup!.key : settings.key()));
  const stopping = leaving.filter(({ backup }) => backup !== undefined);
  const steps: (Step | false)[] = [
    outdated.length > 0 && {
      text: `On ${namesOf(outdated)}: write the backup's settings, with the endpoints of all members.`,
      run: async () => void (await onAll(outdated, configure)),
    },
    stopping.length > 0 && {
      text: `On ${namesOf(stopping)}: ${stopping.some(({ backup }) => backup!.isEnabled) ? "stop the backup, and delete its" : "delete the backup's"} settings. No store is deleted.`,
      run: async () =>
        void (await onAll(stopping, ({ host, backup }) =>
          task(host, "stopBackup", { forgets: isHeld(backup!.key) }),
        )),
    },
    (isMoved || outdated.includes(runner) || runner.backup?.isBehindSettings === true) && {
      text: `On ${runner.name}: ${isMoved ? "start" : "restart"} the backup to ${store}${isTaken ? "" : ", and wait until it is healthy"}.`,
      run: (report) => task(runner.host, "startBackup", { waits: !isTaken }, report),
    },
  ];
  return { steps: steps.filter((step) => step !== false), isTaken, runner };
}
