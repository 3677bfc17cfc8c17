// Opens the peer network on the configured peer URLs. The network must open before the member, because a joining member
// first queries its peers.

import { assert } from "../../base/assert.ts";
import { errorText } from "../../base/error-text.ts";
import type { Config } from "../../config/config.ts";
import { peerSettings } from "../../config/listening.ts";
import { nodeClock } from "../../node/clock.ts";
import type { NodeLogger } from "../../node/logger/logger.ts";
import type { MetricsRegistry } from "../../node/metrics/registry.ts";
import { parseUrl, urlTexts } from "../../node/net/urls.ts";
import { openPeerNetwork, type PeerNetwork, type PeerNetworkOptions } from "../peer/network.ts";
import { warnOfOpenPeerPort } from "./peer-exposure.ts";
import { cannotStartFor } from "./start-error.ts";

type Hooks = Pick<PeerNetworkOptions, "onRemoved" | "audit" | "metronome">;

/**
 * Returns the network, and the configuration with the peer URLs that are in use. Rejects if an address or the TLS files
 * cannot be used; nothing is left open then.
 */
export async function openPeers(
  given: Config,
  logger: NodeLogger,
  metrics: MetricsRegistry,
  hooks: Hooks,
): Promise<{ peers: PeerNetwork; config: Config }> {
  try {
    return { peers: await listen(given, logger, metrics, hooks), config: given };
  } catch (error) {
    if (!given.mayChoosePeerPort || !errorText(error).endsWith("address already in use")) throw error;
  }
  const peers = await listen(withPeerPort(given, 0), logger, metrics, hooks);
  const config = withPeerPort(given, peers.ports[0]!);
  peers.peerUrls = urlTexts(config.advertisePeerUrls);
  logger.info("the default peer port is in use; using a free port", { "peer-urls": peers.peerUrls });
  return { peers, config };
}

function withPeerPort(config: Config, port: number): Config {
  const url = parseUrl(`http://localhost:${port}`);
  assert(url.ok, "a URL with a port is valid");
  return { ...config, listenPeerUrls: [url.value], advertisePeerUrls: [url.value] };
}

async function listen(
  config: Config,
  logger: NodeLogger,
  metrics: MetricsRegistry,
  hooks: Hooks,
): Promise<PeerNetwork> {
  const settings = await peerSettings(config, logger);
  const own = { clock: nodeClock(), logger: logger.named("server/peer/network.ts"), metrics, ...hooks };
  let network: PeerNetwork;
  try {
    network = openPeerNetwork({ ...settings, ...own });
  } catch (error) {
    return cannotStartFor("discovery failed", error);
  }
  await network.listen();
  warnOfOpenPeerPort(config, own.logger);
  return network;
}
