// Finds the address of this host's default route, which etcd advertises by default. Linux only; the error messages are
// etcd's.
import { readFileSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { unlessRefused } from "./unless-refused.ts";

export type DefaultHost = { readonly host: string } | { readonly problem: string };

/** The first address of the interface of the default route in /proc/net/route, preferring IPv4. */
export function findDefaultHost(): DefaultHost {
  let routes: string;
  try {
    routes = readFileSync("/proc/net/route", "latin1");
  } catch {
    return { problem: "default host not supported on this platform" };
  }
  const row = routes.split("\n").find((line) => line.split("\t")[1] === "00000000");
  const device = row?.split("\t")[0];
  if (device === undefined) return { problem: "could not find default route" };
  const addresses = unlessRefused(networkInterfaces)?.[device] ?? [];
  const address = addresses.find((one) => one.family === "IPv4") ?? addresses[0];
  return address === undefined ? { problem: "could not find default interface" } : { host: address.address };
}
