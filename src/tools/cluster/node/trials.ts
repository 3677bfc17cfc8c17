// What a host tries before it gets a member: its ports, its links and clocks, its disk, and an executable. Nothing of a
// trial stays.
import { once } from "node:events";
import * as fs from "node:fs";
import { connect, createServer, type Server } from "node:net";
import { dirname } from "node:path";
import { text } from "node:stream/consumers";
import { errorText } from "../../../base/error-text.ts";
import * as guarded from "../../../node/guarded/files.ts";
import { mountOf } from "../../../node/host/mounts.ts";
import { INSTALLED } from "../../host/procedure/install.ts";
import { Refusal, waitUntil } from "../../host/procedure/plan.ts";
import { tryProgram } from "../../host/procedure/programs.ts";
import { LOG_BYTES, lackOfRoom, volumesOf } from "../../host/procedure/room.ts";
import { DATA } from "./layout.ts";

export type Listener = { readonly host: string; readonly port: number };

export type LinkTrial = {
  /** Tells this trial's connections from those of members that look for an earlier one at this address. */
  readonly token: string;
  /** The host listens at these until `callers` hosts have connected to each. */
  readonly own: readonly Listener[];
  readonly callers: number;
  /** These have a listener of the trial, and those of `members` a member. */
  readonly others: readonly Listener[];
  readonly members: readonly Listener[];
};

/** `aheadMillis` is how far the clock of the other host is ahead at least, or behind if it is negative. */
export type Link = Listener & { readonly problem?: string | undefined; readonly aheadMillis?: number };

/** The other hosts begin their trials at about the same time. */
const LINK_SECONDS = 8;
const CONNECT_MILLIS = 2000;
const FSYNCS = 31;
const FSYNCS_MILLIS_MAX = 2000;

async function listenAt({ host, port }: Listener, server = createServer()): Promise<Server> {
  try {
    await once(server.listen(port, host), "listening");
    return server;
  } catch (error) {
    const isTaken = (error as NodeJS.ErrnoException).code === "EADDRINUSE";
    throw new Refusal(
      isTaken
        ? `something listens on its port ${port}, which "ss -ltnp" names there`
        : `it cannot listen at ${host}:${port} (${errorText(error)})`,
    );
  }
}

export async function tryLinks({ token, own, callers, others, members }: LinkTrial): Promise<Link[]> {
  let calls = 0;
  const servers = await Promise.all(
    own.map((place) =>
      listenAt(
        place,
        createServer((socket) =>
          socket
            .on("error", () => {})
            .unref()
            .once("data", (data) => {
              calls += Number(`${data}` === token);
              socket.end(`${token} ${Date.now()}`);
            }),
        ),
      ),
    ),
  );
  const called = waitUntil(
    async () => (calls < callers * own.length ? "" : undefined),
    LINK_SECONDS,
    () => {},
  );
  // The caller reports a link that has failed.
  const [links] = await Promise.all([
    Promise.all([...others.map((place) => tryLink(place, token)), ...members.map((place) => tryLink(place))]),
    called.catch(() => {}),
  ]);
  for (const server of servers) server.close();
  return links;
}

async function tryLink(place: Listener, token?: string): Promise<Link> {
  let link: Link = place;
  const attempt = async (): Promise<string | undefined> => {
    const socket = connect({ ...place, timeout: CONNECT_MILLIS });
    socket.on("timeout", () => socket.destroy(new Error("no answer")));
    try {
      await once(socket, "connect");
      link = place;
      if (token === undefined) return undefined;
      const sent = Date.now();
      socket.write(token);
      const [echo, time] = (await text(socket)).split(" ");
      if (echo !== token) throw new Error("another program answers there");
      link = {
        ...place,
        aheadMillis: Math.max(0, Number(time) - Date.now()) + Math.min(0, Number(time) - sent),
      };
    } catch (error) {
      link = { ...place, problem: (error as NodeJS.ErrnoException).code ?? errorText(error) };
    } finally {
      socket.destroy();
    }
    return link.problem;
  };
  await waitUntil(attempt, LINK_SECONDS, () => {}).catch(() => {});
  return link;
}

