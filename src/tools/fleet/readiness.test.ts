// Goal: a restore refuses before its first stop if a host's certificates or login would not do, and never if they would.
// Method: certificates of two CAs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Issuer, issueCertificate } from "../../node/x509/issue.ts";
import { CLIENT_USAGE, SERVER_USAGE } from "../../node/x509/verifier.ts";
import { type Ready, type Restored, readinessProblem } from "./readiness.ts";

const NOW = Date.parse("2027-01-01");

function issue(name: string, issuer?: Issuer) {
  return issueCertificate({
    ...{
      subject: [["2.5.4.3", name]],
      key: "P-256",
      isCa: issuer === undefined,
      hosts: issuer ? [name] : [],
      ...(issuer && { issuer }),
    },
    keyUsages: [issuer ? "digitalSignature" : "keyCertSign"],
    extendedUsages: issuer ? [SERVER_USAGE, CLIENT_USAGE] : [],
    notBefore: new Date(NOW - 1000),
    notAfter: new Date(NOW + 1000),
  });
}

const [ca, stranger] = [issue("ca"), issue("stranger")];

function node(name: string, changes: object = {}): Ready {
  const end = { cert: issue(name, ca).pem, ca: ca.pem };
  const readiness = {
    volumes: { data: { path: "/", free: 1e12 } },
    namesUsers: true,
    command: end,
    client: end,
    peer: end,
    ...changes,
  };
  return {
    name,
    member: { endpoint: `https://${name}:2379`, peerUrls: [`https://${name}:2380`] },
    readiness,
  } as never;
}

test("every connection of a join is verified, as far as its files are known", () => {
  const problem = (changes: object, now = NOW) => readinessProblem([node("a"), node("b", changes)], {}, now);
  assert.equal(problem({}), undefined);
  assert.equal(problem({ command: { cert: "", ca: "" }, peer: { cert: "", ca: "" } }), undefined);
  const foreign = { cert: issue("b", stranger).pem, ca: ca.pem };
  assert.match(problem({ command: foreign })!, /^b could not connect to https:..a:2379 .*unknown authority/);
  assert.match(
    problem({ command: { cert: "", ca: stranger.pem } })!,
    /^b could not connect to https:..a:2379/,
  );
  assert.match(problem({ peer: foreign })!, /^a could not connect to https:..b:2380/);
  assert.match(problem({ peer: { cert: issue("c", ca).pem, ca: ca.pem } })!, /valid for c, not b/);
  assert.match(problem({}, NOW + 5000)!, /expired/);
});

test("the login is the one of --user, or else the name in the joining host's certificate", () => {
  const problem = (restored: Restored, namesUsers = true) =>
    readinessProblem([node("a", { namesUsers }), node("b")], restored, NOW);
  assert.equal(problem({ admins: { names: ["b"] } }), undefined);
  assert.equal(problem({ admins: { names: ["root"] }, username: "root" }), undefined);
  for (const refused of [
    problem({ admins: { names: ["a"] } }),
    problem({ admins: { names: ["b"] } }, false),
    problem({ admins: { names: ["b"] }, username: "x" }),
  ])
    assert.match(refused!, /need --user/);
});
