// The Transport of a member on a real network: its peers by id, and unknown members that have connected. Messages are
// sent in one write per stream before `send` returns.
import type { MemberId } from "../../base/brand.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { type Message, NONE } from "../../core/raft/message.ts";
import type { SnapshotBody, Transport } from "../../member/network/transport.ts";
import { PEER_URLS_BYTES_MAX, REMOTES_MAX } from "./limits.ts";
import { messageTypeName, Peer, type PeerContext, Remote } from "./peer.ts";

export class HttpTransport implements Transport {
  readonly #peers = new Map<MemberId, Peer>();
  readonly #remotes = new Map<MemberId, Remote>();
  /** Peers added before `start`. */
  readonly #pending = new Map<MemberId, readonly string[]>();
  readonly #unflushed = new Set<Peer>();
  #context: PeerContext | undefined = undefined;
  #closed = false;

  get isClosed(): boolean {
    return this.#closed;
  }

  /** Called when the member exists: dials the peers. */
  start(context: PeerContext): void {
    this.#context = context;
    for (const [id, urls] of this.#pending) this.addPeer(id, urls);
    this.#pending.clear();
  }

  send(messages: readonly Message[]): void {
    for (let i = 0; i < messages.length; i++) {
      const message = messages[i]!;
      if (message.to === NONE) continue;
      const peer = this.#peers.get(message.to);
      if (peer === undefined) {
        this.#sendToRemote(message);
      } else {
        peer.send(message);
        this.#unflushed.add(peer);
      }
    }
    for (const peer of this.#unflushed) peer.flush();
    this.#unflushed.clear();
  }

  #sendToRemote(message: Message): void {
    const remote = this.#remotes.get(message.to);
    if (remote !== undefined) {
      remote.send(message);
      return;
    }
    const logger = this.#context?.logger;
    if (logger?.debugEnabled !== true) return;
    logger.debug("ignored message send request; unknown remote peer target", {
      type: messageTypeName(message.type),
      "unknown-target-peer-id": hexId(message.to),
    });
  }

  sendSnapshot(message: Message, body: SnapshotBody): void {
    const peer = this.#peers.get(message.to);
    if (peer !== undefined) {
      peer.sendSnapshot(message, body);
      return;
    }
    body.close();
    const receiver = this.#context?.receiver;
    // Reports in a microtask, because the current call may come from raft.
    if (!this.#closed) queueMicrotask(() => receiver?.reportSnapshot(message.to, true));
  }

  addPeer(id: MemberId, peerUrls: readonly string[]): void {
    const context = this.#context;
    if (this.#closed || this.#peers.has(id) || peerUrls.length === 0) return;
    if (context === undefined) {
      this.#pending.set(id, [...peerUrls]);
      return;
    }
    this.#remotes.get(id)?.stop();
    this.#remotes.delete(id);
    const urls = [...peerUrls];
    this.#peers.set(id, new Peer(id, urls, context));
    context.logger.info("added remote peer", {
      "local-member-id": hexId(context.introduction.localId),
      "remote-peer-id": hexId(id),
      "remote-peer-urls": urls,
    });
  }

  updatePeer(id: MemberId, peerUrls: readonly string[]): void {
    if (peerUrls.length === 0) return;
    if (this.#pending.has(id)) this.#pending.set(id, [...peerUrls]);
    const peer = this.#peers.get(id);
    if (peer === undefined || this.#context === undefined) return;
    peer.update([...peerUrls]);
    this.#context.logger.info("updated remote peer", {
      "local-member-id": hexId(this.#context.introduction.localId),
      "updated-remote-peer-id": hexId(id),
      "updated-remote-peer-urls": peerUrls,
    });
  }

  removePeer(id: MemberId): void {
    this.#pending.delete(id);
    this.#remotes.get(id)?.stop();
    this.#remotes.delete(id);
    const peer = this.#peers.get(id);
    const context = this.#context;
    if (context === undefined) return;
    context.metrics.forget(id);
    const fields = {
      "local-member-id": hexId(context.introduction.localId),
      "removed-remote-peer-id": hexId(id),
    };
    if (peer === undefined) {
      context.logger.warn("skipped removing already removed peer", fields);
      return;
    }
    peer.stop();
    this.#peers.delete(id);
    this.#unflushed.delete(peer);
    context.logger.info("removed remote peer", fields);
  }

  /**
   * Adds a member of our cluster that has connected but is not in our configuration yet, so that messages can be sent
   * to its announced URLs (comma-separated).
   */
  addRemote(id: MemberId, peerUrls: string): void {
    const context = this.#context;
    if (this.#closed || context === undefined || this.#peers.has(id) || this.#remotes.has(id)) return;
    if (id === context.introduction.localId || this.#remotes.size >= REMOTES_MAX) return;
    if (peerUrls.length > PEER_URLS_BYTES_MAX) return;
    const urls = peerUrls
      .split(",")
      .map((url) => url.trim())
      .filter((url) => /^(https?|unixs?):\/\/[^/]/.test(url));
    if (urls.length === 0 || context.receiver.isRemoved(id)) return;
    this.#remotes.set(id, new Remote(id, urls, context));
    context.logger.info("added new remote peer", {
      "local-member-id": hexId(context.introduction.localId),
      "remote-peer-id": hexId(id),
      "remote-peer-urls": urls,
    });
  }

  peer(id: MemberId): Peer | undefined {
    return this.#peers.get(id);
  }

  activeSince(id: MemberId): number | undefined {
    return this.#peers.get(id)?.activeSince;
  }

  async close(): Promise<void> {
    this.#closed = true;
    for (const remote of this.#remotes.values()) remote.stop();
    for (const peer of this.#peers.values()) peer.stop();
    this.#remotes.clear();
    this.#peers.clear();
    this.#pending.clear();
    this.#context?.dialer.close();
  }
}
