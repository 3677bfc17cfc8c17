// Prometheus and promtool, from Debian's package.
import { join } from "node:path";
import { buildClient, type ClientProgram } from "../process/client-program.ts";

/** The package is only unpacked, because installing it would start a service. */
const PROMETHEUS: ClientProgram = {
  folder: "prometheus",
  build: "rm -f *.deb; apt-get download $(cat packages.txt); dpkg --extract *.deb .; rm *.deb",
  run: [],
};
let unpacked: Promise<string> | undefined;

export async function prometheusProgram(name: "prometheus" | "promtool"): Promise<string> {
  unpacked ??= buildClient(PROMETHEUS);
  return join(await unpacked, "usr/bin", name);
}
