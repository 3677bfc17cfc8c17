// What a host tells `cairn cluster` about itself. It changes nothing, and judges nothing.

import { existsSync, readdirSync, statSync } from "node:fs";
import { hostname, networkInterfaces } from "node:os";
import { processVariables } from "../../../node/host/processes.ts";
import { isSamePath } from "../../../node/host/same-path.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { readText } from "../../../node/read-text.ts";
import { leafInPem } from "../../../node/x509/certificate.ts";
import { BACKUP_SETTINGS, BACKUP_UNIT, flagIn } from "../../backup/unit.ts";
import { inspectDirectory } from "../../host/data-directory/inspect.ts";
import { INSTALLED } from "../../host/procedure/install.ts";
import { storedIn } from "../../host/procedure/local-data.ts";
import { Refusal } from "../../host/procedure/plan.ts";
import { tryProgram } from "../../host/procedure/programs.ts";
import { clientFilesOf, urlsOf } from "../../host/settings/client-access.ts";
import { findMembers, merged } from "../../host/settings/discovery.ts";
import { etcdOf } from "../../host/settings/installation.ts";
import { MachineFiles } from "../../host/settings/machine-files.ts";
import type { MemberSettings } from "../../host/settings/member-settings.ts";
import { askProperties } from "../../host/settings/systemd/ask.ts";
import { variablesIn } from "../../host/settings/systemd/syntax.ts";
import { DISTRUST_ADVICE } from "../../host/settings/trust.ts";
import { BACKUP_KEY, DATA, ENDPOINTS, HEADER, PORTS, SETTINGS } from "./layout.ts";

export type Survey = Awaited<ReturnType<typeof survey>>;
export type Found = NonNullable<Survey["member"]>;

/** The bridges and tunnels of container runtimes, which have addresses that no other host can use. */
const CONTAINER_INTERFACE =
  /^(docker|br-|cni|flannel|cali|cilium|kube-|tunl|vxlan\.|virbr|lx[cd]br|podman|nodelocaldns)/;

export async function survey() {
  const { members, unread } = await findMembers();
  const [member, other] = merged(members);
  if (other !== undefined)
    throw new Refusal(`it has several members: ${member!.source}, and ${other.source}`);
  if (member === undefined && unread.length > 0)
    throw new Refusal(`a member's settings are not understood: ${unread[0]}`);
  if (member?.distrust !== undefined)
    throw new Refusal(
      `the member's settings are not trusted, because ${member.distrust}: ${DISTRUST_ADVICE}`,
    );
  const dataDirectory = member?.dataDirectory ?? DATA;
  const entries = [...new Set([DATA, dataDirectory])].flatMap((path) =>
    (existsSync(path) ? readdirSync(path) : [])
      .filter((name) => !/^(\.|lost\+found$)/.test(name))
      .map((name) => `${path}/${name}`),
  );
  return {
    hostname: hostname(),
    time: Date.now(),
    hasSystemd: existsSync("/run/systemd/system"),
    addresses: addresses(),
    entries,
    member: member && (await describe(member)),
    installed: existsSync(INSTALLED) ? await releaseOf(INSTALLED) : undefined,
    backup: await backupState(),
  };
}

function addresses(): string[] {
  const all = Object.entries(networkInterfaces())
    .flatMap(([name, list = []]) => (CONTAINER_INTERFACE.test(name) ? [] : list))
    .filter(({ internal, address }) => !internal && !/^(169\.254\.|fe80:)/.test(address));
  return all.map(({ address }) => address);
}

async function describe(member: MemberSettings) {
  const { nextFlags: flags = member.flags, dataDirectory, launcher, hostPath } = member;
  const hasData = existsSync(`${dataDirectory}/member`) && readdirSync(`${dataDirectory}/member`).length > 0;
  const isOurs = member.unit !== undefined && readText(SETTINGS).startsWith(HEADER);
  // Reading a directory takes time, and the cluster itself can tell about a member that runs.
  const isAsked =
    hasData && (member.pid === undefined || (isOurs && flags["initial-cluster-state"] === "new"));
  const facts = isAsked ? await inspectDirectory(member) : undefined;
  const clientFiles = clientFilesOf(member, "");
  const text = (path = ""): string => path && readText(hostPath(path));
  return {
    name: flags["name"] || "default",
    source: member.source,
    peerUrls: urlsOf(flags, "initial-advertise-peer-urls"),
    flags,
    dataDirectory,
    hasData,
    isOurs,
    isRunning: member.pid !== undefined,
    isDisabled: member.isDisabled === true,
    hasDropIns: (member.definitions?.length ?? 0) > 1,
    unit: member.unit,
    manager:
      member.distribution === "systemd" ? undefined : (member.distribution ?? (member.pod && "the kubelet")),
    program: launcher?.program,
    isEtcd: etcdOf(member, new MachineFiles("")) !== undefined,
    runsInstalled: launcher !== undefined && isSamePath(launcher.program, INSTALLED),
    clusterId: facts && storedIn(facts).clusterId,
    revision: facts?.revision,
    clientFiles,
    /** The name under which the host's commands log in, unless they use the member's own certificate. */
    login:
      clientFiles.cert === hostPath(flags["cert-file"] ?? "")
        ? undefined
        : commonNameIn(readText(clientFiles.cert)),
    ports: PORTS.map(({ prefix }) => ({
      trusted: certificatesOf(text(flags[`${prefix}trusted-ca-file`])),
      commonName: commonNameIn(text(flags[`${prefix}cert-file`])),
      leaf: certificatesOf(text(flags[`${prefix}cert-file`]))[0],
    })),
  };
}

/** A file of certificates may have a key too, which must stay here. */
function certificatesOf(text: string): string[] {
  return text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
}

function commonNameIn(pem: string): string | undefined {
  return pem.includes("BEGIN CERTIFICATE") ? leafInPem(pem).commonName : undefined;
}

/** "" if the program does not name a release. */
async function releaseOf(program: string): Promise<string> {
  const said = await tryProgram([program, "--as=cairn", "version"]);
  return (said.ok && /^Cairn Version: (\S+)/m.exec(said.output)?.[1]) || "";
}

async function backupState() {
  const said = await askProperties(BACKUP_UNIT, ["LoadState", "UnitFileState", "MainPID"]);
  const value = (name: string): string => said?.get(name)?.[0] ?? "";
  if (value("LoadState") !== "loaded") return undefined;
  const variables = variablesIn(readText(BACKUP_SETTINGS));
  const inode = (path: string): number | undefined => unlessRefused(() => statSync(path).ino);
  const running = inode(`/proc/${value("MainPID")}/exe`);
  return {
    variables,
    /** The key is needed where the backup moves to. No other path is read, because it could be any file of root. */
    key: flagIn(variables, "encryption-key-file") === BACKUP_KEY ? readText(BACKUP_KEY) : "",
    isEnabled: value("UnitFileState") === "enabled" || running !== undefined,
    isRunning: running !== undefined,
    /** True if it runs with other endpoints than its settings have, as after an interrupted change. */
    isBehindSettings:
      running !== undefined &&
      processVariables(Number(value("MainPID")), "ETCDCTL_")[ENDPOINTS] !== variables[ENDPOINTS],
    /** True if it runs another executable than the installed one. */
    isOutdated: running !== undefined && running !== inode(INSTALLED),
  };
}
