// Goal: a password file must be private, except on Windows, which reports every file as readable by all, and a
// replica can connect in the middle of a renewal. Method: real files, and an imitation of Windows.
import assert from "node:assert/strict";
import { chmodSync, writeFileSync } from "node:fs";
import { Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { TLSSocket } from "node:tls";
import { issue, makeCa } from "../../tools/lab-state/certificates.ts";
import { IMITATION, imitate } from "../testing/other-systems.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { passwordFor, tlsOptions } from "./credentials.ts";
import { parseTarget } from "./url.ts";

test("the mode of a password file is checked, but not on Windows", IMITATION, async (context) => {
  const home = temporaryDirectory({ ".pgpass": "*:*:*:*:secret\n" });
  chmodSync(join(home, ".pgpass"), 0o666);
  const password = () => passwordFor({ parameters: {}, home } as never, { name: "db", port: 5432 } as never);
  await assert.rejects(password(), /has group or world access/);
  context.after(imitate("win32"));
  assert.equal(await password(), "secret");
});

test("the last good key pair stays in use until a renewal is complete", async () => {
  const home = temporaryDirectory();
  const target = parseTarget(`postgres://u@h/d?sslcert=${home}/cert&sslkey=${home}/key`, { HOME: home });
  const ca = makeCa("ca");
  const [old, renewed] = [issue(ca, "old"), issue(ca, "renewed")];
  const subjectAfter = async (file: string, text: string): Promise<string | undefined> => {
    writeFileSync(`${home}/${file}`, text, { mode: 0o600 });
    const socket = new TLSSocket(new Socket(), await tlsOptions(target));
    const subject = socket.getX509Certificate()?.subject;
    socket.destroy();
    return subject;
  };
  await assert.rejects(subjectAfter("cert", old.cert), /missing or empty/);
  assert.equal(await subjectAfter("key", old.key), "CN=old");
  assert.equal(await subjectAfter("cert", renewed.cert), "CN=old");
  assert.equal(await subjectAfter("key", renewed.key), "CN=renewed");
});
