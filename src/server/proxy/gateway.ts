// `etcd gateway start`: passes TCP connections on to the cluster's endpoints. Messages, exit codes and checks are those
// of etcd's gateway.go.

import { errorText } from "../../base/error-text.ts";
import { goQuote } from "../../base/go/quote.ts";
import { splitHostPort } from "../../base/host-port.ts";
import type { CommandSpec, Invocation, Output } from "../../cli/command.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { duration } from "../../cli/specs.ts";
import { nameResolver } from "../../node/dns/resolver.ts";
import { createLogger, DEFAULT_LOGGING, type NodeLogger } from "../../node/logger/logger.ts";
import { bindAddresses } from "../../node/net/socket-address.ts";
import { notifySystemd } from "../../node/process/sd-notify.ts";
import { handleSignals, handleUncaught } from "../../node/process/signals.ts";
import { discover, type Target } from "./discover.ts";
import { TcpProxy } from "./tcp-proxy.ts";

/** etcd waits this long if the delay is 0. */
const RETRY_MILLIS_DEFAULT = 5 * 60_000;

export const GATEWAY: CommandSpec = {
  use: "gateway <subcommand>",
  short: "gateway related command",
  commands: [
    {
      use: "start",
      short: "start the gateway",
      flags: [
        {
          name: "listen-addr",
          kind: "string",
          value: "127.0.0.1:23790",
          usage: "listen address",
        },
        { name: "discovery-srv", kind: "string", usage: "DNS domain used to bootstrap initial cluster" },
        {
          name: "discovery-srv-name",
          kind: "string",
          usage: "service name to query when using DNS discovery",
        },
        { name: "insecure-discovery", kind: "bool", usage: "accept insecure SRV records" },
        {
          name: "trusted-ca-file",
          kind: "string",
          usage:
            "path to the client server TLS CA file for verifying the discovered endpoints when discovery-srv is provided.",
        },
        {
          name: "endpoints",
          kind: "stringSlice",
          value: ["127.0.0.1:2379"],
          usage: "comma separated etcd cluster endpoints",
        },
        duration("retry-delay", "duration of delay before retrying failed endpoints", 60),
      ],
      run: startGateway,
    },
  ],
};

/** Exits with code 1 and etcd's error message. */
function refuse(output: Output, text: string): never {
  output.out(text);
  return process.exit(1);
}

async function startGateway({ flags, output }: Invocation): Promise<void> {
  const logger = createLogger(DEFAULT_LOGGING, "server/proxy/gateway.ts");
  handleUncaught(logger);
  logger.info("Running: ", { args: process.argv.slice(1) });
  const targets = await targetsOf(flags, output, logger);
  const listenAddress = flags.string("listen-addr");
  const listen = splitHostPort(listenAddress);
  if (listen.problem !== undefined)
    return refuse(output, `failed to validate listen address: ${listenAddress}\n`);
  const own = await addressesOf(listen.host);
  if (own === undefined) return refuse(output, `failed to resolve listen host: ${listen.host}\n`);
  for (const { host, port } of targets) {
    const addresses = await addressesOf(host);
    if (addresses === undefined) return refuse(output, `failed to resolve endpoint host: ${host}\n`);
    const same = port === listen.port ? addresses.find((address) => own.includes(address)) : undefined;
    if (same === undefined) continue;
    const where = `${host}:${port}->${same}:${port}`;
    const text = `SRV or endpoint (${where}) should not resolve to the gateway listen addr (${listenAddress})\n`;
    return refuse(output, text);
  }
  if (targets.length === 0) return refuse(output, "no endpoints found\n");
  const retryMillis = flags.durationMillis("retry-delay") || RETRY_MILLIS_DEFAULT;
  const proxy = new TcpProxy({ targets, retryMillis, logger });
  const [address] = await bindAddresses(listen.host, async () => own);
  await proxy.listen(address!, listen.port).catch((error: unknown) => {
    output.err(`${errorText(error)}\n`);
    process.exit(1);
  });
  notifySystemd(logger);
  handleSignals(logger, async () => proxy.close());
}

async function targetsOf(flags: FlagSet, output: Output, logger: NodeLogger): Promise<readonly Target[]> {
  const found = await discover({
    domain: flags.string("discovery-srv"),
    serviceName: flags.string("discovery-srv-name"),
    trustedCaFile: flags.string("trusted-ca-file"),
    insecure: flags.bool("insecure-discovery"),
    logger,
  }).catch((error: unknown) => {
    output.err(`${errorText(error)}\n`);
    return process.exit(1);
  });
  if (found.length > 0) return found.map(({ target }) => target);
  return flags.strings("endpoints").map((endpoint) => {
    const address = withoutScheme(endpoint);
    const parsed = splitHostPort(address);
    if (parsed.problem !== undefined) return refuse(output, `error parsing endpoint ${goQuote(address)}`);
    return { host: parsed.host, port: parsed.port, priority: 0, weight: 0 };
  });
}

function withoutScheme(endpoint: string): string {
  return /^[a-z][a-z0-9+.-]*:\/\/([^/?#]+)/i.exec(endpoint)?.[1] ?? endpoint;
}

/** All addresses of a host; undefined if it has none. Go resolves an empty host to nothing. */
async function addressesOf(host: string): Promise<readonly string[] | undefined> {
  if (host === "") return undefined;
  try {
    return await nameResolver.addresses(host);
  } catch {
    return undefined;
  }
}
