// Goal: `cairn cert` never loses a key or a file, can be repeated, and keeps the phases of a rotation in order.
// Method: the commands run in this process on temporary directories, and Node's X509Certificate reads the results.
// A TLS server stands in for a running member. Rotations of real clusters are in interop/cases/certificates/cert-command.ts.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import * as fs from "node:fs";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { PEER_HEADERS } from "../../base/peer-headers.ts";
import { commandTree, execute } from "../../cli/execute.ts";
import { SilentExit } from "../../cli/exit.ts";
import { linuxOnly, rootOnly, testWith } from "../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { KUBEADM_MANIFEST } from "../host/settings/static-pods.ts";
import { issue, makeCa, writeCertificates, writePair } from "../lab-state/certificates.ts";
import { ROOT } from "./main.ts";
import { membersOf } from "./members.ts";

const test = testWith(linuxOnly("finding the member of a host"));

/** A temporary directory, for which `@` stands in command lines and in their output. */
class Host {
  readonly dir: string;

  constructor(files: Record<string, string> = {}) {
    this.dir = fs.realpathSync(temporaryDirectory(files));
  }

  async run(line: string, expected = 0): Promise<string> {
    let text = "";
    const write = (part: string | Uint8Array): void => {
      text += part;
    };
    const words = ["cert", ...line.replaceAll("@", this.dir).split(" ")];
    const { code } = await execute(commandTree(ROOT), words, { out: write, err: write }).catch((error) => {
      if (error instanceof SilentExit) return error;
      throw error;
    });
    assert.equal(code, expected, `${line}\n${text}`);
    return text.replaceAll(this.dir, "@");
  }

  path(name: string): string {
    return join(this.dir, name);
  }

  read(name: string): string {
    return fs.readFileSync(this.path(name), "utf8");
  }

  certificate(name: string): X509Certificate {
    return new X509Certificate(this.read(name));
  }

  contents(): Record<string, string> {
    return Object.fromEntries(fs.readdirSync(this.dir).map((name) => [name, this.read(name)]));
  }
}

/** A stopped member whose ports trust the named CAs, and the new CA `next`. Its files are named for `--root @`. */
async function memberHost(clientCa: string, peerCa: string): Promise<Host> {
  const host = new Host();
  for (const ca of new Set([clientCa, peerCa, "next"])) await host.run(`create-ca ${ca} --dir @`);
  let config = "name: m1\ndata-dir: @/data\ninitial-advertise-peer-urls: https://127.0.0.1:1\n";
  for (const [port, ca] of Object.entries({ client: clientCa, peer: peerCa })) {
    await host.run(`issue ${port} --dir @ --ca ${ca} --hosts 127.0.0.1 --owner ${process.getuid!()}`);
    config += `${port}-transport-security: { cert-file: /${port}.crt, key-file: /${port}.key, trusted-ca-file: /${ca}.crt }\n`;
  }
  fs.writeFileSync(host.path("m1.yaml"), config.replaceAll("@", host.dir));
  return host;
}

const rotate = (phase: string, more = " --offline"): string =>
  `rotate-ca ${phase} --new-ca @/next.crt --config-file @/m1.yaml --root @ --apply${more}`;

