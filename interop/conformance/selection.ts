// Lists the etcd tests that are excluded, and those that run with --quick. A test is excluded only because of an
// intended difference from etcd, never because it fails intermittently.

export const LEFT_OUT: Readonly<Record<string, string>> = {
  TestAlarm: "expects NOSPACE to stay until it is disarmed; Cairn disarms it when there is space again",
  TestAuthority: "reads the debug log of Go's HTTP/2 library in the server's output",
};

/**
 * These tests are placeholders in etcd and skip themselves on any server. Any other skipped test counts as a failure.
 */
export const EMPTY = /^Test(Downgrade|MoveLeader|Snapshot)With\w+Auth$/;

/**
 * Some tests of each service, restarts and the loss of a leader. The longest come first. TestKVDelete runs only weekly: it
 * starts etcdctl so often that a slow host needs most of its deadline of 30 s.
 */
export const QUICK: readonly string[] = [
  "TestWatch",
  "TestMemberList",
  "TestWaitLeader_MemberStop",
  "TestKVPut",
  "TestKVGetNoQuorum",
  "TestTxnSucc",
  "TestDefragOnline",
  "TestEndpointHashKV",
  "TestEndpointHealth",
  "TestStatus",
  "TestLeaseGrantRevoke",
  "TestAlarmlistOnMemberRestart",
  "TestAuthTxn",
  "TestAuthMemberAdd",
  "TestAuthRevisionConsistency",
  "TestRoleGrantRevokePermission",
];
