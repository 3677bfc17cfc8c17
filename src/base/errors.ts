// etcd's errors with their gRPC codes and exact messages, from rpctypes of etcd 3.7. No other file may contain these
// messages. Functions return these values instead of throwing: they are frozen and have no stack, because building an
// Error takes 8–10 µs.

export const Code = {
  OK: 0,
  Canceled: 1,
  Unknown: 2,
  InvalidArgument: 3,
  DeadlineExceeded: 4,
  NotFound: 5,
  AlreadyExists: 6,
  PermissionDenied: 7,
  ResourceExhausted: 8,
  FailedPrecondition: 9,
  Aborted: 10,
  OutOfRange: 11,
  Unimplemented: 12,
  Internal: 13,
  Unavailable: 14,
  DataLoss: 15,
  Unauthenticated: 16,
} as const;
export type Code = (typeof Code)[keyof typeof Code];

const CODE_NAMES = Object.keys(Code);

/** The name of a status code, as grpc-go prints it. */
export function codeName(code: number): string {
  return CODE_NAMES[code] ?? `Code(${code})`;
}

/** The result of a failed RPC: gRPC status code and exact message. */
export type EtcdError = { readonly code: Code; readonly message: string };

/** Creates an error that is not in the table, for messages that contain a value. */
export function etcdError(code: Code, message: string): EtcdError {
  return Object.freeze({ code, message });
}

export function isEtcdError(value: unknown): value is EtcdError {
  return typeof value === "object" && value !== null && "code" in value && "message" in value;
}

const invalid = (text: string): EtcdError => etcdError(Code.InvalidArgument, `etcdserver: ${text}`);
const precondition = (text: string): EtcdError => etcdError(Code.FailedPrecondition, `etcdserver: ${text}`);
const unavailable = (text: string): EtcdError => etcdError(Code.Unavailable, `etcdserver: ${text}`);
const outOfRange = (text: string): EtcdError => etcdError(Code.OutOfRange, `etcdserver: ${text}`);
const notFound = (text: string): EtcdError => etcdError(Code.NotFound, `etcdserver: ${text}`);
const unknown = (text: string): EtcdError => etcdError(Code.Unknown, text);

