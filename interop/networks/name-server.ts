// A DNS server whose responses can be delayed. It replaces the resolver's configuration, so it must only run in a sandbox.
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { mustRun } from "../../test/framework/process/command.ts";

const HEADER_BYTES = 12;
const TYPE_A = 1;
const NAME_ERROR = 3;
/** A pointer to the question's name, type A, class IN, a TTL of 5 s, and the length of an address (RFC 1035). */
const RECORD_HEAD = [0xc0, HEADER_BYTES, 0, TYPE_A, 0, 1, 0, 0, 0, 5, 0, 4];

export class NameServer {
  /** The IPv4 address of each name. */
  readonly addresses = new Map<string, string>();
  delayMillis = 0;

  async listen(address: string, dir: string): Promise<void> {
    const socket = createSocket("udp4", (query, sender) => {
      setTimeout(() => socket.send(this.#respond(query), sender.port, sender.address), this.delayMillis);
    });
    await once(socket.bind(53, address), "listening");
    const files = { "resolv.conf": `nameserver ${address}\n`, "nsswitch.conf": "hosts: files dns\n" };
    for (const [name, text] of Object.entries(files)) {
      writeFileSync(join(dir, name), text);
      await mustRun(["mount", "--bind", join(dir, name), join("/etc", name)]);
    }
  }

  #respond(query: Buffer): Buffer {
    const labels: string[] = [];
    let at = HEADER_BYTES;
    for (; query[at]! > 0; at += 1 + query[at]!)
      labels.push(query.toString("latin1", at + 1, at + 1 + query[at]!));
    const address = this.addresses.get(labels.join(".").toLowerCase());
    const hasRecord = address !== undefined && query.readUInt16BE(at + 1) === TYPE_A;
    const flags = [0x85, 0x80 | (address === undefined ? NAME_ERROR : 0)];
    const counts = [0, 1, 0, Number(hasRecord), 0, 0, 0, 0];
    const record = hasRecord ? [...RECORD_HEAD, ...address.split(".").map(Number)] : [];
    const [id, question] = [query.subarray(0, 2), query.subarray(HEADER_BYTES, at + 5)];
    return Buffer.from([...id, ...flags, ...counts, ...question, ...record]);
  }
}
