// DNS discovery (--discovery-srv): finds the members in the SRV records `_etcd-server-ssl._tcp` (https) and
// `_etcd-server._tcp` (http). As in etcd, the entry that matches this member's advertised URL gets this member's name,
// and the other entries are named by number.

import { errorText } from "../../base/error-text.ts";
import { joinHostPort } from "../../base/host-port.ts";
import { canonicalIp } from "../../base/ip-address.ts";
import type { DnsRecord } from "../../node/dns/question.ts";
import { byteOrder } from "../../node/metrics/format.ts";
import { type EndpointUrl, urlTexts } from "../../node/net/urls.ts";
import type { Logger } from "../../ports/logger.ts";

export type SrvNames = {
  /** Returns the records of `_service._tcp.domain`; rejects if there are none. */
  resolveSrv(name: string): Promise<readonly DnsRecord[]>;
  lookup(hostname: string): Promise<string>;
};

export type SrvQuestion = {
  readonly domain: string;
  /** --discovery-srv-name; "" for none. */
  readonly serviceName: string;
  readonly name: string;
  readonly advertisePeerUrls: readonly EndpointUrl[];
};

/** Pairs `name=url`, or an error if there are none. */
export type SrvResult = { readonly pairs: readonly string[]; readonly error: string };

export async function membersFromSrv(
  question: SrvQuestion,
  names: SrvNames,
  logger: Logger,
): Promise<SrvResult> {
  const suffix = question.serviceName === "" ? "" : `-${question.serviceName}`;
  const pairs: string[] = [];
  const errors: string[] = [];
  for (const [scheme, base] of [
    ["https", "etcd-server-ssl"],
    ["http", "etcd-server"],
  ] as const) {
    const service = `${base}${suffix}`;
    const result = await lookUp(question, scheme, service, names);
    pairs.push(...result.pairs);
    if (result.error !== "") errors.push(result.error);
    logger.info(`get cluster for ${base} SRV`, {
      "service-scheme": scheme,
      "service-name": service,
      "server-name": question.name,
      "discovery-srv": question.domain,
      "advertise-peer-urls": urlTexts(question.advertisePeerUrls),
      "found-cluster": pairs,
      ...(result.error === "" ? {} : { error: result.error }),
    });
  }
  return { pairs, error: errors.join("\n") };
}

async function lookUp(
  question: SrvQuestion,
  scheme: "http" | "https",
  service: string,
  names: SrvNames,
): Promise<SrvResult> {
  const own = new Map<string, EndpointUrl>();
  try {
    for (const url of question.advertisePeerUrls)
      own.set(`${await addressOf(url.hostname, names)} ${url.port}`, url);
  } catch (error) {
    return { pairs: [], error: errorText(error) };
  }
  let problem = "";
  const pairs: string[] = [];
  let anonymous = 0;
  try {
    for (const record of sorted(await names.resolveSrv(`_${service}._tcp.${question.domain}`))) {
      const host = record.name.replace(/\.$/, "");
      let address: string;
      try {
        address = await addressOf(host, names);
      } catch (error) {
        problem = errorText(error);
        continue;
      }
      const url = `${scheme}://${joinHostPort(host, record.port)}`;
      const mine = own.get(`${address} ${record.port}`);
      const name = mine === undefined ? String(anonymous++) : question.name;
      if (mine === undefined || mine.scheme === scheme) pairs.push(`${name}=${url}`);
      else
        problem = `bootstrap at ${url} from DNS for ${service} has scheme mismatch with expected peer ${mine.text}`;
    }
  } catch (error) {
    problem = errorText(error);
  }
  if (pairs.length > 0 || problem === "") return { pairs, error: "" };
  return { pairs: [], error: `error querying DNS SRV records for _${service} ${problem}` };
}

async function addressOf(host: string, names: SrvNames): Promise<string> {
  const address = await names.lookup(host);
  return canonicalIp(address) ?? address;
}

/**
 * Sorts by priority, then weight. The order is deterministic, whereas Go shuffles records of equal priority.
 */
function sorted(records: readonly DnsRecord[]): DnsRecord[] {
  return [...records].sort(
    (a, b) => a.priority - b.priority || b.weight - a.weight || byteOrder(a.name, b.name) || a.port - b.port,
  );
}
