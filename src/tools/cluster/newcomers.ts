// The hosts that get a member: what is checked before any of them is changed, and the step that sets them up.
import { randomUUID } from "node:crypto";
import { BlockList, isIP, isIPv6 } from "node:net";
import { Exit, fail } from "../../cli/exit.ts";
import { readLine } from "../../cli/terminal.ts";
import type { Driver } from "../fleet/driver.ts";
import { argv, input } from "../host/command.ts";
import { INSTALLED } from "../host/procedure/install.ts";
import { Refusal, type Step } from "../host/procedure/plan.ts";
import { roomForMember } from "../host/procedure/room.ts";
import type { Flags } from "../host/settings/member-settings.ts";
import { memberCertificate, type Signer } from "./keys.ts";
import { hostIn, otherFilesIn, urlsAt } from "./member-flags.ts";
import { PORTS, REMOVED, SETTINGS, UNIT, USER } from "./node/layout.ts";
import type { Listener } from "./node/trials.ts";
import { type Node, namesOf, onAll, task } from "./nodes.ts";

export type Newcomer = { readonly node: Node; readonly address: string; readonly flags: Flags };

type Port = {
  readonly trusted: readonly string[];
  readonly signer: Signer;
  /** The name in the certificate, if all members have the same. */
  readonly commonName?: string | undefined;
};

/** A port without TLS is absent. `login` is the name in the certificate of the host's commands, by default the member's. */
export type Trust = { readonly ports: readonly (Port | undefined)[]; readonly login?: string | undefined };

/** etcd warns of a peer whose clock differs by more. Leases then expire at the wrong time after a change of leader. */
const CLOCK_MILLIS_MAX = 1000;
/** A certificate is valid from an hour before this machine has signed it. */
const BEHIND_MILLIS_MAX = 50 * 60_000;
/** etcd's guide asks for the first. With the second, a member misses heartbeats. */
const FSYNC_MILLIS = { slow: 10, max: 100 };

/** Throws a Refusal if a host has a member, or its data. A unit that nothing starts, as of a removed member, is neither. */
export function requireBare(
  { name, member, entries, hasSystemd }: Node,
  { mayHaveRemoved = false } = {},
): void {
  const [data] = entries.filter((path) => !(mayHaveRemoved && path.includes(`/${REMOVED}`)));
  if (member?.manager !== undefined) throw new Refusal(`${name} has a member that ${member.manager} manages`);
  if (data !== undefined)
    throw new Refusal(
      `${name} has a member's data in ${data}. If nobody needs that, move it out of its directory`,
    );
  if (
    member !== undefined &&
    (member.isRunning || !member.isDisabled || member.unit !== UNIT || member.hasDropIns)
  )
    throw new Refusal(
      `${name} is set up to run a member (${member.source}). If nobody needs that, ${member.unit ? `run "systemctl disable --now ${member.unit}" there, and delete its drop-ins` : "stop it"}`,
    );
  if (!hasSystemd) throw new Refusal(`${name} does not run systemd`);
}

/** A member is called like its destination, so that it can be named when its host is dead. */
export function memberNameOf({ name, hostname }: Node): string {
  return /^[\w.-]+$/.test(name) ? name : hostname;
}

/** `known` are addresses that the cluster has for these hosts. It asks if a host has several. */
export async function addressesOf(
  driver: Driver,
  nodes: readonly Node[],
  known: readonly string[] = [],
): Promise<string[]> {
  const given = driver.invocation.flags.strings("address");
  const wanted = networksOf(given);
  const chosen: string[] = [];
  for (const { name, addresses } of nodes) {
    const some = (test: (address: string) => boolean): string[] | undefined =>
      addresses.some(test) ? addresses.filter(test) : undefined;
    const named = some((one) => wanted.check(one, isIPv6(one) ? "ipv6" : "ipv4"));
    const choices = named ?? some((one) => known.includes(one)) ?? some((one) => !isIPv6(one)) ?? addresses;
    if (choices.length === 0) throw new Refusal(`${name} has no address that another host could reach`);
    if (named === undefined && given.some((one) => one.includes("/") || given.length >= nodes.length))
      throw new Refusal(`${name} has no address in --address, but only ${addresses.join(", ")}`);
    chosen.push(choices.length === 1 ? choices[0]! : await ask(driver, name, choices));
  }
  const twice = chosen.findIndex((address, at) => chosen.indexOf(address) !== at);
  if (twice >= 0)
    throw new Refusal(
      `${namesOf(nodes.filter((_, at) => chosen[at] === chosen[twice]))} have the same address, ${chosen[twice]}`,
    );
  // The next command must not ask again.
  if (nodes.some(({ addresses }) => addresses.filter((one) => !isIPv6(one)).length > 1))
    driver.continueWith({ address: argv`--address=${chosen.join(",")}` });
  return chosen;
}

function networksOf(given: readonly string[]): BlockList {
  const list = new BlockList();
  for (const text of given) {
    const [address = "", bits = isIPv6(address) ? "128" : "32", ...more] = text.trim().split("/");
    if (
      isIP(address) === 0 ||
      more.length > 0 ||
      !/^\d+$/.test(bits) ||
      Number(bits) > (isIPv6(address) ? 128 : 32)
    )
      fail(Exit.BadArgs, `--address: "${text}" is neither an IP address nor a network such as 10.0.0.0/24`);
    list.addSubnet(address, Number(bits), isIPv6(address) ? "ipv6" : "ipv4");
  }
  return list;
}

