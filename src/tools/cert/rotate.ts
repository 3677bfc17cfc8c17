// `cairn cert rotate-ca`: one phase of a CA's replacement on this member (decision 219). It stores no state: the files
// and the running members show what is left. A phase must not change a file until every member has completed the
// previous one.

import { dirname } from "node:path";
import { printableLine } from "../../base/printable.ts";
import { Exit, fail, SilentExit } from "../../cli/exit.ts";
import { isWrittenOnlyBy, operators } from "../../node/host/file-trust.ts";
import { healthWarnings } from "../host/cluster/health.ts";
import { impairedVoters } from "../host/cluster/rules.ts";
import { argv, commandOn, type Next } from "../host/command.ts";
import { doctorOn } from "../host/procedure/caller.ts";
import { printNext, type Recording } from "../host/procedure/result.ts";
import { certificatesIn, readCertificates, realPath, type Stored } from "./files.ts";
import {
  caFilesOf,
  type LocalMember,
  leafPaths,
  localMember,
  nodeOf,
  PORTS,
  type Port,
  SELECTING_FLAGS,
  trustedPaths,
} from "./local-member.ts";
import { type ClusterMember, clusterMembers, healthOfOthers } from "./members.ts";
import { type Change, dateOf, givenFlags, nameOf, runChanges } from "./report.ts";
import { type Laggard, laggards, type Phase, type Rotation } from "./rotation-checks.ts";
import { isSignedBy, renewed, signerOf } from "./signing.ts";

type Run = Rotation & { readonly invocation: Recording; readonly newCaPath: string };

/** Why the rotation is not complete, in lines of text, and what to do about it. */
type Left = { readonly text: string; readonly next: readonly Next[] };

const PREVIOUS = { trust: undefined, reissue: "trust", drop: "reissue" } as const;
const FOLLOWING = { trust: "reissue", reissue: "drop", drop: undefined } as const;

/** What must be true of the clients before a phase begins. */
const CLIENTS_NEED = {
  reissue:
    "Every client must trust both CAs before the phase reissue: give it a member's trusted CA file, and restart it.\n",
  drop: "Every client needs a certificate of the new CA before the phase drop: run cairn cert renew FILE --ca NEW-CA --apply.\n",
};

export async function rotateCa(invocation: Recording): Promise<void> {
  const { args, flags, output } = invocation;
  const phase = args[0] as Phase;
  const local = await localMember(invocation, "rotate");
  if (flags.string("new-ca") === "")
    fail(
      Exit.BadArgs,
      "--new-ca is required: create the CA once with cairn cert create-ca, and copy it to every member",
    );
  const file = readCertificates(realPath(flags.string("new-ca")));
  if (file.certificates.length > 1) fail(Exit.BadArgs, `--new-ca: ${file.path} must contain only the new CA`);
  const signer = signerOf(file, flags.strings("ca-key"));
  const run = {
    invocation,
    local,
    signer,
    ports: portsOf(local, flags.string("port")),
    newCaPath: file.path,
  };
  const previous = PREVIOUS[phase];
  if (previous !== undefined) await requireComplete(run, previous);
  const changes = CHANGES[phase](run);
  // Otherwise root would copy a CA of another user's choice into a file that later commands trust.
  for (const { path, status } of changes.map((change) => change.file))
    if (!isWrittenOnlyBy(file.status, [...operators(), status.uid]))
      fail(
        Exit.Error,
        `${path} is not changed, because another user can change ${file.path}: name your own copy with --new-ca`,
      );
  if (changes.length > 0 && !flags.bool("offline")) await requireHealthyOthers(run);
  if (changes.length === 0)
    output.out(printableLine(`The files of ${local.name} have completed the phase ${phase}.`));
  else if (phase !== "trust" && run.ports.includes("client")) output.out(CLIENTS_NEED[phase]);
  await runChanges(invocation, changes, nodeOf(local), async () => {
    const { text, next } = await whatIsLeft(run, phase);
    output.out(text);
    return next;
  });
}

/** Separate CAs keep clients from acting as members, so one new CA must never replace both by default. */
function portsOf(local: LocalMember, chosen: string): Port[] {
  leafPaths(local);
  const secured = PORTS.filter((port) => local[port].pairs.length > 0);
  if (chosen !== "") {
    const port = secured.find((one) => one === chosen);
    if (port === undefined) fail(Exit.BadArgs, `--port must be ${secured.join(" or ")}`);
    const paths = secured.flatMap((one) => [...leafPaths(local, [one]), ...trustedPaths(local, [one])]);
    if (new Set(paths).size < paths.length)
      fail(
        Exit.BadArgs,
        "the client port and the peer port share a file, so they rotate together: omit --port",
      );
    return [port];
  }
  if (secured.length === 1) return secured;
  const served = readCertificates(local.client.pairs.at(-1)!.cert).certificates[0]!;
  const [ofClients, ofPeers] = PORTS.map((port) => trustedCas(local, [port])) as [Stored[], Stored[]];
  if (!ofPeers.some((ca) => isSignedBy(served, ca) || contains(ofClients, ca)))
    fail(
      Exit.BadArgs,
      "the client port and the peer port have separate CAs: choose one with --port client or --port peer",
    );
  return secured;
}

