// The recorded observations that the repository keeps, for test/repo/runbook-grid.test.ts. Storing an observation must
// never change its report, except for the paths of the machine that recorded it.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { brotliCompressSync, brotliDecompressSync, constants } from "node:zlib";
import { check } from "../../../test/framework/case.ts";
import { cacheDir, projectRoot } from "../../../test/framework/paths.ts";
import { type Recorded, reportsOf } from "./recorded.ts";

const FILE = join(projectRoot, "interop/incidents/runbook/testdata/observations.json.br");

export function readStored(): Record<string, Recorded> {
  return JSON.parse(String(brotliDecompressSync(readFileSync(FILE))));
}

/** Three quarters of a member's series count the gRPC calls that nobody has made. */
const UNUSED_SERIES = /,"grpc_server_\w+\{[^{}]*\}":0(?=[,}])/g;

/** Replaces the stored observations with those that `--record` has written to `directory`. */
export function store(directory: string): string {
  const cells = readdirSync(directory)
    .sort()
    .map((file) => {
      const text = readFileSync(join(directory, file), "utf8")
        .replaceAll(projectRoot, "/opt/cairn/")
        .replaceAll(cacheDir, "/opt/etcd")
        .replaceAll(process.execPath, "/usr/bin/node");
      const [whole, trimmed]: Recorded[] = [JSON.parse(text), JSON.parse(text.replace(UNUSED_SERIES, ""))];
      check(
        reportsOf(whole!.observation).json === reportsOf(trimmed!.observation).json,
        `the report of ${file} depends on a series that is not stored`,
      );
      return [basename(file, ".json"), trimmed];
    });
  const params = {
    [constants.BROTLI_PARAM_QUALITY]: 9,
    [constants.BROTLI_PARAM_LGWIN]: constants.BROTLI_MAX_WINDOW_BITS,
  };
  const bytes = brotliCompressSync(JSON.stringify(Object.fromEntries(cells)), { params });
  mkdirSync(dirname(FILE), { recursive: true });
  writeFileSync(FILE, bytes);
  return `${FILE}: ${cells.length} observations, ${Math.ceil(bytes.length / 1024)} KiB`;
}
