// The flags that name a store and open it.
import { resolve } from "node:path";
import { type Shell, sh } from "../../../base/shell.ts";
import type { FlagSpec } from "../../../cli/flag.ts";
import type { FlagSet } from "../../../cli/flag-set.ts";
import { choice, string } from "../../../cli/specs.ts";

export const STORE_FLAGS: readonly FlagSpec[] = [
  string("store", "the backup location: a directory, or s3://BUCKET/PREFIX"),
  string(
    "encryption-key-file",
    "the age identity file that encrypts the backup; create one with age-keygen -o FILE",
  ),
  string("s3-endpoint", "the URL of an S3-compatible server (default: AWS)"),
  string("s3-region", "the bucket's region (default: from AWS's settings)"),
  string("s3-cacert", "the CA bundle for verifying the S3 server and AWS's login"),
  choice(
    "s3-addressing",
    "where a request names the bucket: path, or virtual for the host name (default: path with --s3-endpoint)",
    ["path", "virtual"],
  ),
];

/** The flags with which another command opens the same store, from any directory. */
export function storeFlagsOf(url: string, flags: FlagSet): Shell {
  const words = STORE_FLAGS.flatMap(({ name }) => {
    const given = name === "store" ? url : flags.string(name);
    if (given === "") return [];
    const value = /file|cacert/.test(name) ? resolve(given) : given;
    return sh`--${name}=${value}`;
  });
  return sh`${words}`;
}
