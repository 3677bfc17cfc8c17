// Goal: every RPC gets the line that docs/audit.md describes, and a watch is followed to its end. Method: requests in
// their wire format, a simulated member, and the exact fields of each line in a short text form.
import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1FromBytes, latin1ToBytes } from "../../base/bytes.ts";
import { errors } from "../../base/errors.ts";
import type { CallObserver } from "../../ports/call.ts";
import { Serving } from "../../sim/testing/member.ts";
import { HealthService } from "../health.ts";
import { LocalCall, type LocalCallOptions } from "../local-call.ts";
import { methodTable } from "../methods.ts";
import { Request } from "../request.ts";
import { AuthenticatedMember } from "../testing/authenticated-member.ts";
import { requestOf } from "../testing/requests.ts";
import { Auditor } from "./auditor.ts";
import { type Policy, policyOf } from "./policy.ts";
import { AUDIT_ROWS } from "./requests.ts";

/** Encodes a short length-delimited field, in latin1. */
const field = (number: number, value: string): string =>
  String.fromCharCode(8 * number + 2, value.length) + value;
const [A, AB] = [field(1, "a"), field(1, "a") + field(2, "b")];
const BARE = ["method", "kind", "op", "key", "result", "event"];

function show(fields: object): string {
  return Object.entries(fields)
    .filter(([name, value]) => value !== undefined && (value !== false || name === "succeeded"))
    .map(([name, value]) =>
      typeof value === "object" ? show(value) : BARE.includes(name) ? value : `${name}=${value}`,
    )
    .join(" ");
}

function audited(serving: Serving, rules: object[]) {
  const { member } = serving.machine;
  const lines: string[] = [];
  const audit = new Auditor(member.replica, policyOf({ rules }) as Policy, {
    write: ({ bytes, length }) => {
      const { millis: _, ...line } = JSON.parse(`{${latin1FromBytes(bytes.subarray(1, length))}}`);
      lines.push(
        show(line)
          .replace("address=127.0.0.1:1 ", "")
          .replace(/\b(watch|id)=\w+/, "$1=RUN"),
      );
    },
  });
  const methods = methodTable(member, new HealthService(), undefined, { audit });
  const begin = (name: string, messages: string[], options?: LocalCallOptions): LocalCall => {
    const method = [...methods].find(([path]) => path.endsWith(`/${name}`))![1];
    const call = new LocalCall(options);
    const stream = method.kind === "bidi" ? method.open(call) : { message: method.handle.bind(method, call) };
    for (const bytes of messages.map(latin1ToBytes)) {
      stream.message(bytes);
      bytes.fill(0);
    }
    return call;
  };
  const news = async (): Promise<string[]> => {
    await serving.pass(20);
    return lines.splice(0);
  };
  return { audit, begin, news };
}