function trustedCas(local: LocalMember, ports: readonly Port[]): Stored[] {
  return trustedPaths(local, ports).flatMap((path) => readCertificates(path).certificates);
}

function contains(certificates: readonly Stored[], { raw }: Stored): boolean {
  return certificates.some((one) => one.raw.equals(raw));
}

const CHANGES: Readonly<Record<Phase, (run: Run) => Change[]>> = {
  trust: ({ local, ports, signer: { certificate: ca } }) =>
    trustedPaths(local, ports)
      .map(readCertificates)
      .filter(({ certificates }) => !contains(certificates, ca))
      .map((file) => ({
        file,
        text: `${file.text.trimEnd()}\n${ca.pem}\n`,
        summary: `add the CA ${nameOf(ca)}.`,
      })),

  reissue: ({ invocation: { flags }, local, ports, signer }) =>
    leafPaths(local, ports)
      .map(readCertificates)
      .filter(({ certificates }) => !isSignedBy(certificates[0]!, signer.certificate))
      .map((file) => {
        const old = flags.string("old-ca");
        const anchors = () => (old === "" ? caFilesOf(local, file.path) : [readCertificates(old)]);
        const { text, notAfter } = renewed(file, signer, anchors);
        return {
          file,
          text,
          summary: `sign it with ${nameOf(signer.certificate)}, valid until ${dateOf(notAfter)}.`,
        };
      }),

  drop: (run) => {
    const old = oldCas(run);
    requireNoClientOf(run, old);
    return trustedPaths(run.local, run.ports)
      .map(readCertificates)
      .flatMap((file) => {
        const dropped = file.certificates.filter((ca) => contains(old, ca));
        if (dropped.length === 0) return [];
        const text = `${dropped.reduce((rest, ca) => rest.replace(ca.pem, ""), file.text).trim()}\n`;
        const summary = `remove the CA ${dropped.map(nameOf).join(", ")}. Its certificates will be rejected.`;
        return { file, text, summary };
      });
  },
};

function oldCas({ invocation: { flags }, local, ports, signer }: Run): Stored[] {
  const isNamed = flags.string("old-ca") !== "";
  const all = isNamed ? readCertificates(flags.string("old-ca")).certificates : trustedCas(local, ports);
  const others = all.filter((ca, at) => !contains([signer.certificate, ...all.slice(0, at)], ca));
  if (!isNamed && others.length > 1)
    fail(
      Exit.BadArgs,
      `${local.name} trusts several other CAs (${others.map(nameOf).join(", ")}): name the certificate of the one to drop with --old-ca`,
    );
  return others;
}

/** The only clients that the command can see are those whose certificates are stored beside the member's. */
function requireNoClientOf(run: Run, old: readonly Stored[]): void {
  const directories = new Set(leafPaths(run.local, run.ports).map((path) => dirname(path)));
  const paths = [...directories]
    .flatMap(certificatesIn)
    .filter(
      ({ certificates: [leaf] }) =>
        !leaf!.isCa && leaf!.notAfter > Date.now() && old.some((ca) => isSignedBy(leaf!, ca)),
    )
    .map(({ path }) => path);
  if (paths.length === 0) return;
  const key = givenFlags(run.invocation, ["ca-key", "old-ca"]);
  const renewal = ["cairn", "cert", "renew", ...paths, "--ca", run.newCaPath, ...key, "--apply"];
  stop(run, {
    text: `The old CA signed ${paths.join(", ")}. Renew these certificates, or move away those that are not in use. Then repeat this command.\n`,
    next: [commandOn(nodeOf(run.local), renewal)],
  });
}

/** Exits unless this member's files, and all running members, have completed the phase. */
async function requireComplete(run: Run, phase: "trust" | "reissue"): Promise<void> {
  const { local, invocation } = run;
  for (const earlier of new Set(["trust", phase] as const))
    if (CHANGES[earlier](run).length > 0)
      stop(run, {
        text: `${local.name} has not completed the phase ${earlier}.\n`,
        next: [phaseOn(run, earlier, local.name)],
      });
  if (invocation.flags.bool("offline")) return;
  const members = await clusterMembers(local);
  if (typeof members === "string") stop(run, notListed(run, members));
  const behind = (await laggards(run, phase, members))!;
  if (behind.length > 0) stop(run, catchUp(run, phase, behind));
  invocation.output.out(printableLine(`All members have completed the phase ${phase}: ${namesOf(members)}.`));
}

