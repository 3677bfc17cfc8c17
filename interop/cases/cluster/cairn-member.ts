// A complete Cairn member that runs in this process, without a client port. Cases use it to inspect a member's state
// and to do what clients cannot request.
import type { Revision } from "../../../src/base/brand.ts";
import { isEtcdError } from "../../../src/base/errors.ts";
import type { PeerTlsOptions } from "../../../src/config/listening.ts";
import type { Member } from "../../../src/member/member.ts";
import type { InitialCluster } from "../../../src/member/membership/initial-cluster.ts";
import { publish } from "../../../src/member/membership/publish.ts";
import { openMember } from "../../../src/member/open/open.ts";
import { passwordThread } from "../../../src/node/auth/password-thread.ts";
import { nodeClock } from "../../../src/node/clock.ts";
import { nodeDigest } from "../../../src/node/digest.ts";
import { nodeDisk } from "../../../src/node/disk.ts";
import { ETCD_METRICS } from "../../../src/node/metrics/catalog.ts";
import { MetricsRegistry } from "../../../src/node/metrics/registry.ts";
import { nodeRandom } from "../../../src/node/random.ts";
import type { Fields, Logger } from "../../../src/ports/logger.ts";
import { Metronome } from "../../../src/ports/metronome.ts";
import { openPeerNetwork, type PeerNetwork } from "../../../src/server/peer/network.ts";
import { SIM_MEMBER_OPTIONS } from "../../../src/sim/machine.ts";
import { hashKv } from "../../../test/framework/load/fill.ts";
import type { Server } from "../../../test/framework/server.ts";

export interface CairnMemberOptions {
  readonly name: string;
  readonly dataDir: string;
  readonly peerUrl: string;
  readonly tls: PeerTlsOptions;
  readonly initialCluster: InitialCluster;
}

/** The flags of a real etcd that is to be a peer of a CairnMember. */
export function peerFlags(
  name: string,
  peerUrl: string,
  cluster: string,
  state: "new" | "existing",
): string[] {
  const own = ["--name", name, "--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl];
  return [...own, "--initial-cluster", cluster, "--initial-cluster-state", state];
}

export class CairnMember {
  readonly member: Member;
  readonly lines: string[];
  readonly network: PeerNetwork;

  private constructor(member: Member, network: PeerNetwork, lines: string[]) {
    this.member = member;
    this.network = network;
    this.lines = lines;
  }

  static async start({
    name,
    dataDir,
    peerUrl,
    tls,
    initialCluster,
  }: CairnMemberOptions): Promise<CairnMember> {
    const lines: string[] = [];
    const logger = linesLogger(lines);
    const metrics = new MetricsRegistry();
    metrics.declare(ETCD_METRICS);
    const peerUrls = [peerUrl];
    const { hostname: host, port, protocol } = new URL(peerUrl);
    const network = openPeerNetwork({
      listen: [{ address: { kind: "tcp", host, port: Number(port) }, secure: protocol === "https:" }],
      peerUrls,
      tls,
      dialTimeoutMillis: 2000,
      clock: nodeClock(),
      metronome: new Metronome(nodeClock()),
      logger,
      metrics,
      onRemoved: () => lines.push("learned that it was removed"),
    });
    await network.listen();
    const member = await openMember(
      {
        ...SIM_MEMBER_OPTIONS,
        name,
        dataDirectory: dataDir,
        peerUrls,
        catchUpEntries: initialCluster.kind === "join" ? 10 : SIM_MEMBER_OPTIONS.catchUpEntries,
        learnersMax: 2,
        initialCluster,
      },
      {
        disk: nodeDisk(),
        clock: nodeClock(),
        digest: nodeDigest(),
        random: nodeRandom(),
        passwords: passwordThread(),
        logger,
        metrics,
        lockDatabase: async () => ({ unlock: async () => {} }),
        connect: network.connect,
        onFatal: (error) => {
          throw error;
        },
      },
    );
    void publish(member.replica);
    return new CairnMember(member, network, lines);
  }

  /** HashKV at the current revision. */
  hash(): { readonly hash: number; readonly compact_revision: number; readonly hash_revision: number } {
    const { store, reader } = this.member.replica;
    const job = store.hashKv(0 as Revision);
    if (isEtcdError(job)) throw new Error(job.message);
    while (!job.step(10_000, reader));
    const { hash, compactRevision, revision } = job.result!;
    return { hash, compact_revision: compactRevision, hash_revision: revision };
  }

  async hasDataOf(etcd: Server): Promise<boolean> {
    return JSON.stringify(await hashKv(etcd)) === JSON.stringify(this.hash());
  }

  async close(): Promise<void> {
    await this.member.close();
    await this.network.close();
  }
}

function linesLogger(lines: string[]): Logger {
  const log =
    (level: string) =>
    (message: string, fields?: Fields): void => {
      const text = JSON.stringify(fields ?? {}, (_, value) =>
        typeof value === "bigint" ? `${value}` : value,
      );
      lines.push(`${level} ${message} ${text}`);
    };
  const [debug, info, warn, error] = [() => {}, log("info"), log("warn"), log("error")];
  return { debug, info, warn, error, debugEnabled: false };
}
