// Turns on authentication in a test cluster.
import { join } from "node:path";
import type { Client } from "../../client/client.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";

export const ROOT = { username: "root", password: "root's password" } as const;

/** The flag that makes members issue JSON web tokens. */
export function jwtFlag(ttlSeconds: number): string {
  const key = join(temporaryDirectory({ secret: "a secret that all members share" }), "secret");
  return `--auth-token=jwt,priv-key=${key},sign-method=HS256,ttl=${ttlSeconds}s`;
}

/** Afterwards only clients that log in as `ROOT` are served. */
export async function enableAuthentication({ auth }: Client): Promise<void> {
  await auth.userAdd(ROOT.username, ROOT.password);
  await auth.userGrantRole(ROOT.username, "root");
  await auth.enable();
}
