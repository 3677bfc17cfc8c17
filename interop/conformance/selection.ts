// Lists the etcd tests that are excluded, those that need another setting, and those that run with --quick. A test is
// excluded only because of an intended difference from etcd, never because it fails intermittently.

const because = (why: string, ...names: string[]): Record<string, string> =>
  Object.fromEntries(names.map((name) => [`e2e/${name}`, why]));

/** A name may also be that of a subtest. */
export const LEFT_OUT: Readonly<Record<string, string>> = {
  "common/TestAlarm":
    "expects NOSPACE to stay until it is disarmed; Cairn disarms it when there is space again",
  "common/TestAuthority": "reads the debug log of Go's HTTP/2 library in the server's output",
  ...because(
    "waits until the log quotes an error of Go's TLS library",
    "TestEtcdPeerCNAuth",
    "TestEtcdPeerMultiCNAuth",
    "TestEtcdPeerLocalAddr",
  ),
  // The others need etcd's files in the data directory, where Cairn has a format of its own.
  ...because(
    "edits a member's bbolt database",
    "TestEtcdCorruptHash",
    "TestPeriodicCheckDetectsCorruption",
    "TestCompactHashCheckDetectCorruption",
    "TestCompactHashCheckDetectCorruptionWithFeatureGate",
    "TestHTTPLivezReadyzHandler/corrupt",
    "TestForceNewCluster_BackendConsistentIndexAheadOfWAL",
  ),
  ...because("replaces a member's bbolt database with a copy", "TestBreakConsistentIndexNewerThanSnapshot"),
  ...because("reads a member's bbolt database", "TestForceNewCluster_MemberCount", "TestEtctlutlMigrate"),
  ...because("reads a member's v2 snapshot files", "TestV2DeprecationSnapshotMatches"),
  ...because(
    "starts etcd 3.6 on a data directory that Cairn has written",
    "TestDowngradeUpgradeClusterOf1",
    "TestDowngradeUpgradeClusterOf3",
    "TestDowngradeUpgrade2InClusterOf3",
    "TestDowngradeUpgradeClusterOf1WithSnapshot",
    "TestDowngradeUpgradeClusterOf3WithSnapshot",
    "TestDowngradeCancellationAfterDowngrading1InClusterOf3",
    "TestDowngradeCancellationAfterDowngrading2InClusterOf3",
  ),
};

/** These tests are placeholders in etcd and skip themselves on any server. */
export const EMPTY = /^common\/Test(Downgrade|MoveLeader|Snapshot)With\w+Auth$/;

/**
 * These tests of the server allow 30 s for a thousand runs of etcdctl, and 40 s for 400 with a password hash in every
 * fourth. Node does not start that fast on two cores.
 */
export const WITH_REAL_ETCDCTL: readonly string[] = [
  "e2e/TestEtcdHealthyWithTinySnapshotCatchupEntries",
  "e2e/TestCtlV3AuthCertCNWithWithConcurrentOperation",
];

/** This test creates a unix socket in its temporary directory, and the path of a socket is limited to 107 bytes. */
export const WITH_SHORT_TMPDIR: readonly string[] = ["e2e/TestEtcdAdvertiseClientUnix"];

/**
 * Tests with a tight deadline run only at night. TestKVDelete and the tests of authentication in `e2e` start etcdctl so often
 * that a slow host needs most of their time, TestCtlV3Lock allows it 0.2 s to start, and TestV3MetricsSecure does not
 * wait for it to exit. Others add members, or time a watch.
 */
export const QUICK: readonly string[] = [
  // Some tests of each service, restarts and the loss of a leader.
  "common/TestWatch",
  "common/TestMemberList",
  "common/TestWaitLeader_MemberStop",
  "common/TestKVPut",
  "common/TestKVGetNoQuorum",
  "common/TestTxnSucc",
  "common/TestDefragOnline",
  "common/TestEndpointHashKV",
  "common/TestEndpointHealth",
  "common/TestStatus",
  "common/TestLeaseGrantRevoke",
  "common/TestAlarmlistOnMemberRestart",
  "common/TestAuthTxn",
  "common/TestAuthMemberAdd",
  "common/TestAuthRevisionConsistency",
  "common/TestRoleGrantRevokePermission",
  // What `common` lacks: etcdutl, flags, logs, the JSON gateway, the proxies, and a start on the data of etcd 3.6.
  "e2e/TestCtlV3Snapshot",
  "e2e/TestCtlV3SnapshotCorrupt",
  "e2e/TestCtlV3SnapshotStatusBeforeRestore",
  "e2e/TestCtlV3DefragOffline",
  "e2e/TestCtlV3Version",
  "e2e/TestCtlV3LockWithCmd",
  "e2e/TestCtlV3LeaseKeepAlive",
  "e2e/TestCtlV3MemberAddAsLearner",
  "e2e/TestEtcdExampleConfig",
  "e2e/TestEtcdTLSVersion",
  "e2e/TestEtcdDeprecatedFlags",
  "e2e/TestServerJsonLogging",
  "e2e/TestCurlV3LeaseGrantNoTLS",
  "e2e/TestCurlV3Watch",
  "e2e/TestGateway",
  "e2e/TestGrpcproxyAndCommonName",
  "e2e/TestV2DeprecationSnapshotRecover",
];
