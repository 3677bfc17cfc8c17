// Why a member does not run. The texts are those of the fatal exits and panics of etcd 3.5.21, 3.6.17 and 3.7.4
// (etcdmain, embed, config, bootstrap.go, wal, schema, membership, raft), of Cairn, systemd, kubelet and Linux.
import { HARDWARE, SIGNATURES } from "./signatures.ts";

export type Reason = {
  /** Follows "NAME does not start: ". */
  readonly says: string;
  /** Absent if the member cannot run on its data directory, in which case the planner gives the advice. */
  readonly remedy?: string;
  /** The row of signatures.ts that has this reason's texts. A separate finding reports the reason through that row. */
  readonly signature?: string;
  /** Texts that are so common that they indicate this reason only in the line with which a process exits. */
  readonly texts?: RegExp;
  /**
   * "symptom": other findings know the cause. "journal": the findings journal.* report it. "setting": the fix is in the
   * member's settings. "damage": its files are corrupt, even if they read as intact.
   */
  readonly kind?: "symptom" | "journal" | "setting" | "damage";
};

export type ReasonId = keyof typeof TABLE;
type Fault = { readonly reason: ReasonId };

/** A file of `collect` may come from a version with other reasons. */
export function reasonOf({ reason }: Fault): Reason {
  return REASONS[reason] ?? REASONS.unknown;
}

export function signatureOf(fault: Fault): string {
  return reasonOf(fault).signature ?? "";
}

export function reasonIn(text: string): ReasonId | undefined {
  return (Object.keys(REASONS) as ReasonId[]).find((id) => {
    const { texts, signature = "" } = REASONS[id];
    return texts?.test(text) || SIGNATURES[signature]?.texts?.test(text);
  });
}

/**
 * etcd logs "cannot be repaired" after any failure, so the line is no evidence of damage if it has an operating system
 * error.
 */
export function isFalseDamage(signature: string, line: string): boolean {
  const isDamage = Object.values(REASONS).some((one) => one.kind === "damage" && one.signature === signature);
  return isDamage && /^(space|device|permission|locked|descriptors|memory)$/.test(reasonIn(line) ?? "");
}

/** The findings journal.* word these reasons, and give their advice. */
function ofJournal(texts: RegExp): Reason {
  return { says: "it cannot use its database", kind: "journal", texts };
}