export const errors = {
  emptyKey: invalid("key is not provided"),
  keyNotFound: invalid("key not found"),
  valueProvided: invalid("value is provided"),
  leaseProvided: invalid("lease is provided"),
  tooManyOps: invalid("too many operations in txn request"),
  duplicateKey: invalid("duplicate key given in txn request"),
  invalidClientApiVersion: invalid("invalid client api version"),
  invalidSortOption: invalid("invalid sort option"),
  memberBadUrls: invalid("given member URLs are invalid"),
  requestTooLarge: invalid("request is too large"),
  userEmpty: invalid("user name is empty"),
  roleEmpty: invalid("role name is empty"),
  authFailed: invalid("authentication failed, invalid user ID or password"),
  permissionNotGiven: invalid("permission not given"),
  invalidAuthManagement: invalid("invalid auth management"),
  authOldRevision: invalid("revision of auth store is old"),
  wrongDowngradeVersionFormat: invalid("wrong downgrade target version format"),
  invalidDowngradeTargetVersion: invalid("invalid downgrade target version"),

  compacted: outOfRange("mvcc: required revision has been compacted"),
  futureRevision: outOfRange("mvcc: required revision is a future revision"),
  leaseTtlTooLarge: outOfRange("too large lease TTL"),

  noSpace: etcdError(Code.ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
  /** etcd declares this error as ResourceExhausted but sends it as Unknown. Clients recognize it by its message. */
  tooManyRequests: unknown("etcdserver: too many requests"),

  leaseNotFound: notFound("requested lease not found"),
  memberNotFound: notFound("member not found"),

  leaseExist: precondition("lease already exists"),
  memberExist: precondition("member ID already exist"),
  peerUrlExist: precondition("Peer URLs already exists"),
  /** Sent as Unknown, as etcd does. */
  memberNotEnoughStarted: unknown("etcdserver: re-configuration failed due to not enough started members"),
  memberNotLearner: precondition("can only promote a learner member"),
  learnerNotReady: precondition("can only promote a learner member which is in sync with leader"),
  tooManyLearners: precondition("too many learner members in cluster"),
  clusterIdMismatch: precondition("cluster ID mismatch"),
  rootUserNotExist: precondition("root user does not exist"),
  rootRoleNotExist: precondition("root user does not have root role"),
  userAlreadyExist: precondition("user name already exists"),
  userNotFound: precondition("user name not found"),
  roleAlreadyExist: precondition("role name already exists"),
  roleNotFound: precondition("role name not found"),
  roleNotGranted: precondition("role is not granted to the user"),
  permissionNotGranted: precondition("permission is not granted to the role"),
  authNotEnabled: precondition("authentication is not enabled"),
  notLeader: precondition("not leader"),
  notCapable: precondition("not capable"),
  notSupportedForLearner: precondition("rpc not supported for learner"),
  badLeaderTransferee: precondition("bad leader transferee"),
  clusterVersionUnavailable: precondition("cluster version not found during downgrade"),
  downgradeInProcess: precondition("cluster has a downgrade job in progress"),
  noInflightDowngrade: precondition("no inflight downgrade job"),

  permissionDenied: etcdError(Code.PermissionDenied, "etcdserver: permission denied"),
  invalidAuthToken: etcdError(Code.Unauthenticated, "etcdserver: invalid auth token"),

  noLeader: unavailable("no leader"),
  leaderChanged: unavailable("leader changed"),
  stopped: unavailable("server stopped"),
  timeout: unavailable("request timed out"),
  timeoutDueToLeaderFail: unavailable("request timed out, possibly due to previous leader failure"),
  timeoutDueToConnectionLost: unavailable("request timed out, possibly due to connection lost"),
  timeoutLeaderTransfer: etcdError(
    Code.Unknown,
    "etcdserver: request timed out, leader transfer took too long",
  ),
  timeoutWaitAppliedIndex: unavailable("request timed out, waiting for the applied index took too long"),
  unhealthy: unavailable("unhealthy cluster"),

  corrupt: etcdError(Code.DataLoss, "etcdserver: corrupt cluster"),
  watchCanceled: etcdError(Code.Canceled, "etcdserver: watch canceled"),
  requestCanceled: etcdError(Code.Canceled, "etcdserver: request canceled"),
  canceled: etcdError(Code.Canceled, "context canceled"),
  deadlineExceeded: etcdError(Code.DeadlineExceeded, "context deadline exceeded"),

  /** These errors are missing from etcd's map of status codes, so they are sent as Unknown with the plain message. */
  notPrimary: unknown("not a primary lessor"),
  noPasswordUser: unknown("auth: authentication failed, password was given for no password user"),
  verifyOnlyKey: unknown("auth: token signing attempted with verify-only key"),
  passwordTooLong: unknown("bcrypt: password length exceeds 72 bytes"),

  /** Errors of clientv3's concurrency package, on which the Lock and Election services are built. */
  sessionExpired: unknown("mutex: session is expired"),
  notElected: unknown("election: not leader"),
  nobodyElected: unknown("election: no leader"),
  leaderKeyMissing: unknown('"leader" field must be provided'),

  rangeStreamSort: etcdError(Code.Unimplemented, "RangeStream does not support custom sort orders"),
  rangeStreamRevisionFilter: etcdError(Code.Unimplemented, "RangeStream does not support revision filters"),
  unknownService: etcdError(Code.NotFound, "unknown service"),
} as const satisfies Record<string, EtcdError>;

/** The refusal of a member that is out of memory. etcd has no such state. */
export const OUT_OF_MEMORY: EtcdError = unavailable("this member is out of memory; use another endpoint");
/** The refusal of a degraded member that has fallen behind. */
export const CANNOT_KEEP_UP: EtcdError = unavailable("this member cannot keep up; use another endpoint");
/** Their refusal of a write, because clientv3 retries a write elsewhere only after this text (client/v3/retry.go). */
export const NO_CONNECTION: EtcdError = etcdError(Code.Unavailable, "there is no connection available");
/** Whether a member that sends its clients away has refused the request unexecuted. */
export function isSentAway(error: unknown): boolean {
  return error === OUT_OF_MEMORY || error === CANNOT_KEEP_UP;
}
/** No client may retry this: it would get the same key, and a late deletion would give the lock a second owner. */
export const SENT_AWAY_WITH_KEY: EtcdError = unknown(
  "etcdserver: this member serves no clients, and may still delete the key of this call; revoke the lease, and use a new one on another endpoint",
);
/** With these, a learner or a member that sends its clients away refuses a request unexecuted. Another member may serve it. */
export const MEMBER_REFUSALS: readonly EtcdError[] = [
  errors.notSupportedForLearner,
  OUT_OF_MEMORY,
  CANNOT_KEEP_UP,
  NO_CONNECTION,
];

/** Ends the error for a write whose response is too large. Without it, that error means that nothing was changed. */
export const APPLIED_SUFFIX = "; the request was applied, and only its response is lost";
