// `cairn cert`: the command line. The commands are imported when they run, because the ASN.1 library is slow to load.
import { args, type CommandSpec } from "../../cli/command.ts";
import type { FlagSpec } from "../../cli/flag.ts";
import { outputFlag } from "../../cli/output-flag.ts";
import { runCommands } from "../../cli/run-commands.ts";
import { bool, choice, string, strings, uint32 } from "../../cli/specs.ts";
import { orOverSsh, SSH_FLAGS } from "../fleet/flags.ts";
import { LOCAL_MEMBER_FLAGS } from "../host/procedure/local-member.ts";
import { withResult } from "../host/procedure/result.ts";

const days = (usage: string): FlagSpec => uint32("days", usage);

const APPLY = bool("apply", "make the changes; without it, the command only prints its plan");
const CA_KEY = strings(
  "ca-key",
  "files or directories with the CA's key (default: the directory of the CA's certificate)",
);
const MEMBER: readonly FlagSpec[] = [
  ...LOCAL_MEMBER_FLAGS.map((flag) => ({
    ...flag,
    hidden: !["name", "data-dir", "config-file"].includes(flag.name),
  })),
  { ...string("root", "the directory in which the host's file system is mounted"), hidden: true },
];

const CREATE_CA: CommandSpec = {
  use: "create-ca [NAME]",
  short: "Creates a CA",
  long: `
Creates a CA: the certificate NAME.crt and the key NAME.key, which only you can read. NAME defaults
to "ca". Members and clients need the certificate. The key is needed only to issue and renew
certificates, so keep it off the members at other times. No file is ever overwritten.`,
  example: "  cairn cert create-ca peer-ca --dir tls",
  args: args.atMost(1),
  flags: [string("dir", "the directory for the new files", "."), days("days of validity (default 3650)")],
  run: withResult(async (invocation) => (await import("./create.ts")).createCa(invocation)),
};

const ISSUE: CommandSpec = {
  use: "issue NAME",
  short: "Issues a certificate for a member or a client",
  commonFlags: ["hosts", "ca", "dir"],
  long: `
Creates the certificate NAME.crt and the key NAME.key. With --hosts the certificate is for a member,
which uses it both as a server and as a client. Without --hosts it is only for a client.

The certificate never outlives its CA. No file is ever overwritten: if only NAME.key exists, the
certificate is issued for that key.`,
  example: `  cairn cert issue m1-peer --dir tls --ca peer-ca --hosts 10.0.0.1,m1.example.com --owner etcd
  cairn cert issue operator --dir tls --ca client-ca --common-name root`,
  args: args.exactly(1),
  flags: [
    string("dir", "the directory for the new files", "."),
    string("ca", "the CA: its name in --dir, or its certificate file", "ca"),
    CA_KEY,
    strings("hosts", "the member's IP addresses and host names"),
    string("common-name", "the common name, which is a client's user name in etcd (default: NAME)"),
    string(
      "owner",
      "the user who can read the key (default for root, with --hosts: the user of the member's unit, else the owner of --dir)",
    ),
    days("days of validity (default 365)"),
  ],
  run: withResult(async (invocation) => (await import("./create.ts")).issue(invocation)),
};

const LIST: CommandSpec = {
  use: "list [FILE|URL]...",
  short: "Lists certificates with their names, issuers and expiry dates",
  long: `
Lists the certificates in the given files, in --dir, or at the given https URLs. Without any of
these, it lists the certificates and CAs of the member on this host. It verifies nothing: use
"cairn doctor" for that.`,
  example: "  cairn cert list\n  cairn cert list https://10.0.0.1:2379",
  flags: [string("dir", "list the certificates in this directory"), ...SSH_FLAGS, ...MEMBER],
  run: orOverSsh(withResult(async (invocation) => (await import("./list.ts")).list(invocation))),
};

