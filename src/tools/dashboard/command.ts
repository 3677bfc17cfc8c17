// Runs `cairn dashboard` until it is interrupted. The printed link includes an access token whenever the dashboard
// grants more access than a visitor would otherwise have.
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, createServer, type Server } from "node:net";
import { errorText } from "../../base/error-text.ts";
import { MEMORY_LIMITS } from "../../base/held-memory.ts";
import { joinHostPort } from "../../base/host-port.ts";
import { InputAccount } from "../../base/input-account.ts";
import type { Invocation } from "../../cli/command.ts";
import { credentialsOf } from "../../cli/connection/context.ts";
import { readKeyPair } from "../../cli/connection/tls-files.ts";
import { ExitError } from "../../cli/exit.ts";
import { currentTls, type TlsOptions } from "../../client/transport/secure-context.ts";
import { firstAddress } from "../../node/dns/resolver.ts";
import { commandContainment, containServer } from "../../node/net/containment.ts";
import { TlsAcceptor } from "../../node/tls/acceptor.ts";
import { plainPem } from "../../node/x509/pem.ts";
import { askedTarget } from "../doctor/command.ts";
import { type Asked, type Found, findOnMachine, findTarget } from "../doctor/observe/target.ts";
import { Dashboard } from "./server/dashboard.ts";
import { remoteSource } from "./server/source.ts";

type Flags = Invocation["flags"];
type Cluster = { readonly found: Found; readonly backupUrl: string };

export async function runDashboard({ flags, output }: Invocation): Promise<void> {
  const clusters = [...(await clustersOf(flags))];
  const sources = clusters.map(([name, { found, backupUrl }]) => remoteSource(name, found, backupUrl));
  const isSecure = flags.string("listen-cert") + flags.string("listen-key") !== "";
  const keyPair = isSecure ? keyPairOf(flags) : undefined;
  const listener = await listenerOf(flags.string("listen"));
  const { address, port } = listener.address() as AddressInfo;
  const isLoopback = address === "::1" || address.startsWith("127.");
  const lendsRights = clusters.some(
    ([
      ,
      {
        found: { files, auth, target },
      },
    ]) =>
      files.cert !== "" ||
      auth.username !== undefined ||
      target.endpoints.some((url) => url.startsWith("unix")),
  );
  const token = isLoopback && !lendsRights ? "" : randomBytes(24).toString("base64url");
  const writable = flags.bool("allow-writes");
  const dashboard = new Dashboard({
    sources,
    writable,
    forbidsSecrets: flags.bool("forbid-secrets"),
    token,
    hosts: flags.strings("host-whitelist"),
  });
  const server = keyPair ? secureServer(keyPair, dashboard.server) : dashboard.server;
  containServer(server, commandContainment("dashboard"));
  await once(server.listen(listener), "listening");
  const interrupted = Promise.race(["SIGINT", "SIGTERM", "disconnect"].map((event) => once(process, event)));
  if (!isLoopback && !isSecure)
    output.err("Warning: values and passwords are sent unencrypted. Set --listen-cert and --listen-key.\n");
  const host = joinHostPort(address.replace(/^(0\.0\.0\.0|::)$/, "localhost"), `${port}`);
  const link = `${isSecure ? "https" : "http"}://${host}/${token === "" ? "" : `#token=${token}`}`;
  const names = sources.map(({ name }) => name).join(", ");
  output.out(
    `Serving the dashboard for ${names} (${writable ? "writes allowed" : "read-only"}). Press Ctrl-C to stop.\n\n  ${link}\n\n`,
  );
  await interrupted;
  // An open channel to the parent would keep this process running.
  if (process.connected) process.disconnect?.();
  if (isSecure) server.close();
  await dashboard.close();
}

/** Binds the address first, because the token depends on it. */
async function listenerOf(text: string): Promise<Server> {
  // `cairn lab dashboard` sends a socket of the host's network into the lab's network.
  if (text === "parent" && process.connected) return (await once(process, "message"))[1];
  const [, host, port] = /^(?:http:\/\/)?\[?([^/\]]*)\]?:(\d+)$/.exec(text) ?? [];
  if (port === undefined) throw new ExitError(2, "--listen must be HOST:PORT, such as 127.0.0.1:2390");
  try {
    const listener = createServer().listen(Number(port), await firstAddress(host || "127.0.0.1"));
    await once(listener, "listening");
    return listener;
  } catch (error) {
    throw new ExitError(1, `${errorText(error)}: check --listen`);
  }
}