export type HostTrial = {
  readonly ports: readonly number[];
  readonly dataBytes: number;
  /** Files that the member's flags name. */
  readonly files: readonly string[];
};

/** The executable, and its former one during an upgrade. */
const PROGRAM_BYTES = 400_000_000;

/** Throws a Refusal if the host cannot take a member. Otherwise it returns the median of its fsyncs. */
export async function tryHost({ ports, dataBytes, files }: HostTrial) {
  for (const port of ports) await once((await listenAt({ host: "0.0.0.0", port })).close(), "close");
  const missing = files.find((path) => !fs.existsSync(path));
  if (missing !== undefined)
    throw new Refusal(`it lacks ${missing}, which the other members use: copy that there`);
  const [data, programs] = [DATA, dirname(INSTALLED)].map((dataDirectory) => ({
    dataDirectory,
    walDirectory: "",
  }));
  const isShared =
    fs.statSync(volumesOf(data!).data.path).dev === fs.statSync(volumesOf(programs!).data.path).dev;
  const lack =
    lackOfRoom(data!, { data: dataBytes + (isShared ? PROGRAM_BYTES : 0), log: LOG_BYTES }) ??
    lackOfRoom(programs!, { data: PROGRAM_BYTES / 2, log: 0 });
  if (lack !== undefined) throw new Refusal(`${lack}. Free some space or enlarge the volume`);
  const fixed = [volumesOf(programs!).data.path, "/etc", "/usr/local/bin"].find(
    (path) => mountOf(path)?.readOnly,
  );
  if (fixed !== undefined) throw new Refusal(`${fixed} is on a read-only file system`);
  if (mountOf(volumesOf(programs!).data.path)?.noExec)
    throw new Refusal(`${dirname(INSTALLED)} is on a file system with noexec`);
  const { path } = volumesOf(data!).data;
  return { fsyncMillis: medianFsync(path), fileSystem: mountOf(path)?.type };
}

function medianFsync(directory: string): number {
  const [path, times, began] = [
    `${directory}/.cairn-trial-${process.pid}`,
    [] as number[],
    performance.now(),
  ];
  try {
    const fd = guarded.openSync(path, "wx", 0o600);
    guarded.unlinkSync(path);
    while (times.length < FSYNCS && performance.now() - began < FSYNCS_MILLIS_MAX) {
      fs.writeSync(fd, Buffer.alloc(4096));
      const start = performance.now();
      fs.fsyncSync(fd);
      times.push(performance.now() - start);
    }
    fs.closeSync(fd);
  } catch (error) {
    throw new Refusal(`${directory} cannot store a member's data (${errorText(error)})`);
  }
  return times.sort((a, b) => a - b)[times.length >> 1]!;
}

/** Returns the release of a lent executable. It is tried where it would run, because other places may have noexec. */
export async function tryExecutable({ path }: { readonly path: string }) {
  const part = `${dirname(INSTALLED)}/.part-${process.pid}`;
  try {
    const bytes = guarded.readFileSync(path, PROGRAM_BYTES);
    guarded.writeNewFile(part, bytes, 0o700);
    const said = await tryProgram([part, "--as=cairn", "version"]);
    const release = said.ok ? /^Cairn Version: (\S+)/m.exec(said.output)?.[1] : undefined;
    const why = said.ok
      ? "it is not Cairn"
      : said.problem.replace(/^.*? failed: /, "").replaceAll(part, "it");
    if (release === undefined) throw new Refusal(`${path} does not run there: ${why}`);
    return { release, isInstalled: bytes.equals(guarded.readFileSync(INSTALLED, PROGRAM_BYTES)) };
  } catch (error) {
    throw error instanceof Refusal
      ? error
      : new Refusal(`${path} cannot be copied to ${dirname(part)} (${errorText(error)})`);
  } finally {
    guarded.rmSync(part, { force: true });
  }
}