/** The first match counts. Operating system errors come first: "failed to open WAL: permission denied" is not damage. */
const TABLE = {
  // These quote PostgreSQL, whose disk and permissions are not this machine's.
  "journal-stopped": ofJournal(/the journal contradicts/),
  "journal-durability": ofJournal(/cannot use the journal.{0,1000}(fsync|primary key|UNLOGGED)/),
  "journal-format": ofJournal(/cannot use the journal.{0,1000}the journal has/),
  "other-format": {
    says: "another version of Cairn wrote its data",
    remedy: "start the version that last ran here. The data is not damaged: leave it as it is.",
    texts: /has format version \d+/,
  },
  "cairn-directory": {
    says: "etcd cannot read a directory that Cairn has written",
    remedy:
      "run `cairn member switch cairn` with Cairn's --program or --image. The data is not damaged: leave it as it is. To go back to etcd, switch once all members serve again.",
    texts: /snap\/\.touch: is a directory/,
  },
  "journal-denied": ofJournal(/cannot use the journal(?!.{0,1000}--wal-dir)/),
  "journal-full": ofJournal(/(waiting for the journal|journal is unavailable).{0,1000}No space left/),
  "journal-standby": ofJournal(
    /(waiting for the journal|journal is unavailable).{0,1000}synchronous_standby_names/,
  ),
  "journal-timeout": ofJournal(
    /(waiting for the journal|journal is unavailable).{0,1000}no response within 5 s/,
  ),
  "journal-unreachable": ofJournal(/waiting for the journal|the journal is unavailable/),
  "replica-url": {
    says: "its --journal-url cannot be used",
    remedy: "correct that setting.",
    texts: /failed to open the journal/,
  },
  "replica-foreign": {
    says: "its directory and its database do not belong together",
    remedy: "keep the directory, which may be the only copy, and do what the quoted message says.",
    texts: /does not belong to this journal/,
  },
  "replica-twice": {
    says: "another process has its name or its peer URL",
    remedy: "give each replica its own --name and peer URL.",
    texts: /a newer process has replaced this replica/,
  },
  repairs: {
    says: "it has needed too many repairs, so its disk or memory is failing",
    remedy: `${HARDWARE} Then delete set-aside/repairs in its data directory, to allow further repairs.`,
    texts: /data is damaged again and again/,
  },
  "replica-rebuild": {
    says: "it has exited to rebuild its directory",
    remedy: "start it again.",
    texts: /the content of the journal was replaced|this replica's local data is damaged/,
    kind: "symptom",
  },
  space: {
    says: "a disk that it writes to is full",
    remedy: "free space on that volume, outside the data directory.",
    signature: "disk-full",
  },
  device: {
    says: "a disk that it uses is read-only or broken",
    remedy: "read dmesg, and repair the volume.",
    texts: SIGNATURES["disk-error"]!.texts!,
    signature: "disk-read-only",
  },
  "mount-point": {
    says: "it cannot replace a directory that is a mount point",
    remedy: "point --wal-dir and --data-dir at directories inside their volumes.",
    texts: /device or resource busy|cross-device link|EBUSY|EXDEV/,
  },
  "system-call": {
    says: "its sandbox kills it for a system call (SIGSYS)",
    remedy:
      "allow that call in its seccomp profile or SystemCallFilter=. For Cairn under systemd, `cairn member switch cairn` prints the drop-in.",
    texts: /status=31\/SYS/,
  },
  "executable-memory": {
    says: "it may not make memory executable, which Node needs",
    remedy: "set MemoryDenyWriteExecute=no in its unit; check SELinux too.",
    // V8 expects mprotect to fail only with ENOMEM, which is 12.
    texts: /Check failed: 12 == \(\*__errno_location/,
  },
  permission: {
    says: "it lacks a permission",
    remedy: "give the member's user access to what the error names; check SELinux too.",
    texts: /permission denied|operation not permitted|EACCES|EPERM/i,
  },
  locked: {
    says: "another process has locked its data",
    remedy: "find that process with fuser, and stop it.",
    signature: "database-locked",
  },
  port: {
    says: "another process has its port",
    remedy: "find that process with ss -ltnp, and stop it.",
    signature: "address-in-use",
  },
  address: {
    says: "it listens on an IP address that this machine does not have",
    kind: "setting",
    remedy:
      "if the machine's address has changed, run `cairn member set-address ADDRESS --apply` with the new one. Otherwise bring its network interface up, or correct the member's URLs, and run `cairn member start --apply`.",
    texts: /cannot assign requested address|EADDRNOTAVAIL/,
  },
  descriptors: {
    says: "it may open too few files",
    remedy: "raise LimitNOFILE or ulimit -n.",
    texts: /too many open files|file descriptor limit|E[MN]FILE/,
  },
  memory: {
    says: "it runs out of memory (OOM)",
    remedy: "raise its memory limit, or free memory on the machine.",
    texts: /out of memory|cannot allocate memory|oom-kill|OOM ?kill/i,
  },
  flag: {
    says: "this version does not know one of its flags",
    kind: "setting",
    remedy: "correct the name of that flag, or remove it if this version has dropped it.",
    texts: /provided but not defined|not a valid flag|no longer supported/,
  },
  name: {
    says: "a host name cannot be resolved",
    remedy: "correct the name, DNS or /etc/hosts.",
    texts: /SRV records/,
    signature: "no-such-host",
  },
  // member.removed-runs reports a removal that a member list confirms.
  removed: {
    says: "it takes itself for removed, which no member list confirms",
    remedy:
      "keep its data directory, and look for a proxy between the members: etcd takes any HTTP 403 for its removal. If its environment has HTTP_PROXY, add the members' addresses to NO_PROXY.",
    signature: "member-removed",
  },
  wiped: {
    says: "it has lost data that the cluster knows it to have",
    signature: "member-wiped",
  },
  refused: {
    says: "it refuses, to protect its data",
    remedy: "do what the quoted message says.",
    texts:
      /has not finished|two different histories|cairn member join was interrupted|would split the cluster|--wal-dir|correct --data-dir|both member and proxy|not installed|memory-mlock/,
  },
  version: {
    says: "its version does not match its data or its cluster",
    remedy: "run the version that last worked, and change one minor version at a time.",
    texts:
      /invalid downgrade|cannot (be )?downgrade|incompatible with current|version \S+ is not supported|has storage version|migration plan|v2store|disallowed v2|legacy v2|storage schema version/,
  },
  unreachable: {
    says: "it is to join a cluster, and reaches no member",
    remedy:
      "check that the peers in --initial-cluster run, and accept this machine and its peer certificate.",
    texts: /cannot fetch cluster info|none of the other members responds/,
  },
  membership: {
    says: "its --initial-cluster differs from the cluster's member list",
    kind: "setting",
    remedy: "join it with `cairn member join --apply`, which takes the membership from the other members.",
    texts: /error validating peerURLs|member count is unequal|learner members/,
  },
  certificate: {
    says: "a certificate or key cannot be used",
    remedy: "put back a certificate and the key that belongs to it, or issue a new pair.",
    texts: /tls: |x509: |\.(crt|key|pem)\b|KeyFile and CertFile|TLS key\/cert|self-signed/,
  },
  settings: {
    says: "its settings are wrong",
    kind: "setting",
    remedy: "correct that setting.",
    texts:
      /failed to verify flags|invalid (boolean )?value|flag needs|bad flag|conflicting environment|initial[ -]cluster|(?<![a-z-])--[a-z]+-[a-z-]+ (must|is|has)|--election-timeout|discovery token|bootstrap config|expected IP in URL|cannot bind both|cipher suite|CompactionRetention|invalid auth options|not a directory/,
  },
  differs: {
    says: "its data differs from that of its peers",
    kind: "damage",
    texts: /data inconsistency|corrupt cluster|history differs/,
  },
  snapshot: {
    says: "its database is missing or older than its log",
    kind: "damage",
    texts: /snapshot file|does not match with snapshot|recover from snapshot/,
    signature: "snapshot-database-missing",
  },
  wal: {
    says: "its log (WAL) is damaged",
    kind: "damage",
    texts:
      /(open|read|repair|parse) WAL|\bwal(pb)?: |crc mismatch|state\.commit \d+ is out|missing log entry|conflict with committed|is corrupt at offset/,
    signature: "wal-broken",
  },
  database: {
    says: "its database is damaged",
    kind: "damage",
    texts:
      /invalid database|checksum error|file size too small|freepages|freelist|page \d+ already freed|invalid page|Page expected|bbolt[./@]|failed to (unmarshal|find a bucket|nodeToMember)|keyIndex|unexpected smaller revision|revision pair|members from backend|unmarshal confState/,
  },
  program: {
    says: "its program cannot be run",
    remedy: "install the program or image for this machine, or correct its name.",
    texts:
      /203\/EXEC|exec format error|executable file not found|unsupported architecture|ErrImagePull|ImagePullBackOff/,
  },
  file: {
    says: "a file, directory or user that it needs is missing",
    remedy: "put it back, or correct its name.",
    texts: /no such file or directory|ENOENT|200\/CHDIR|217\/USER/i,
  },
  probe: {
    says: "kubelet kills it after failed liveness or startup probes",
    remedy: "check that the probe's port and path match --listen-metrics-urls, and give it more time.",
    texts: /failed (liveness|startup) probe/,
  },
  timeout: {
    says: "systemd stops it before it is ready",
    remedy: "start the members together; for a large database, raise TimeoutStartSec.",
    texts: /start operation timed out/,
  },
  mount: {
    says: "a volume or unit that it needs is not mounted or started",
    remedy: "mount or start it; do not run the member on the empty mount point.",
    texts: /Dependency failed for/,
  },
  "lease-lost": {
    says: "it exited because a controller could not renew its lease",
    kind: "symptom",
    remedy: "look for slow requests before that line. The usual cause is a slow disk.",
    texts: /leader ?election lost/,
  },
  token: {
    says: "its token is not the one that encrypted the cluster's bootstrap data",
    remedy: "start it with the token of the first server, from server/token in that server's data directory.",
    texts: /encrypted with different token/,
  },
  waiting: {
    says: "it waits for a quorum",
    remedy: "start the other members, and check the network path to their peer ports.",
    // A member that stops for another reason, such as its removal, also fails to publish.
    texts: /failed to publish local member(?!.{0,400}server stopped)|waiting for peers from discovery/,
    kind: "symptom",
  },
  killed: {
    says: "it was killed",
    remedy: "look for the reason in journalctl -k.",
    texts: /status=9\/KILL/,
    kind: "symptom",
  },
  stopped: {
    says: "it was stopped by a signal",
    remedy: "find out who stops it: a person, kubelet or systemd.",
    texts: /received signal; shutting down/,
    kind: "symptom",
  },
  "manifest-invalid": { says: "kubelet cannot parse its manifest", remedy: "correct the manifest." },
  "manifest-twice": {
    says: "its manifest exists twice, and kubelet may use the duplicate",
    remedy: "move the copy out of the folder.",
  },
  "manifest-missing": { says: "its manifest is missing", remedy: "put the manifest back.", kind: "symptom" },
  "manifest-aside": {
    says: "its manifest was moved away",
    remedy: "make sure that nobody is working on this member.",
    kind: "symptom",
  },
  kubelet: { says: "kubelet does not run", remedy: "read why, and start kubelet." },
  absent: {
    says: "it is not running",
    remedy: "make sure that nobody is working on this member.",
    kind: "symptom",
  },
  masked: { says: "its unit is masked", remedy: "unmask it, unless the member is meant to stay down." },
  volume: {
    says: "a path is not mounted into its pod",
    remedy: "make the flag, volumeMounts and hostPath agree.",
  },
  damaged: { says: "its data directory is damaged" },
  unknown: {
    says: "it exits with an error that the doctor does not know",
    remedy: "read the quoted lines, and leave the data directory as it is until it is understood.",
  },
} satisfies Record<string, Reason>;

export const REASONS: Readonly<Record<ReasonId, Reason>> = TABLE;