test("each RPC is described by its kind, keys and arguments, without values and passwords", () => {
  const url = "http://u:secret@h:1?token";
  const rows: [names: string, message: string, expected: string][] = [
    ["Range RangeStream", `${AB}\x20\x01\x40\x01`, "read get a end=b revision=1 keysOnly=true"],
    ["Range", `${A}\x48\x01`, "read get a countOnly=true"],
    ["Put", `${AB}\x18\x1f\x20\x01`, "write put a lease=1f prevKv=true"],
    ["DeleteRange", `${AB}\x18\x01`, "write delete a end=b prevKv=true"],
    [
      "Txn",
      field(1, `\x10\x03${field(3, "c")}`) + field(1, field(3, "d")) + field(2, field(1, AB)),
      "read compare c get a end=b",
    ],
    ["Txn", field(3, field(3, A)), "write delete a"],
    ["Compact", "\x08\x05", "administration revision=5"],
    ["LeaseGrant", "\x10\x1f", "write lease=1f"],
    ["LeaseRevoke", "\x08\x1f", "write lease=1f"],
    ["LeaseTimeToLive", "\x08\x1f", "read lease=1f"],
    ["LeaseKeepAlive", "", "renewal"],
    ["MemberAdd", `${field(1, url)}${A}\x10\x01`, "administration peerUrls=h:1,a isLearner=true"],
    ["MemberUpdate", `\x08\x1f${field(2, url)}`, "administration member=1f peerUrls=h:1"],
    ["MemberRemove MemberPromote MoveLeader", "\x08\x1f", "administration member=1f"],
    ["Alarm", "", "read action=GET alarm=NONE member=0"],
    ["Alarm", "\x08\x02\x10\x1f\x18\x01", "administration action=DEACTIVATE alarm=NOSPACE member=1f"],
    ["Downgrade", `\x08\x01${field(2, "3.6")}`, "administration action=ENABLE version=3.6"],
    ["Snapshot", "", "administration get  end=\0"],
    ["Defragment AuthEnable AuthDisable", "", "administration"],
    ["Watch LeaseLeases MemberList Status Hash HashKV AuthStatus UserList RoleList", "", "read"],
    ["Authenticate", AB, "administration user=(unknown user)"],
    ["UserAdd UserDelete UserChangePassword", AB, "administration user=a"],
    ["UserGrantRole UserRevokeRole", AB, "administration user=a role=b"],
    ["UserGet", A, "read user=a"],
    ["RoleGet", A, "read role=a"],
    ["RoleAdd RoleDelete", A, "administration role=a"],
    [
      "RoleGrantPermission",
      A + field(2, `\x08\x01${field(2, "b")}${field(3, "c")}`),
      "administration role=a permission=WRITE b end=c",
    ],
    ["RoleRevokePermission", AB + field(3, "c"), "administration role=a b end=c"],
    ["Lock Campaign", A, "write put a/ end=a0"],
    ["Leader Observe", A, "read get a/ end=a0"],
    ["Proclaim", field(1, AB), "write put b"],
    ["Resign", field(1, AB), "write delete b"],
    ["Unlock", A, "write delete a"],
  ];
  for (const [names, message, expected] of rows)
    for (const name of names.split(" ")) {
      const { kind, describe } = Object.entries(AUDIT_ROWS).find(([path]) => path.endsWith(`/${name}`))![1];
      assert.equal(
        show({ kind, ...describe?.(requestOf(latin1ToBytes(message)), { user: () => undefined }) }),
        expected,
        name,
      );
    }
});

test("a line says what was executed and at which revision, even if its client has left", async () => {
  const { begin, news } = audited(await Serving.start(), [{ record: true }]);
  const unequal = field(1, `\x10\x03${field(3, "a")}${field(7, "x")}`);
  for (const [name, message, expected] of [
    ["LeaseGrant", "\x08\x64\x10\x07", "write lease=7 ttl=100 OK atRevision=1"],
    ["Put", `${AB}\x18\x07`, "write put a lease=7 OK revision=2"],
    [
      "Txn",
      unequal + field(2, field(3, A)) + field(3, field(2, field(1, "c"))),
      "write compare a put c succeeded=false OK revision=3",
    ],
    ["Txn", unequal + field(3, field(1, AB)), "read compare a get a end=b succeeded=false OK atRevision=3"],
    ["LeaseKeepAlive", "\x08\x07", "renewal lease=7 OK atRevision=3"],
    ["LeaseRevoke", "\x08\x07", "write delete a deleted=1 lease=7 OK revision=4"],
    ["DeleteRange", A + field(2, "z"), "write delete a end=z deleted=1 OK revision=5"],
    ["DeleteRange", A, "write delete a OK atRevision=5"],
    ["Put", `${A}\x28\x01`, "write put a InvalidArgument error=etcdserver: key not found atRevision=5"],
  ] as const) {
    begin(name, [message]);
    assert.deepEqual(await news(), [`${name} ${expected}`]);
  }
  const relay = { via: "gateway", address: "h:1", commonName: "cn", userAgent: "curl" } as const;
  begin("Put", [A], { relay }).cancel();
  const put = "certificate=cn address=h:1 userAgent=curl via=gateway Put write put a";
  assert.deepEqual(await news(), [
    `${put} undecided=true Canceled error=context canceled atRevision=5`,
    `${put} OK revision=6`,
  ]);
});

