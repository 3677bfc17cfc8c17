// The help texts: etcd's usage summary, which goes to stderr and also follows an invalid flag, and the list of flags by
// section, which goes to stdout.
import { CAIRN_VERSION, SERVER_VERSION } from "../base/version.ts";
import { describeGates } from "./feature-gates.ts";
import { FLAGS, type FlagDefinition } from "./flag-table.ts";

export function usageText(): string {
  return `Usage:

  etcd [flags]
    Start an etcd server.

  etcd --version
    Show the version of etcd.

  etcd -h | --help
    Show this help.

  etcd --config-file
    Path of a configuration file; all other flags and the environment are then ignored.
    Durations in the file are integers in nanoseconds (600000000000 for 10m): forms such as "10m" are for the
    command line only.

  etcd gateway
    Run the TCP gateway in front of a cluster: etcd gateway start --help

  etcd grpc-proxy
    Run the gRPC proxy in front of a cluster: etcd grpc-proxy start --help

  This is Cairn ${CAIRN_VERSION}, a server compatible with etcd ${SERVER_VERSION}. Every flag is also an environment variable:
  --data-dir is ETCD_DATA_DIR. The --experimental-* flags of etcd 3.6 still work.

`;
}

export function helpText(): string {
  let text = "";
  let section = "";
  for (const flag of FLAGS) {
    if (flag.section === "") continue;
    if (flag.section !== section) {
      section = flag.section;
      text += `\n${section === "Unsafe" ? "Unsafe feature" : section}:\n`;
    }
    text += flagHelp(flag);
  }
  return `${text}\nThe unsafe flags break guarantees of the consensus protocol. Do not use them with data that you need.\n`;
}

function flagHelp(flag: FlagDefinition): string {
  const shown = flag.shown ?? flag.default;
  let text = `  --${flag.name} '${shown}'\n    ${flag.usage}\n`;
  if (flag.kind === "gates") for (const gate of describeGates()) text += `    ${gate}\n`;
  return text;
}