function keyPairOf(flags: Flags): TlsOptions {
  try {
    const [certFile, keyFile] = [flags.string("listen-cert"), flags.string("listen-key")];
    return { ...readKeyPair(certFile, keyFile), certFile, keyFile };
  } catch (error) {
    throw new ExitError(1, `${errorText(error)}: check --listen-cert and --listen-key`);
  }
}

/** Creates the TLS listener. The server of node:tls is not used, because it runs all waiting handshakes in one turn. */
function secureServer(keyPair: TlsOptions, http: Server): Server {
  let loaded = keyPair;
  const blocksOf = ({ cert = "", key = "" }: TlsOptions) => ({ cert: plainPem(cert), key: plainPem(key) });
  const tls = {
    secureContextOptions: blocksOf(loaded),
    generation: 1,
    refresh: (): void => {
      const current = currentTls(keyPair);
      if (current === loaded) return;
      loaded = current;
      tls.secureContextOptions = blocksOf(loaded);
      tls.generation++;
    },
    requiresClientCertificate: false,
    screen: () => undefined,
  };
  const acceptor = new TlsAcceptor({
    tls,
    protocols: ["http/1.1"],
    account: new InputAccount(() => MEMORY_LIMITS.unfinishedBytesMax),
    onSecure: (socket) => http.emit("connection", socket),
    onFailure: () => {},
  });
  return createServer({ noDelay: true }, (socket) => acceptor.accept(socket));
}

async function clustersOf(flags: Flags): Promise<Map<string, Cluster>> {
  const shared = await askedTarget(flags);
  const named = flags.strings("cluster");
  const clusters = new Map<string, Cluster>();
  const backupUrl = flags.string("backup-url");
  const hasUnnamed = named.length === 0 || flags.changed("endpoints");
  // Reject an ambiguous --backup-url, so that a backup is never shown for the wrong cluster.
  if (backupUrl !== "" && !hasUnnamed)
    throw new ExitError(
      2,
      "--backup-url applies only to --endpoints: add backup=URL to the --cluster instead",
    );
  if (hasUnnamed) {
    const found = await findOnMachine(shared);
    clusters.set(found.target.endpoints[0]!.replace(/^https?:\/\//, ""), { found, backupUrl });
  }
  for (const text of named) {
    const [, name, rest] = /^([^=,]+)=(.+)$/.exec(text) ?? [];
    if (name === undefined) throw new ExitError(2, "--cluster must be NAME=URL, such as test=127.0.0.1:2379");
    if (clusters.has(name)) throw new ExitError(2, `two clusters are named ${name}: rename one`);
    clusters.set(name, await namedCluster(name, rest!.split(","), shared));
  }
  return clusters;
}

async function namedCluster(name: string, parts: readonly string[], shared: Asked): Promise<Cluster> {
  const files = { ...shared.files };
  const endpoints: string[] = [];
  let { auth } = shared;
  let backupUrl = "";
  for (const part of parts.filter(Boolean)) {
    const [, option, value = ""] = /^([^=]*)=(.*)$/.exec(part) ?? [];
    if (option === undefined) endpoints.push(part);
    else if (option === "cacert" || option === "cert" || option === "key") files[option] = value;
    else if (option === "user") auth = await credentialsOf(value, "", `Password for ${name}: `);
    else if (option === "backup") backupUrl = value;
    else
      throw new ExitError(
        2,
        `--cluster ${name} has no option "${option}": use cacert, cert, key, user or backup`,
      );
  }
  if (endpoints.length === 0) throw new ExitError(2, `--cluster ${name} needs a URL`);
  const found = findTarget({ ...shared, endpoints, files, auth, foundBy: "--cluster", metricsUrls: [] });
  return { found, backupUrl };
}