test("a watch is listed in each new file until it or its stream ends", async () => {
  const { audit, begin, news } = audited(await Serving.start(), [{ record: true }]);
  audit.start();
  const call = begin("Watch", [field(1, A), field(1, `${AB}\x18\x01`), field(2, "")]);
  begin("Observe", [A]);
  const opened = await news();
  for (const lines of [0, 7]) audit.rotated(lines);
  call.cancel();
  audit.rotated(8);
  audit.close();
  assert.deepEqual(
    [...opened, ...(await news())],
    [
      "start id=RUN",
      "Watch read watch a watch=RUN.1.1 OK atRevision=1",
      "Watch read watch a end=b watch=RUN.1.2 revision=1 OK atRevision=1",
      "watchEnd id=RUN.1.1",
      "Observe read get a/ end=a0 watch=RUN.3.3 OK atRevision=1",
      "Watch read watch a end=b revision=1 watch=RUN.1.2 stillOpen=true OK atRevision=1",
      "Observe read get a/ end=a0 watch=RUN.3.3 stillOpen=true OK atRevision=1",
      "watchEnd id=RUN.1",
      "Observe read get a/ end=a0 watch=RUN.3.3 stillOpen=true OK atRevision=1",
      "watchEnd id=RUN.3",
    ],
  );
});

test("denials and failed logins are recorded whatever the policy says, and their repeats are counted", async () => {
  const member = await AuthenticatedMember.start();
  const { audit, begin, news } = audited(member.serving, [
    { users: ["root"], record: true },
    { record: false },
  ]);
  for (const user of ["root", "root", "ada", "ada", "nobody", "forged"])
    begin("Range", [A], member.optionsOf(user));
  begin("Status", [""], member.optionsOf("ada"));
  begin("Authenticate", [AB]);
  const lines = await news();
  audit.close();
  assert.deepEqual(
    [...lines, ...(await news())].map((line) => line.replace(/ error=.* (?=count)| error=.*/, " ")),
    [
      ...Array(2).fill("user=root Range read get a OK atRevision=1"),
      "user=ada Range read get a PermissionDenied ",
      "Range read get a InvalidArgument ",
      "Range read get a Unauthenticated ",
      "Authenticate administration user=(unknown user) InvalidArgument ",
      "user=ada address=127.0.0.1 Range read get a PermissionDenied count=1 atRevision=1",
    ],
  );
});

test("a write that is applied after its call keeps its user, and errors that may reveal a value are never only counted", async () => {
  const member = await AuthenticatedMember.start();
  const { audit, begin, news } = audited(member.serving, [{ record: true }]);
  const root = member.optionsOf("root");
  begin("Put", [A], root).cancel();
  assert.equal((await news()).at(-1), "user=root Put write put a OK revision=2");
  const failing = field(1, `\x10\x03${field(3, "a")}`) + field(2, field(2, `${field(1, "c")}\x28\x01`));
  for (let repeat = 0; repeat < 2; repeat++) {
    begin("Txn", [failing], root);
    assert.match((await news()).join(), /^user=root Txn write compare a put c InvalidArgument/);
  }
  audit
    .observeExpiry(31n)
    .applied({ op: "LeaseRevoke", response: undefined, error: errors.leaseNotFound } as never);
  assert.deepEqual(await news(), []);
  audit.observeExpiry(31n).applied({ op: "LeaseRevoke", response: {}, error: undefined } as never);
  assert.match((await news()).join(), /^LeaseExpiry write .*lease=1f OK/);
  const [{ peer }, traced] = [new LocalCall(), [] as unknown[]];
  const rpc = { path: "/etcdserverpb.Maintenance/Defragment", kind: "unary", timeoutMillis: 1 } as const;
  for (const agent of ["one", "two"]) {
    const observer = { ended: (error) => void traced.push(error) } as CallObserver;
    const caller = { name: "u" };
    const call = Object.assign(new LocalCall({ metadata: { "user-agent": agent } }), {
      peer,
      observer,
      caller,
    });
    audit.checkFor(rpc)(new Request(call, rpc, new Uint8Array(0), 0));
    call.fail(errors.timeout);
    assert.match(
      (await news()).join(),
      new RegExp(`userAgent=${agent} Defragment administration Unavailable`),
    );
  }
  assert.deepEqual(traced, [errors.timeout, errors.timeout]);
});
