// The errors of etcdctl and of etcd, from etcd 3.7.5 and grpc-go 1.83. The repair of a fault of the cluster is left to
// the findings, which know the state of every member.

import { errors } from "../../../../base/errors.ts";
import { sh } from "../../../../base/shell.ts";
import { resolve, showCertificate } from "./network-errors.ts";
import { type ErrorRow, errorRow } from "./row.ts";

const STATUS = {
  text: "see which members respond, their leader and their sizes.",
  command: sh`etcdctl endpoint status -w table`,
};
const MEMBERS = {
  text: "see the members, and which of them have started.",
  command: sh`etcdctl member list -w table`,
};
const ALARMS = { text: "see which member has raised an alarm.", command: sh`etcdctl alarm list` };
const USERS = {
  text: "as root, list the users, and see their rights with `user get --detail`.",
  command: sh`etcdctl user list`,
};
const SCHEME = {
  text: "compare the endpoint with the member's --listen-client-urls. Use the same scheme, and for https:// add --cacert, --cert and --key.",
};
const REVISION = {
  text: "compare it with the current revision.",
  command: sh`etcdctl endpoint status -w json`,
};
const READ_AGAIN =
  "read again without a revision, and watch from there. Restart a client that keeps asking for it.";
const FILES = {
  text: "read the files of --cacert, --cert and --key with `openssl x509` and `openssl pkey`.",
};

/** etcdctl ends with "context deadline exceeded" for every failed connection, and logs the reason before that. */
// biome-ignore format: a table
export const ETCDCTL_ERRORS: readonly ErrorRow[] = [
  // pkg/flags/flag.go, client/pkg/transport/listener.go, client/v3/snapshot/v3_snapshot.go
  errorRow(["command", "etcdctl refuses a flag together with its environment variable"],
    /conflicting environment variable.{1,200}?(?<variable>ETCDCTL_\w{1,50})/,
    { text: "see which variables are set.", command: sh`env | grep -o '^ETCDCTL_[A-Z_]*'` },
    ({ variable }) => ({
      summary: `${variable} is set, and etcdctl refuses it together with its flag`,
      fix: [{ text: "remove the flag, or the variable.", command: sh`unset ${variable}` }],
    })),
  errorRow(["command", "a file that the command names cannot be opened"],
    /(?:Error|error): (?:could not )?open [^:]{1,999}: (?:no such file|permission denied)/,
    { text: "see with `ls -l` whether the file exists, and who may read it." },
    "correct the path, or run the command as a user who may open the file."),
  errorRow(["command", "--cert and --key are not a certificate and its key"],
    /KeyFile and CertFile must both be present|Error: tls: (?:failed to (?:find|parse)|private key|found a cert)/,
    FILES, "give both flags, with PEM files that were issued together."),
  errorRow(["command", "a snapshot is taken from exactly one member"],
    /snapshot must be requested to one selected node/,
    STATUS, "name one healthy member in --endpoints."),
  // internal/transport/http2_client.go
  errorRow(["command", "the client does not trust the CA of etcd's certificate"],
    /authentication handshake failed: .{0,60}signed by unknown authority/,
    showCertificate,
    "give the client etcd's CA (--cacert, or the API server's --etcd-cafile). With kubeadm it is pki/etcd/ca.crt, not pki/ca.crt."),
  errorRow(["etcd", "etcd's certificate does not include the endpoint's name"],
    /authentication handshake failed: .{0,80}(?:valid for|validate certificate for|legacy Common)/,
    showCertificate, "use one of the certificate's names as the endpoint, or issue it again with this name."),
  errorRow(["etcd", "etcd's certificate has expired, or is otherwise not valid"],
    /authentication handshake failed: .{0,40}x509: /,
    showCertificate),
  errorRow(["command", "the client uses TLS, and etcd's port does not"],
    /authentication handshake failed: tls: first record/,
    SCHEME, "use http:// without --cacert and --cert, or the member's https:// port."),
  errorRow(["etcd", "etcd rejects the client's certificate, or requires one"],
    /(?:server preface|authentication handshake failed): remote error: tls: (?:\w{1,12} )?certificate/,
    FILES,
    "give the client (--cert and --key) an unexpired certificate for client authentication, signed by etcd's --trusted-ca-file."),
  errorRow(["etcd", "the endpoint's name cannot be resolved"],
    /rror while dialing:? dial tcp: lookup (?<host>\w[\w.-]{0,253})/,
    resolve),
  errorRow(["etcd", "no connection to etcd's endpoint can be opened"],
    /transport: [Ee]rror while dialing:? (?!dial unix)/,
    { text: "on the member's machine, see whether it listens at this address.", command: sh`ss -ltnp` }),
  errorRow(["etcd", "etcd's port closes the connection, as it does for a wrong scheme (http:// or https://) or client certificate"],
    /error reading server preface|authentication handshake failed|transport: failed to write|(?:balancer|connection) error: (?:write tcp|connection closed)/,
    SCHEME),
  errorRow(["etcd", "etcd has not responded in time"],
    /etcd-endpoints:.{1,600}(?:desc = (?:context deadline|received context error|latest balancer|stream terminated)|keepalive ping failed|error reading from server)|failed to commit proposal: context deadline/,
    STATUS),
];