async function ask(driver: Driver, name: string, choices: readonly string[]): Promise<string> {
  const question = `${name} has the addresses ${choices.join(", ")}.`;
  if (process.stdin.isTTY) process.stderr.write(`${question} Which one is its member to use? `);
  const answer = process.stdin.isTTY ? (await readLine())?.trim() : undefined;
  if (answer !== undefined && choices.includes(answer)) return answer;
  throw new Refusal(
    `${question} Name the one that its member is to use in --address, or a network such as 10.0.0.0/24`,
    driver.again(argv`--address=${input("ADDRESSES")}`),
  );
}

function placesOf(
  flags: Flags,
  address = hostIn(flags["initial-advertise-peer-urls"]?.split(",")[0] ?? ""),
): Listener[] {
  return Object.values(urlsAt(address, flags)).map(({ port }) => ({ host: address, port: Number(port) }));
}

/** Throws a Refusal unless each newcomer has room, a sound disk and a right clock, and all hosts reach each other. */
export async function checkHosts(
  { print }: Driver,
  newcomers: readonly Newcomer[],
  serving: readonly Node[] = [],
  databaseBytes = 0,
): Promise<void> {
  if (newcomers.length === 0) return;
  await onAll(newcomers, async ({ node: { host, name, behindMillis }, flags }) => {
    if (behindMillis > BEHIND_MILLIS_MAX)
      throw new Refusal(
        `the clock of ${name} is ${Math.round(behindMillis / 60_000)} minutes behind this machine's: set both with NTP`,
      );
    const ports = placesOf(flags).map(({ port }) => port);
    const dataBytes = roomForMember(databaseBytes, "cairn").data;
    const { fsyncMillis, fileSystem } = await task(host, "tryHost", {
      ports,
      dataBytes,
      files: otherFilesIn(flags),
    });
    const speed = `an fsync on ${name} takes ${fsyncMillis.toFixed(0)} ms, and should take less than ${FSYNC_MILLIS.slow}`;
    if (fsyncMillis > FSYNC_MILLIS.max)
      throw new Refusal(`${speed}. Mount a faster disk for the member's data`);
    if (fsyncMillis > FSYNC_MILLIS.slow) print(`Warning: ${speed}. Writes will be slow.`, "warning");
    if (fileSystem === "tmpfs")
      print(`Warning: ${name} keeps the member's data in memory, and loses it at a reboot.`, "warning");
  });
  const token = randomUUID();
  const all = [...newcomers.map(({ node }) => node), ...serving];
  await onAll(all, async (node) => {
    const placesIn = (isOwn: boolean): Listener[] =>
      newcomers.filter((one) => (one.node === node) === isOwn).flatMap(({ flags }) => placesOf(flags));
    const members = serving.includes(node) ? [] : serving.flatMap(({ member }) => placesOf(member!.flags));
    const trial = { token, own: placesIn(true), callers: all.length - 1, others: placesIn(false), members };
    const links = await task(node.host, "tryLinks", trial);
    const broken = links.filter(({ problem }) => problem !== undefined);
    if (broken.length > 0)
      throw new Refusal(
        `${node.name} cannot connect to ${broken.map(({ host, port, problem }) => `${host} port ${port} (${problem})`).join(", ")}. Check the firewalls, and --address`,
      );
    const off = links.find(({ aheadMillis = 0 }) => Math.abs(aheadMillis) > CLOCK_MILLIS_MAX);
    if (off !== undefined)
      throw new Refusal(
        `the clocks of ${node.name} and ${off.host} differ by ${Math.abs(off.aheadMillis! / 1000).toFixed(1)} s: set them with NTP`,
      );
  });
  print(`Checked ${namesOf(newcomers.map(({ node }) => node))}: disks, ports and clocks are sound.`);
}

/** It copies the executable now, so that a host without the right one is refused before the first change. */
export async function setUpSteps(newcomers: readonly Newcomer[], trustOf: () => Trust): Promise<Step[]> {
  if (newcomers.length === 0) return [];
  const executables = await onAll(newcomers, ({ node }) => node.host.lendExecutable(true));
  const setUp = async (
    { node, address, flags }: Newcomer,
    executable: string,
    trust: Trust,
  ): Promise<void> => {
    const keys = await task(node.host, "prepare", { executable });
    const names = [node.name, node.hostname].filter(
      (one) => /^[a-z\d][a-z\d.-]*$/i.test(one) && /[a-z]/i.test(one),
    );
    const files = PORTS.flatMap(({ leaf, ca, prefix }, at) => {
      if (trust.ports[at] === undefined) return [];
      const { signer, trusted, commonName = flags["name"]! } = trust.ports[at];
      const hosts = new Set([address, ...names, ...(prefix === "" ? ["127.0.0.1", "localhost"] : [])]);
      const pem = memberCertificate(signer, commonName, keys[at]!, [...hosts]);
      return [
        [`${leaf}.crt`, pem],
        [`${ca}.crt`, `${trusted.map((one) => one.trim()).join("\n")}\n`],
      ];
    });
    const [client] = trust.ports;
    const login = trust.login ?? client?.commonName ?? flags["name"]!;
    if (client !== undefined)
      files.push(["client.crt", memberCertificate(client.signer, login, keys.at(-1)!, [])]);
    await task(node.host, "configure", { flags, files: Object.fromEntries(files) });
  };
  return [
    {
      text: `On ${namesOf(newcomers.map(({ node }) => node))}: install Cairn, and set up a member.`,
      details: [
        `That is ${INSTALLED}, the user ${USER}, the member's keys and certificates, ${SETTINGS} and ${UNIT}.`,
        ...newcomers.map(({ flags }) => `${flags["name"]} will serve at ${flags["advertise-client-urls"]}.`),
      ],
      async run() {
        const trust = trustOf();
        await onAll(newcomers, (one, at) => setUp(one, executables[at]!, trust));
      },
    },
  ];
}
