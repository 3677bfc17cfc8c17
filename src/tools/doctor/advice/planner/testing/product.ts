// All that the generated lives ask of the tools: the doctor's steps for real files, and the commands that it prints.
// Only the members' responses are made up, because no member runs. Nothing of the model may reach the tools here.
import childProcess from "node:child_process";
import { EventEmitter } from "node:events";
import fs, { mkdirSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { RESCUE_DIRECTORY } from "../../../../../base/rescue-file.ts";
import { hexId } from "../../../../../core/cluster/ids.ts";
import { writeFiles } from "../../../../../node/testing/temporary-directory.ts";
import { runTool } from "../../../../backup/testing/rig.ts";
import { SEARCH_FLAG } from "../../../../host/copies/inventory.ts";
import { runSearch, type Search } from "../../../../host/copies/search.ts";
import { salvagedKeys } from "../../../../host/data-directory/testing/salvaged-keys.ts";
import { diagnose } from "../../../causes/diagnose.ts";
import type { Step } from "../../../model/finding.ts";
import { type MemberView, OBSERVATION_FORMAT, type Observation } from "../../../model/observation.ts";
import { Cutoff, Deadline } from "../../../observe/collect/deadline.ts";
import { Nodes } from "../../../observe/collect/nodes.ts";
import { allFindings } from "../../../rules/findings/all.ts";
import { rootOf } from "./files.ts";
import { DATA, type Life, PLACES } from "./life.ts";

/** No life may fail because the machine is slow. */
const TIMEOUT_MILLIS = 600_000;

/**
 * Hides the processes, systemd units and backups of the host, which are no part of a life. The search for copies runs in
 * this process, because starting another takes longer than a whole life. The test needs its own process for all that.
 */
export function hideHost(): void {
  const [{ readdirSync }, { spawn }] = [fs, childProcess];
  const list = (...args: Parameters<typeof readdirSync>) =>
    /^\/proc$|\/systemd\//.test(`${args[0]}`) ? [] : readdirSync(...args);
  const start = (...args: Parameters<typeof spawn>) => {
    const search = args[1].at(-1)?.split(`--${SEARCH_FLAG}=`)[1];
    return search === undefined ? spawn(...args) : searchHere(JSON.parse(search));
  };
  Object.assign(fs, { readdirSync: list });
  Object.assign(childProcess, { spawn: start });
  syncBuiltinESMExports();
}

/** Stands in for the searching process. The usual places are those below the root of the member's machine. */
function searchHere(search: Search): EventEmitter {
  const stdout = new PassThrough();
  const child = Object.assign(new EventEmitter(), { stdout, kill: () => {}, unref: () => {} });
  const root = search.member.dataDirectory.slice(0, -DATA.length - 1);
  stdout.on("end", () => child.emit("close", 0));
  // An exception is an unhandled rejection, and fails the test.
  void runSearch({ ...search, root }, (progress) => stdout.write(`${JSON.stringify(progress)} \n`)).then(() =>
    stdout.end(),
  );
  return child;
}

/** What `cairn doctor collect` saves on one machine. */
export async function collect(life: Life, directory: string, machine: number): Promise<Observation> {
  const root = rootOf(directory, life, machine);
  const { name, peerUrl, clientUrl } = life.machines[machine]!;
  const settings = {
    name,
    "data-dir": join(root, DATA),
    "initial-advertise-peer-urls": peerUrl,
    "listen-peer-urls": peerUrl,
    "advertise-client-urls": clientUrl,
    "listen-client-urls": clientUrl,
    "initial-cluster": life.machines.map((one) => `${one.name}=${one.peerUrl}`).join(),
  };
  const message = life.serving ? "ready to serve client requests" : "received signal; shutting down";
  writeFiles(root, {
    "etcd.yaml": JSON.stringify(settings),
    "etcd.log": `${JSON.stringify({ level: "info", msg: message })}\n`,
  });
  const nodes = new Nodes({
    dataDirectory: "",
    configFile: join(root, "etcd.yaml"),
    logFile: join(root, "etcd.log"),
    backupDirectories: [join(root, PLACES[1])],
  });
  const members = responsesOf(life);
  const own = await nodes.own([clientUrl], members, new Cutoff(TIMEOUT_MILLIS));
  const seen = await nodes.end(own, members, new Deadline(TIMEOUT_MILLIS));
  const node = { ...seen.nodes[0]!, isRunning: life.serving !== undefined };
  const observation: Observation = {
    format: OBSERVATION_FORMAT,
    takenAt: new Date(life.endMillis).toISOString(),
    target: {
      kind: "etcd",
      foundBy: "--config-file",
      endpoints: [clientUrl],
      etcdctlFlags: [],
      supervisor: node.supervisor!,
    },
    members,
    node,
    gaps: seen.gaps,
  };
  return JSON.parse(JSON.stringify(observation));
}

function responsesOf({ machines, serving }: Life): MemberView[] {
  const memberList = serving?.members.map((member) => ({ ...member, id: hexId(member.id) }));
  return machines.map(({ name, clientUrl: endpoint }, at) => {
    if (serving === undefined || memberList === undefined)
      return {
        endpoint,
        name,
        id: "",
        reachable: false,
        error: `connect ECONNREFUSED ${new URL(endpoint).host}`,
      };
    const index = 2 * machines.length + 1;
    const status = {
      ...{
        version: "3.6.0",
        clusterId: hexId(serving.clusterId),
        leader: memberList[0]!.id,
        isLearner: false,
      },
      ...{ revision: 1, raftTerm: 2, raftIndex: index, raftAppliedIndex: index, errors: [], millis: 1 },
      ...{ dbSize: 20_480, dbSizeInUse: 20_480, dbSizeQuota: 2 ** 31 },
    };
    return { endpoint, name, id: memberList[at]!.id, reachable: true, status, memberList, alarms: [] };
  });
}

/** The steps for each critical problem that `cairn doctor --from` reports with these files, or else for its first. */
export function adviceFor(observations: readonly Observation[]): (readonly Step[])[] {
  return diagnose(observations, allFindings())
    .problems.filter(({ occurrence }, at) => at === 0 || occurrence.severity === "critical")
    .map(({ occurrence }) => occurrence.fix);
}

/** Runs a printed `cairn restore` or `cairn export` in this process. What it would save on the host is saved below `root`. */
export function runCommand(line: string, root: string): Promise<{ code: number; text: string }> {
  mkdirSync(root + RESCUE_DIRECTORY, { recursive: true });
  const words = wordsOf(line).map((word) => (word.startsWith(RESCUE_DIRECTORY) ? root + word : word));
  return runTool(...words.slice(words.indexOf("cairn") + 1));
}

export function wordsOf(line: string): string[] {
  return (line.match(/(?:'[^']*'|[^\s'])+/g) ?? []).map((word) => word.replaceAll("'", ""));
}

export async function keysOfMember(root: string): Promise<ReadonlyMap<string, string>> {
  return (await salvagedKeys(join(root, DATA))).keys;
}