/** The API server relays these unchanged. */
// biome-ignore format: a table
export const ETCD_ERRORS: readonly ErrorRow[] = [
  errorRow(["etcd", "etcd has reached its quota or filled its disk, and refuses writes"],
    anyOf("noSpace"),
    { ...ALARMS, text: "see which member has raised an alarm; if none has, a prefix may have reached Cairn's --prefix-quota-bytes. With the member's --endpoints, the doctor prints the steps that free space." }),
  errorRow(["etcd", "etcd has found damaged data, or members whose data differ"],
    anyOf("corrupt"),
    ALARMS),
  errorRow(["etcd", "the member of etcd has no leader"],
    anyOf("noLeader"),
    STATUS),
  errorRow(["etcd", "etcd's leader has changed, or the member has stopped"],
    anyOf("leaderChanged", "timeoutDueToLeaderFail", "stopped", "notPrimary"),
    STATUS),
  errorRow(["etcd", "etcd has not finished the request in time, and a write may still take effect"],
    anyOf("timeout"),
    STATUS),
  errorRow(["etcd", "etcd receives more requests than it can serve, and has not run this one"],
    anyOf("tooManyRequests"),
    STATUS),
  errorRow(["request", "the object is larger than etcd accepts"],
    anyOf("requestTooLarge"),
    { text: "compare its size with etcd's --max-request-bytes." },
    "split the object, or keep its data outside etcd."),
  errorRow(["etcd", "etcd no longer has the requested revision"],
    anyOf("compacted"),
    REVISION, READ_AGAIN),
  errorRow(["etcd", "etcd has not reached the requested revision, as happens after a restore"],
    anyOf("futureRevision"),
    REVISION, READ_AGAIN),
  errorRow(["etcd", "etcd requires a login, and the client has no valid one"],
    anyOf("userEmpty", "authFailed", "noPasswordUser", "invalidAuthToken", "authOldRevision"),
    USERS, "log in with the right --user and password, or with a certificate whose CN is a user of etcd."),
  errorRow(["etcd", "the user of etcd has no role that permits this request"],
    anyOf("permissionDenied"),
    USERS,
    "as root, give one of the user's roles these keys with `etcdctl role grant-permission`. Administration needs the role root."),
  errorRow(["command", "the request does not fit etcd's users, roles or authentication settings"],
    anyOf("userNotFound", "userAlreadyExist", "roleNotFound", "roleAlreadyExist", "roleEmpty", "roleNotGranted", "permissionNotGranted", "permissionNotGiven", "rootUserNotExist", "rootRoleNotExist", "authNotEnabled", "invalidAuthManagement", "passwordTooLong", "verifyOnlyKey"),
    USERS),
  errorRow(["etcd", "etcd refuses a change of members while some are down or behind"],
    anyOf("unhealthy", "memberNotEnoughStarted", "learnerNotReady"),
    STATUS),
  errorRow(["command", "the request does not fit etcd's member list"],
    anyOf("memberNotFound", "memberExist", "peerUrlExist", "memberBadUrls", "memberNotLearner", "tooManyLearners", "badLeaderTransferee", "clusterIdMismatch"),
    MEMBERS),
  errorRow(["command", "the request was sent to a learner or follower that cannot serve it"],
    anyOf("notSupportedForLearner", "notLeader"),
    STATUS, "name only voting members as endpoints, and the leader for move-leader."),
  errorRow(["command", "the request does not fit etcd's version or its downgrade"],
    anyOf("notCapable", "invalidClientApiVersion", "wrongDowngradeVersionFormat", "invalidDowngradeTargetVersion", "clusterVersionUnavailable", "downgradeInProcess", "noInflightDowngrade"),
    STATUS),
  errorRow(["etcd", "the lease has expired, or its id is wrong"],
    anyOf("leaseNotFound", "leaseExist", "sessionExpired"),
    { text: "see which leases exist.", command: sh`etcdctl lease list` }),
  errorRow(["command", "etcd rejects the request's arguments"],
    anyOf("emptyKey", "keyNotFound", "valueProvided", "leaseProvided", "tooManyOps", "duplicateKey", "invalidSortOption", "leaseTtlTooLarge"),
    { text: "compare them with the command's --help." }, "correct the argument that the error names."),
  errorRow([undefined, "the client has canceled its request to etcd"],
    anyOf("requestCanceled", "watchCanceled"),
    STATUS),
];

/** These messages have no character that is special in a pattern. */
function anyOf(...names: readonly (keyof typeof errors)[]): ErrorRow["pattern"] {
  const patterns = names.map((name) => new RegExp(`\\b${errors[name].message}`));
  return { exec: (text) => patterns.find((pattern) => pattern.test(text))?.exec(text) ?? null };
}
