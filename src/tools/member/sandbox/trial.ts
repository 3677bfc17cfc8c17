// Runs a temporary member under systemd, with its own directory and ports, and removes it again. Each trial has a new
// unit, which systemd loads on demand: a daemon-reload would also apply the operator's pending edits of other units.
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import * as fs from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { errorText } from "../../../base/error-text.ts";
import { fileCall } from "../../../cli/exit.ts";
import { readText } from "../../../node/read-text.ts";
import { runProgram, tryProgram } from "../../host/procedure/programs.ts";
import { variablesIn } from "../../host/settings/systemd/syntax.ts";
import { failureText } from "./failure.ts";
import { type Subject, trialUnit } from "./trial-unit.ts";

/** Exists if systemd runs this machine. */
export const RUNTIME_UNITS = "/run/systemd/system";
const POLL_MILLIS = 200;

export type TrialOptions = {
  /** A loopback address. */
  readonly host: string;
  /** The file names of the drop-ins whose settings the subject has already. */
  readonly dropIns: readonly string[];
  readonly seconds: number;
};

/** Returns why the member failed, or undefined if it served. Throws if no trial can be set up. */
export async function runTrial(
  subject: Subject,
  { host, dropIns, seconds }: TrialOptions,
): Promise<string | undefined> {
  const name = `cairn-trial-${process.pid}-${randomBytes(3).toString("hex")}`;
  const [client, peer] = await freeUrls(host);
  // With a configuration file, no variable can point the member at the real data.
  const config = {
    name,
    "data-dir": `/var/lib/${name}/data`,
    "listen-client-urls": client,
    "advertise-client-urls": client,
    "listen-peer-urls": peer,
    "initial-advertise-peer-urls": peer,
    "initial-cluster": `${name}=${peer}`,
    "enable-grpc-gateway": true,
    "log-level": "warn",
  };
  const path = `${RUNTIME_UNITS}/${name}.service`;
  try {
    fileCall("write", path, () => {
      fs.mkdirSync(`${path}.d`);
      // Those of service.d would otherwise apply again, and override the changes that are being tried.
      for (const file of dropIns) fs.symlinkSync("/dev/null", `${path}.d/${file}`);
      // Environment= may hold secrets.
      fs.writeFileSync(path, trialUnit(subject, name, 2 * seconds), { mode: 0o600 });
      fs.mkdirSync(`/run/${name}`);
      fs.writeFileSync(`/run/${name}/config.json`, JSON.stringify(config));
      fs.writeFileSync(`/run/${name}.log`, "", { mode: 0o600 });
    });
    await runProgram(["systemctl", "start", "--no-block", `${name}.service`]);
    return await observe(name, client!, AbortSignal.timeout(seconds * 1000));
  } finally {
    await remove(name);
  }
}

/** Removes what an interrupted command has left. */
export async function removeAbandonedTrials(): Promise<void> {
  const folders = [RUNTIME_UNITS, "/var/lib"];
  for (const file of folders.flatMap((folder) => fs.readdirSync(folder))) {
    const [name, pid] = /^cairn-trial-(\d+)-[0-9a-f]{6}(?=$|\.service\.d$)/.exec(file) ?? [];
    if (name !== undefined && !fs.existsSync(`/proc/${pid}`)) await remove(name);
  }
}

async function remove(name: string): Promise<void> {
  const unit = `${name}.service`;
  for (const verb of ["stop", "reset-failed"]) await tryProgram(["systemctl", verb, unit]);
  const directories = ["/var/lib/private", "/var/lib", "/run"].map((folder) => `${folder}/${name}`);
  for (const path of [
    ...directories.reverse(),
    `/run/${name}.log`,
    `${RUNTIME_UNITS}/${unit}`,
    `${RUNTIME_UNITS}/${unit}.d`,
  ])
    fs.rmSync(path, { recursive: true, force: true });
}

async function observe(name: string, url: string, signal: AbortSignal): Promise<string | undefined> {
  const properties = "--property=ActiveState,Job,Result,ExecMainCode,ExecMainStatus";
  let outcome: { readonly problem?: string } | undefined;
  for (;;) {
    const state = variablesIn(await runProgram(["systemctl", "show", properties, `${name}.service`]));
    const failure = (problem?: string): string => failureText(state, readText(`/run/${name}.log`), problem);
    if (/^(failed|inactive)$/.test(state["ActiveState"]!) && !Number(state["Job"])) return failure();
    if (outcome?.problem !== undefined) return failure(outcome.problem);
    if (outcome !== undefined && state["ActiveState"] === "active") return undefined;
    if (signal.aborted)
      return failure(outcome ? "it did not tell systemd that it is ready" : "it did not respond in time");
    outcome ??= await exercise(name, url, signal);
    await pause(POLL_MILLIS);
  }
}

/** Undefined while the member does not respond. */
async function exercise(
  name: string,
  url: string,
  signal: AbortSignal,
): Promise<{ problem?: string } | undefined> {
  const call = async (path: string, request: object): Promise<string> => {
    const response = await fetch(`${url}/v3/${path}`, {
      method: "POST",
      body: JSON.stringify(request),
      signal,
    });
    const text = await response.text();
    if (!response.ok) throw new Error(text);
    return text;
  };
  // Another server may have taken the port, and must not be written to.
  if (!(await call("cluster/member/list", {}).catch(() => "")).includes(name)) return undefined;
  try {
    await call("kv/put", { key: btoa(name), value: btoa(name) });
    // A password is hashed in a thread that starts on demand.
    await call("auth/user/add", { name, password: name });
    await call("maintenance/defragment", {});
    await call("maintenance/snapshot", {});
    return {};
  } catch (error) {
    return { problem: `a request failed (${errorText(error)})` };
  }
}

async function freeUrls(host: string): Promise<string[]> {
  const servers = [createServer(), createServer()];
  await Promise.all(servers.map((server) => once(server.listen(0, host), "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports.map((port) => `http://${host.includes(":") ? `[${host}]` : host}:${port}`);
}