test("a new key is private, is never replaced, and is used again after an interruption", async () => {
  const host = new Host();
  await host.run("create-ca --dir @ --days 30");
  const owner = process.getuid!() || 4711;
  assert.match(await host.run(`issue m1 --dir @ --hosts 10.0.0.1,a.example --owner ${owner}`), /limits/);
  const modes = ["ca.key", "m1.key", "m1.crt"].map((name) => fs.statSync(host.path(name)).mode & 0o777);
  assert.deepEqual([modes, fs.statSync(host.path("m1.key")).uid], [[0o600, 0o600, 0o644], owner]);
  const { validTo, subjectAltName, keyUsage, publicKey } = host.certificate("m1.crt");
  assert.equal(validTo, host.certificate("ca.crt").validTo);
  assert.equal(subjectAltName, "IP Address:10.0.0.1, DNS:a.example");
  assert.deepEqual(keyUsage, ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"]);

  const before = host.contents();
  assert.deepEqual(Object.keys(before), ["ca.crt", "ca.key", "m1.crt", "m1.key"]);
  for (const line of ["create-ca --dir @", "issue m1 --dir @"])
    assert.match(await host.run(line, 1), /exists/);
  assert.deepEqual(host.contents(), before);
  fs.rmSync(host.path("m1.crt"));
  await host.run(`issue m1 --dir @ --owner ${owner}`);
  assert.equal(host.read("m1.key"), before["m1.key"]);
  assert.ok(host.certificate("m1.crt").publicKey.equals(publicKey));
  assert.deepEqual(host.certificate("m1.crt").keyUsage, ["1.3.6.1.5.5.7.3.2"]);

  await host.run("issue app --dir @ --common-name ann --days 7");
  const app = host.certificate("app.crt");
  const hours = (Date.parse(app.validTo) - Date.parse(app.validFrom)) / 3_600_000;
  assert.deepEqual([app.subject, Math.round(hours)], ["CN=ann", 7 * 24 + 1]);
  for (const flags of [
    "../x",
    ...["0.0.0.0", "::", "a:1", "10.0.0", "a..b"].map((one) => `x --hosts ${one}`),
  ])
    await host.run(`issue ${flags} --dir @`, 2);
  assert.match(await host.run("issue x --dir @ --ca app", 1), /not the certificate of a CA/);
  assert.match(await host.run("renew @/ca.crt --apply", 1), /is a CA/);
});

test("renew changes nothing without --apply, keeps the old file, its mode and its link, and can be repeated", async () => {
  const host = new Host();
  const ca = makeCa("ca");
  writeCertificates(host.dir, ca, []);
  writePair(host.dir, "a", issue(ca, "a", { fromDays: -100, toDays: -10 }));
  fs.chmodSync(host.path("a.crt"), 0o640);
  fs.symlinkSync("a.crt", host.path("link.crt"));
  const before = host.contents();
  assert.match(
    await host.run("list @/a.crt"),
    /@\/a.crt +a +server,client +ca +\S+ \(EXPIRED\) +localhost,127/,
  );
  const line = "renew @/link.crt --add-hosts 10.0.0.9,localhost";
  assert.ok((await host.run(line)).endsWith(`: cairn cert ${line} --apply\n`));
  assert.deepEqual(host.contents(), before);

  const [, kept] = /kept as @\/(\S+)\.\n/.exec(await host.run(`${line} --apply`))!;
  const after = host.contents();
  assert.deepEqual(
    [after[kept!], after["a.key"], after["link.crt"]],
    [before["a.crt"], before["a.key"], after["a.crt"]],
  );
  assert.equal(fs.statSync(host.path("a.crt")).mode & 0o777, 0o640);
  assert.match(await host.run("list @/a.crt"), /\(89 days\) +localhost,127.0.0.1,10.0.0.9\n/);
  assert.match(await host.run(`${line} --apply`), /already valid/);
  assert.deepEqual(host.contents(), after);
});

test("renew replaces none of a member's certificates unless it can sign all, with CAs that the member trusts", async () => {
  const host = await memberHost("clients", "peers");
  const line = "renew --config-file @/m1.yaml --root @ --days 500 --apply";
  const before = host.contents();
  assert.match(await host.run(`${line} --ca-key @/clients.key`, 1), /key of the CA peers/);
  assert.match(await host.run(`${line} --ca @/clients.crt`, 1), /peers.crt does not contain the CA clients/);
  assert.deepEqual(host.contents(), before);
  assert.match(
    await host.run(line),
    /\[1\/2\] Replace @\/client.crt.*\[2\/2\] Replace @\/peer.crt.*Next, on each other member/s,
  );
});

test("the phases of a rotation run only in order, and a half-done phase is completed", async () => {
  const host = await memberHost("ca", "ca");
  await host.run("issue operator --dir @");
  const before = host.contents();
  for (const phase of ["reissue", "drop"])
    assert.match(await host.run(rotate(phase), 1), /Next, on m1: .* trust /);
  assert.deepEqual(host.contents(), before);
  for (const expected of [/\[1\/1\] Replace/, /have completed/])
    assert.match(await host.run(rotate("trust")), expected);
  assert.equal(host.read("ca.crt"), before["ca.crt"]! + before["next.crt"]);
  assert.match(await host.run(rotate("reissue", ""), 1), /m1 did not list the members/);

  await host.run(rotate("reissue"));
  fs.writeFileSync(host.path("peer.crt"), before["peer.crt"]!);
  assert.match(await host.run(rotate("drop"), 1), /Next, on m1: .* reissue /);
  assert.deepEqual((await host.run(rotate("reissue"))).match(/^\[\S+ Replace \S+/gm), [
    "[1/1] Replace @/peer.crt:",
  ]);

  const [, next] = /Next, on m1: cairn cert (renew @\/operator.crt .*)/.exec(
    await host.run(rotate("drop"), 1),
  )!;
  await host.run(next!);
  for (const expected of [/\[1\/1\] Replace/, /have completed/])
    assert.match(await host.run(rotate("drop")), expected);
  assert.equal(host.read("ca.crt"), before["next.crt"]);
  const kept = Object.values(host.contents());
  for (const [name, text] of Object.entries(before)) assert.ok(kept.includes(text), `${name} is lost`);
  await host.run("issue later --dir @");
  assert.ok(host.certificate("later.crt").verify(host.certificate("next.crt").publicKey));
});

test("a rotation continues only when every running member has loaded the files of the previous phase", async (t) => {
  const host = new Host();
  writeCertificates(host.dir, makeCa("ca"), ["peer"]);
  await host.run("create-ca next --dir @");
  const files = () => ({ cert: host.read("peer.crt"), key: host.read("peer.key"), ca: host.read("ca.crt") });
  const server = createServer({ ...files(), requestCert: true }, (_, response) =>
    response.end(JSON.stringify(members)),
  );
  t.after(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const members = [{ id: 1, name: "m1", peerURLs: [url] }];
  const security = "{ cert-file: /peer.crt, key-file: /peer.key, trusted-ca-file: /ca.crt }";
  const config = `name: m1\ndata-dir: ${host.path("data")}\ninitial-advertise-peer-urls: ${url}\n`;
  fs.writeFileSync(host.path("m1.yaml"), `${config}peer-transport-security: ${security}`);
  const online = (phase: string, code = 0) => host.run(rotate(phase, ""), code);

  members.push({ id: 2, name: "m2", peerURLs: ["https://127.0.0.1:1"] });
  await host.run(rotate("trust"));
  assert.match(await online("reissue", 1), /m1 does not accept the new CA.*m2 does not respond.*Restart m1/s);
  members.pop();
  server.setSecureContext(files());
  assert.match(await online("reissue"), /completed the phase trust.*m1 does not serve a valid certificate/s);
  server.setSecureContext(files());
  assert.match(await online("drop"), /completed the phase reissue.*m1 still accepts the old CA/s);
  server.setSecureContext(files());
  assert.match(await online("drop"), /All members have completed the phase drop/);
});

test("a renewal leads on to a member with an older certificate, and a rotation waits for an impaired voter", async (t) => {
  const host = new Host();
  const ca = makeCa("ca");
  writeCertificates(host.dir, ca, []);
  const old = issue(ca, "peer", { fromDays: -1, toDays: 10 });
  writePair(host.dir, "peer", old);
  await host.run("create-ca next --dir @");
  const members: { id: number; name: string; peerURLs: string[] }[] = [];
  const start = async (id: number, conditions: string) => {
    const server = createServer({ cert: old.cert, key: old.key }, (_, response) =>
      response.setHeader(PEER_HEADERS.conditions.name, conditions).end(JSON.stringify(members)),
    );
    t.after(() => server.close().closeAllConnections());
    await once(server.listen(0, "127.0.0.1"), "listening");
    members.push({
      id,
      name: `m${id}`,
      peerURLs: [`https://127.0.0.1:${(server.address() as AddressInfo).port}`],
    });
    return server;
  };
  await start(1, "diskStalled");
  const second = await start(2, "diskStalled");
  const security = "{ cert-file: /peer.crt, key-file: /peer.key, trusted-ca-file: /ca.crt }";
  const config = `name: m1\ndata-dir: ${host.path("data")}\ninitial-advertise-peer-urls: ${members[0]!.peerURLs}\n`;
  fs.writeFileSync(host.path("m1.yaml"), `${config}peer-transport-security: ${security}`);

  const before = host.contents();
  assert.match(await host.run(rotate("trust", ""), 1), /do not count for the quorum: m2\./);
  assert.deepEqual(host.contents(), before);
  const next = async () =>
    (await host.run("renew --config-file @/m1.yaml --root @ --days 30 --apply")).match(/^Next.*/gm);
  const onSecond = ["Next, on m2: cairn cert renew --days 30 --apply"];
  assert.deepEqual(await next(), onSecond);
  second.setSecureContext({ cert: host.read("peer.crt"), key: old.key });
  assert.equal(await next(), null);
  members[1]!.peerURLs = ["https://127.0.0.1:1"];
  assert.deepEqual(await next(), onSecond);
});

test("a rotation neither merges separate CAs nor drops an unrelated one", async () => {
  const host = await memberHost("clients", "peers");
  await host.run("create-ca other --dir @");
  fs.copyFileSync(host.path("peers.crt"), host.path("former.pem"));
  fs.appendFileSync(host.path("peers.crt"), host.read("other.crt"));
  const before = host.contents();
  assert.match(await host.run(rotate("trust"), 2), /separate CAs/);
  const ofPeers = (phase: string): string => `${rotate(phase)} --port peer`;
  for (const phase of ["trust", "reissue"]) await host.run(ofPeers(phase));
  assert.match(await host.run(ofPeers("drop"), 2), /--old-ca/);
  await host.run(`${ofPeers("drop")} --old-ca @/former.pem`);
  assert.equal(host.read("peers.crt"), before["other.crt"]! + before["next.crt"]);
  for (const name of ["clients.crt", "client.crt"]) assert.equal(host.read(name), before[name]);
});

const SERVICE = 61001;
const testAsRoot = testWith(rootOnly("another user's files"));

test("a certificate that no trusted CA has signed is never signed again", async () => {
  const host = await memberHost("ca", "ca");
  writePair(host.dir, "client", issue(makeCa("ca"), "root"));
  await host.run(rotate("trust"));
  const before = host.contents();
  for (const line of [
    rotate("reissue"),
    ...["--config-file @/m1.yaml --root @", "--dir @"].map((what) => `renew ${what} --ca @/next.crt --apply`),
  ])
    assert.match(await host.run(line, 1), /client.crt \(root\) is not signed again, because no trusted CA/);
  assert.deepEqual(host.contents(), before);
});

testAsRoot("the member's user cannot obtain another identity through a CA of its own", async () => {
  const host = await memberHost("ca", "ca");
  const genuine = host.read("client.crt");
  fs.copyFileSync(host.path("ca.crt"), host.path("former.pem"));
  await host.run("create-ca forged --dir @");
  await host.run("issue root --dir @ --ca forged");
  fs.renameSync(host.path("root.crt"), host.path("client.crt"));
  for (const name of ["forged.crt", "forged.key", "client.crt"])
    fs.chownSync(host.path(name), SERVICE, SERVICE);
  assert.match(
    await host.run(rotate("trust").replace("next", "forged"), 1),
    /another user can change @\/forged.crt/,
  );
  fs.chownSync(host.path("ca.crt"), SERVICE, SERVICE);
  fs.appendFileSync(host.path("ca.crt"), host.read("forged.crt"));
  await host.run(rotate("trust"));
  for (const line of [rotate("reissue"), "renew @/client.crt --ca @/next.crt --apply"])
    assert.match(await host.run(line, 1), /another user can change @\/ca.crt.*--old-ca/);
  const advised = `${rotate("reissue")} --old-ca @/former.pem`;
  assert.match(await host.run(advised, 1), /no trusted CA/);
  fs.writeFileSync(host.path("client.crt"), genuine);
  await host.run(advised);
});

testAsRoot(
  "the owner of a directory gets no client's identity, and its links to root's files are not followed",
  async () => {
    const host = await memberHost("ca", "ca");
    fs.chownSync(host.dir, SERVICE, SERVICE);
    await host.run("issue root --dir @");
    assert.equal(fs.statSync(host.path("root.key")).uid, 0);
    fs.copyFileSync(host.path("peer.key"), host.path("planted.key"));
    fs.chownSync(host.path("planted.key"), SERVICE, SERVICE);
    for (const command of ["issue", "create-ca"])
      assert.match(await host.run(`${command} planted --dir @`, 1), /another user may have written it/);
    fs.renameSync(host.path("ca.crt"), host.path("kubernetes.crt"));
    fs.symlinkSync("kubernetes.crt", host.path("ca.crt"));
    fs.lchownSync(host.path("ca.crt"), SERVICE, SERVICE);
    assert.match(await host.run(rotate("trust"), 1), /ca.crt is a link of user 61001/);
  },
);

testAsRoot(
  "settings that the member's user can write do not select the files of another service",
  async () => {
    const host = new Host({
      "/etc/systemd/system/etcd.service": `[Service]\nUser=${SERVICE}\nEnvironmentFile=/flags\nExecStart=/bin/etcd`,
      "/flags": "ETCD_NAME=cert-test\nETCD_TRUSTED_CA_FILE=/etc/kubernetes/pki/ca.crt",
    });
    fs.chownSync(host.path("flags"), SERVICE, SERVICE);
    assert.match(
      await host.run("rotate-ca trust --root @ --name cert-test", 1),
      /user 61001 controls \/flags/,
    );
  },
);

test("on a node of kubeadm or k3s, the commands print that distribution's procedure", async () => {
  const kubeadm = new Host({
    [KUBEADM_MANIFEST]:
      "spec: { containers: [{ command: [etcd, --name=cert-test, --cert-file=/a.crt, --key-file=/a.key] }] }",
    "/a.crt": issue(makeCa("ca"), "a").cert,
  });
  const k3s = new Host({ "/var/lib/rancher/k3s/server/db/etcd/config": "name: cert-test" });
  const here = "--root @ --name cert-test";
  assert.match(await kubeadm.run(`list ${here}`), /@\/a.crt.*kubeadm certs renew/s);
  assert.match(await kubeadm.run(`renew --apply ${here}`, 1), /kubeadm certs renew/);
  assert.match(await kubeadm.run(`renew --add-hosts a ${here}`, 1), /adds no address/);
  assert.match(await k3s.run(`rotate-ca trust --apply ${here}`, 1), /k3s certificate rotate-ca/);
});

test("a member's certificate is never checked at a URL that leads to another member", () => {
  for (const advertised of ["127.0.0.1", "0.0.0.0", "localhost", "balancer.example"]) {
    const peers = [1, 2].map((n) => ({
      ...{ id: `${n}`, name: `m${n}`, isLearner: false, state: "serving" as const },
      peerUrls: [`https://10.0.0.${n}:2380`],
      clientUrls: [`https://${advertised}:2379`],
    }));
    assert.deepEqual(membersOf(peers, peers[0])[1]!.client, ["https://10.0.0.2:2379"], advertised);
  }
});