/** A mistake in the new files can cut this member off, so the others must be able to do without it. */
async function requireHealthyOthers(run: Run): Promise<void> {
  const others = await healthOfOthers(run.local);
  for (const line of healthWarnings(others)) run.invocation.output.out(printableLine(line));
  const names = impairedVoters(others).map(({ name, id }) => name || id);
  if (names.length > 0)
    stop(run, {
      text: `These voters do not count for the quorum: ${names.join(", ")}. Repair them, and repeat this command. If the rotation cannot wait, add --offline.\n`,
      next: names.map(doctorOn),
    });
}

function stop({ invocation: { output, print, record } }: Run, { text, next }: Left): never {
  record({ error: text.trim() });
  output.out(`Nothing was changed. ${text}`);
  printNext(next, { print, record });
  throw new SilentExit(Exit.Error);
}

/** Called once this member's files have completed the phase. */
async function whatIsLeft(run: Run, phase: Phase): Promise<Left> {
  const following = FOLLOWING[phase];
  const rest =
    following === undefined
      ? "restart every member that runs etcd"
      : `run the phase ${following} on every member`;
  const unchecked = {
    text: `The other members were not checked. After this phase, ${rest}.\n`,
    next: [commandOn("each other member", phaseWords(run, phase, ""))],
  };
  if (run.invocation.flags.bool("offline")) return unchecked;
  const members = await clusterMembers(run.local);
  if (typeof members === "string") return notListed(run, members);
  const behind = await laggards(run, phase, members);
  if (behind === undefined) return unchecked;
  if (behind.length > 0) return catchUp(run, phase, behind);
  const done = `All members have completed the phase ${phase}: ${namesOf(members)}.\n`;
  if (following === undefined)
    return {
      text: `${done}Take the new CA's key off the members, and the old CA out of the clients' CA files.\n`,
      next: [],
    };
  return {
    text: done + (run.ports.includes("client") ? CLIENTS_NEED[following] : ""),
    next: [phaseOn(run, following, run.local.name)],
  };
}

function namesOf(members: readonly ClusterMember[]): string {
  return members.map(({ name }) => name).join(", ");
}

function notListed({ local }: Run, reason: string): Left {
  return {
    text: `${local.name} did not list the members (${reason}). Repeat this command when it runs. If the whole cluster is down, or the old CA has expired, add --offline.\n`,
    next: [doctorOn(nodeOf(local))],
  };
}

/** This member comes first: its files are complete, so only a restart can be missing. */
function catchUp(run: Run, phase: Phase, behind: readonly Laggard[]): Left {
  const reasons = behind.map(({ reason }) => `${reason}.\n`).join("");
  const { name, isDown } = behind.find((one) => one.name === run.local.name) ?? behind[0]!;
  if (isDown)
    return {
      text: `${reasons}Start ${name}, or remove it from the cluster if it is gone. Then repeat this command. If ${name} accepts clients only on its own node, add --offline.\n`,
      next: [commandOn(name, argv`cairn member start --apply`)],
    };
  if (name !== run.local.name) return { text: reasons, next: [phaseOn(run, phase, name)] };
  if (phase === "reissue") return { text: reasons, next: [doctorOn(nodeOf(run.local))] };
  const restart = ["cairn", "member", "restart", ...givenFlags(run.invocation, SELECTING_FLAGS), "--apply"];
  return {
    text: `${reasons}etcd reads its CA files only at startup. Restart ${name}, and then continue the rotation.\n`,
    next: [commandOn(nodeOf(run.local), restart), phaseOn(run, phase, name)],
  };
}

function phaseOn(run: Run, phase: Phase, name: string): Next {
  return commandOn(name === run.local.name ? nodeOf(run.local) : name, phaseWords(run, phase, name));
}

/** `name` is the member on which the command will run, or "" for any. */
function phaseWords({ invocation, local, newCaPath }: Run, phase: Phase, name: string): string[] {
  const own = givenFlags(invocation, SELECTING_FLAGS);
  const selection = name === local.name ? own : own.length > 0 && name !== "" ? ["--name", name] : [];
  const shared = givenFlags(invocation, ["ca-key", "port", "old-ca", "offline"]);
  return ["cairn", "cert", "rotate-ca", phase, "--new-ca", newCaPath, ...shared, ...selection, "--apply"];
}
