// Goal: without a CA file a client trusts the same CAs as a Go program, so our etcdctl reaches every endpoint that
// etcd's etcdctl reaches.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { test } from "node:test";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { systemTrust } from "./system-cas.ts";

const directory = temporaryDirectory();
const certificate = (name: string): string =>
  `-----BEGIN CERTIFICATE-----\n${name}\n-----END CERTIFICATE-----\n`;
const bundle = join(directory, "bundle.crt");
writeFileSync(bundle, certificate("first") + certificate("second"));
const single = join(directory, "single");
mkdirSync(single);
writeFileSync(join(single, "a.pem"), certificate("second"));
writeFileSync(join(single, "b.pem"), certificate("third"));
writeFileSync(join(single, "b.0"), certificate("third"));
writeFileSync(join(single, "README"), "no certificate");

test("SSL_CERT_FILE and SSL_CERT_DIR define the trusted certificates, each one once", () => {
  const { ca = [] } = systemTrust({
    SSL_CERT_FILE: bundle,
    SSL_CERT_DIR: `${single}${delimiter}${directory}/nowhere`,
  });
  assert.equal(ca.length, 2);
  assert.match(ca[0]!, /first[\s\S]*second/);
  assert.match(ca[1]!, /third/);
});

test("SSL_CERT_FILE leaves the system's directories trusted, and SSL_CERT_DIR replaces them", () => {
  const nowhere = join(directory, "nowhere");
  assert.ok(systemTrust({ SSL_CERT_FILE: nowhere }, [single]).ca?.length);
  assert.deepEqual(systemTrust({ SSL_CERT_FILE: nowhere, SSL_CERT_DIR: nowhere }, [single]), { ca: [] });
});

test("Node's certificates are used if NODE_EXTRA_CA_CERTS is set", () => {
  assert.deepEqual(systemTrust({ SSL_CERT_FILE: bundle, NODE_EXTRA_CA_CERTS: bundle }), {});
});