const RENEW: CommandSpec = {
  use: "renew [FILE]...",
  short: "Renews certificates, without a restart",
  long: `
Renews the given certificates, those in --dir, or else those of the member on this host. Each keeps
its key, names, usages, owner and mode. The previous file is kept as FILE.old-HASH. Cairn and etcd
use the new certificate for their next connection.

With --ssh, this machine signs the certificates if it has the key of --ca-key, or has created the
cluster. The key stays here.

If kubeadm, k3s or another distribution manages the member, the command prints that distribution's
procedure instead.`,
  example:
    "  cairn cert renew --ssh cp1,cp2,cp3 --apply\n  cairn cert renew operator.crt --ca ca-2.crt --apply",
  commonFlags: ["apply", "ssh", "add-hosts", "days"],
  flags: [
    string("dir", "renew the certificates in this directory"),
    string("ca", "the certificate file of the signing CA (default: the original issuer)"),
    CA_KEY,
    string(
      "old-ca",
      "with --ca, the certificate file of the CA that has signed them so far, if it is not found",
    ),
    strings("add-hosts", "IP addresses and host names to add"),
    days("days of validity (default: the same as before)"),
    APPLY,
    ...SSH_FLAGS,
    string("user", "with --ssh: a user of the role root, for the last check of a cluster with logins"),
    { ...string("password", "the password of --user"), hidden: true },
    { ...strings("driver-keys", "the fingerprints of the keys that the driver of --ssh has"), hidden: true },
    { ...strings("signed", "the certificates that the driver of --ssh has signed"), hidden: true },
    ...MEMBER,
  ],
  run: orOverSsh(
    withResult(async (invocation) => (await import("./renew.ts")).renew(invocation)),
    async () => (await import("./over-ssh.ts")).renewCommand,
  ),
};

const PHASES = ["trust", "reissue", "drop"];

const ROTATE_CA: CommandSpec = {
  use: `rotate-ca ${PHASES.join("|")} --new-ca FILE`,
  short: "Replaces the CA of a running cluster, without downtime",
  long: `
Replaces a CA in three phases. Create the new CA with "cairn cert create-ca", and copy its
certificate and key to every member. Then run each phase on every member:

  trust     adds the new CA to the member's trusted CA files
  reissue   signs the member's certificates with the new CA, once all members accept it
  drop      removes the old CA, once all members serve certificates issued by the new one

Each phase is safe to repeat, and prints which command to run next and where. Previous files are
kept as FILE.old-HASH. etcd reads its CA files only at startup, so it needs a restart after trust
and after drop. Cairn needs none.

The command cannot check clients. They must trust both CAs before reissue, and have certificates
from the new CA before drop.`,
  example: "  cairn cert rotate-ca trust --new-ca /etc/etcd/ca-2.crt --apply",
  args: args.all(args.exactly(1), args.oneOf(PHASES)),
  choices: PHASES,
  commonFlags: ["new-ca", "apply"],
  flags: [
    string("new-ca", "the certificate file of the new CA"),
    CA_KEY,
    choice("port", "client or peer: the port whose CA is replaced, if the two have separate CAs", [
      "client",
      "peer",
    ]),
    string(
      "old-ca",
      "the certificate file of the CA to replace, if the member trusts several or can change its CA file",
    ),
    bool(
      "offline",
      "do not check the members; for a cluster that is down or unhealthy, or whose CA has expired",
    ),
    APPLY,
    ...SSH_FLAGS,
    ...MEMBER,
  ],
  run: orOverSsh(withResult(async (invocation) => (await import("./rotate.ts")).rotateCa(invocation))),
};

export const ROOT: CommandSpec = {
  use: "cairn",
  short: "Cairn, a server compatible with etcd",
  commands: [
    {
      use: "cert",
      short: "Creates and renews TLS certificates, and replaces their CA",
      args: args.none,
      persistentFlags: [outputFlag()],
      commands: [CREATE_CA, ISSUE, LIST, RENEW, ROTATE_CA],
    },
  ],
};

export const main = (words: readonly string[]): Promise<number> => runCommands(ROOT, words);
