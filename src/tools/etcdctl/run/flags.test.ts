// Goal: every argument and flag of a command that reads or changes data has the effect that it has in etcdctl. Method:
// command lines with their exact output. The client's calls go to a member on a simulated clock, without a network.
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { type TestContext, test } from "node:test";
import { commandTree, execute } from "../../../cli/execute.ts";
import { RpcError } from "../../../client/errors.ts";
import { type Bytes, rangeOf } from "../../../client/keys.ts";
import { ServiceClient } from "../../../client/services/service-client.ts";
import type { WatchOptions } from "../../../client/services/watch.ts";
import { Rpc } from "../../../client/transport/rpc.ts";
import { Serving } from "../../../sim/testing/member.ts";
import * as pb from "../../../wire/generated/etcdserverpb.ts";
import { etcdctl } from "../commands.ts";
import { splitArgs } from "../split-args.ts";

/** A command line, and its output with spaces for line breaks. Lines after the first are its standard input. */
type Row = readonly [line: string, expected: string];

class Shell {
  readonly serving: Serving;
  /** The writes that were sent to the endpoint `mirror:2379`, one entry for each request. */
  readonly mirrored: string[] = [];
  beforeWatch = async (): Promise<unknown> => undefined;
  #input = Readable.from([]);

  constructor(t: TestContext, serving: Serving) {
    this.serving = serving;
    const call = this.#call.bind(this);
    t.mock.method(Rpc.prototype, "unary", function (this: Rpc, ...parameters: Parameters<Rpc["unary"]>) {
      return call(this.options.endpoints[0]!, ...parameters);
    });
    t.mock.method(ServiceClient.prototype, "watch", this.#watch.bind(this));
    t.mock.getter(process, "stdin", () => this.#input);
  }

  /** Creates k/b, k/c and k/a at the revisions 2 to 4, changes k/b at 5, and creates l at 6. */
  static async start(t: TestContext): Promise<Shell> {
    const serving = await Serving.start();
    for (const pair of ["k/b=old", "k/c=1", "k/a=3", "k/b=2", "l=4"])
      await serving.put(...(pair.split("=") as [string, string]));
    return new Shell(t, serving);
  }

  async run(text: string): Promise<string> {
    const [line, ...input] = text.split("\n");
    this.#input = Readable.from([Buffer.from(input.join("\n"))]);
    let printed = "";
    const print = (chunk: string | Uint8Array): void => {
      printed += Buffer.from(chunk);
    };
    await execute(commandTree(etcdctl), splitArgs(line!), { out: print, err: print });
    return printed.replace(/\s+/g, " ").trim();
  }

  async expect(rows: readonly Row[]): Promise<void> {
    for (const [line, expected] of rows) assert.deepEqual([line, await this.run(line)], [line, expected]);
  }

  async #call(endpoint: string, ...[path, request, decode]: Parameters<Rpc["unary"]>): Promise<unknown> {
    if (endpoint === "mirror:2379") return this.mirrored.push(writesOf(path, request));
    const call = this.serving.begin(path, request);
    await this.serving.until(call.ended);
    if (call.error !== undefined) throw new RpcError(call.error.code, call.error.message);
    return decode(call.messages[0]!);
  }

  /** Ends after the events that exist. */
  async *#watch(key: Bytes, options: WatchOptions): AsyncGenerator<pb.WatchResponse> {
    await this.beforeWatch();
    const { call, requests } = this.serving.open("Watch/Watch");
    const { revision: startRevision = 0, prevKv = false } = options;
    const value = { ...pb.createWatchCreateRequest(), ...rangeOf(key, options), startRevision, prevKv };
    requests.message(pb.encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
    await this.serving.pass(200);
    call.cancel();
    for (const message of call.messages.slice(1)) yield pb.decodeWatchResponse(message);
  }
}

function writesOf(path: string, request: Uint8Array): string {
  const writes = path.endsWith("/Put")
    ? [pb.decodePutRequest(request)]
    : pb.decodeTxnRequest(request).success.map((each) => each.request!.value as pb.DeleteRangeRequest);
  return writes
    .map(
      (write) => `${Buffer.from(write.key)}${"value" in write ? `=${Buffer.from(write.value)}` : " deleted"}`,
    )
    .join(", ");
}

test("each flag of get selects, orders or shortens the result", async (t) => {
  const shell = await Shell.start(t);
  await shell.expect([
    ["get k/", ""],
    ["get k/a k/c", "k/a 3 k/b 2"],
    ["get k/c --from-key", "k/c 1 l 4"],
    ["get k/ --prefix --rev 4", "k/a 3 k/b old k/c 1"],
    ["get k/ --prefix --limit 2 --keys-only", "k/a k/b"],
    ["get k/ --prefix --order descend --print-value-only", "1 2 3"],
    ["get k/ --prefix --sort-by create", "k/b 2 k/c 1 k/a 3"],
    ["get k/ --prefix --sort-by modify", "k/c 1 k/a 3 k/b 2"],
    ["get k/ --prefix --sort-by value --order ascend", "k/c 1 k/b 2 k/a 3"],
    ["get k/ --prefix --sort-by version --order descend --limit 1", "k/b 2"],
    ["get k/ --prefix --min-create-rev 4", "k/a 3"],
    ["get k/ --prefix --max-create-rev 3", "k/b 2 k/c 1"],
    ["get k/ --prefix --min-mod-rev 4", "k/a 3 k/b 2"],
    ["get k/ --prefix --max-mod-rev 3", "k/c 1"],
    ["compaction 4", "compacted revision 4"],
    ["get k/b --rev 4", "k/b old"],
    ["get k/b --rev 3", "Error: etcdserver: mvcc: required revision has been compacted"],
  ]);
});

test("put and del change exactly their keys, with the lease, and print the previous values", async (t) => {
  const shell = await Shell.start(t);
  await shell.serving.call("Lease/LeaseGrant", pb.encodeLeaseGrantRequest({ id: 0x10n, ttl: 60 }), () => {});
  await shell.serving.pass(500);
  await shell.expect([
    ["put k/a 5 --lease 10 --prev-kv", "OK k/a 3"],
    ["put k/a 6 --ignore-lease", "OK"],
    ["put k/b --ignore-value --lease 10", "OK"],
    ["put k/c\nfrom stdin", "OK"],
    ["get k/ --prefix", "k/a 6 k/b 2 k/c from stdin"],
    [
      "lease timetolive 10 --keys",
      "lease 0000000000000010 granted with TTL(60s), remaining(59s), attached keys([k/a k/b])",
    ],
    ["del k/", "0"],
    ["del k/b k/c --range --prev-kv", "1 k/b 2"],
    ["lease revoke 10", "lease 0000000000000010 revoked"],
    ["del k/ --prefix --prev-kv", "1 k/c from stdin"],
    ["del k/ --from-key", "1"],
  ]);
});

test("txn compares the named field, and runs the operations of one branch with their flags", async (t) => {
  const shell = await Shell.start(t);
  const txn = (compares: readonly string[], success: string, failure: string): string =>
    ["txn", ...compares, "", success, "", failure, "", ""].join("\n");
  const short = ['c("k/c") = "3"', 'c("k/b") = "2"', 'm("k/b") = "5"', 'ver("k/a") = "1"', 'val("l") = "4"'];
  const long = ['create("k/b") < "3"', 'mod("k/b") > "4"', 'version("l") < "2"', 'lease("l") = "0"'];
  await shell.expect([
    [txn(short, "get k/ --prefix --rev 2", "del l"), "SUCCESS k/b old"],
    [txn(long, "put l 5 --prev-kv", "del l"), "SUCCESS OK l 4"],
    [txn(['value("l") != "5"'], "del l", "del k/c --from-key --prev-kv"), "FAILURE 2 k/c 1 l 5"],
  ]);
});

test("watch prints the events of its range from exactly its revision", async (t) => {
  const shell = await Shell.start(t);
  const end = "Error: watch is canceled by the server";
  await shell.expect([
    ["del k/c", "1"],
    ["watch k/b --rev 2", `PUT k/b old PUT k/b 2 ${end}`],
    ["watch k/a k/c --rev 3", `PUT k/a 3 PUT k/b 2 ${end}`],
    ["watch k/ --prefix --rev 5 --prev-kv", `PUT k/b old k/b 2 DELETE k/c 1 k/c ${end}`],
  ]);
});

test("make-mirror copies the current keys, or each revision from exactly --rev as one transaction", async (t) => {
  const shell = await Shell.start(t);
  await shell.run("txn\n\nput k/k/ 5\ndel k/c\n\n\n");
  for (const [flags, expected] of [
    ["", ["k/a=3", "k/b=2", "k/k/=5"]],
    ["--rev 1", ["k/a=3", "k/b=2", "k/k/=5"]],
    ["--dest-prefix to/", ["to/a=3", "to/b=2", "to/k/=5"]],
    ["--no-dest-prefix", ["a=3", "b=2", "k/=5"]],
    ["--dest-prefix to/ --rev 4", ["to/a=3", "to/b=2", "to/k/=5, to/c deleted"]],
    ["--rev 7 --max-txn-ops 1", ["k/=5", "c deleted"]],
  ] as const) {
    await shell.run(`make-mirror mirror:2379 --prefix k/ ${flags}`);
    assert.deepEqual([flags, shell.mirrored.splice(0)], [flags, expected]);
  }
  shell.beforeWatch = () => shell.serving.put("l", "after the copy");
  await shell.run("make-mirror mirror:2379 --prefix l");
  assert.deepEqual(shell.mirrored, ["l=4", "l=after the copy"]);
  // By default, a transaction has no more operations than a member accepts by default.
  for (const last of [100, 29])
    await shell.run(
      `txn\n\n${Array.from({ length: last }, (_, at) => `put m/${last}/${at} v\n`).join("")}\n\n`,
    );
  await shell.run("del m/ --prefix");
  shell.mirrored.length = 0;
  await shell.run("make-mirror mirror:2379 --prefix m/ --rev 2");
  assert.deepEqual(
    shell.mirrored.map((writes) => writes.split(", ").length),
    [100, 29, 128, 1],
  );
});

test("a role gets and loses exactly the permission that is named, and a user exactly the role", async (t) => {
  const shell = await Shell.start(t);
  const { mock } = t.mock.method(shell.serving.machine.member.passwords, "hash");
  const updated = "Role r updated";
  await shell.expect([
    ["role add r", "Role r created"],
    ["role grant-permission r read a", updated],
    ["role grant-permission r write b --prefix", updated],
    ["role grant-permission r readwrite d f", updated],
    ["role grant-permission r read x --from-key", updated],
    ["role get r", "Role r KV Read: a [d, f) [x, <open ended> KV Write: [b, c) (prefix b) [d, f)"],
    ["role revoke-permission r b", "Error: etcdserver: permission is not granted to the role"],
    ["role revoke-permission r b --prefix", "Permission of range [b, c) is revoked from role r"],
    ["role revoke-permission r x --from-key", "Permission of range [x, <open ended> is revoked from role r"],
    ["user add u --no-password", "User u created"],
    ["user grant-role u r", "Role r is granted to user u"],
    ["user get u --detail", "User: u Role r KV Read: a [d, f) KV Write: [d, f)"],
    ["user revoke-role u r", "Role r is revoked from user u"],
    ["user get u", "User: u Roles:"],
    ["user add v:pass:word", "User v created"],
    ["user list", "u v"],
  ]);
  assert.equal(mock.calls[0]?.arguments[0], "pass:word");
  const { store } = shell.serving.machine.member.replica.applyContext.access;
  assert.deepEqual(
    [store.user("u")?.options?.noPassword, store.user("v")?.options?.noPassword],
    [true, false],
  );
});

test("member add --learner adds no voter, and update and remove change the member with that id", async (t) => {
  const shell = await Shell.start(t);
  const added = await shell.run("member add new --learner --peer-urls http://a:1,http://b:1");
  const id = /^Member (\w+) added as learner /.exec(added)![1]!;
  const listed = async () =>
    /(\w+), unstarted, , (\S+), , (\w+)/.exec(await shell.run("member list"))?.slice(1);
  assert.deepEqual(await listed(), [id, "http://a:1,http://b:1", "true"]);
  await shell.run(`member update ${id} --peer-urls http://c:1`);
  assert.deepEqual(await listed(), [id, "http://c:1", "true"]);
  await shell.run(`member remove ${id}`);
  assert.equal(await listed(), undefined);
});

test("alarm disarm clears every alarm of every member", async (t) => {
  const shell = await Shell.start(t);
  for (const memberId of [1n, 2n]) {
    const request = { action: pb.AlarmAction.ACTIVATE, memberId, alarm: pb.AlarmType.NOSPACE };
    await shell.serving.call("Maintenance/Alarm", pb.encodeAlarmRequest(request), () => {});
  }
  const both = "memberID:1 alarm:NOSPACE memberID:2 alarm:NOSPACE";
  await shell.expect([
    ["alarm list", both],
    ["alarm disarm", both],
    ["alarm list", ""],
  ]);
});
