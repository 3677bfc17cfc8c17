// Derives the unit of a trial from a member's unit. It keeps every setting that it does not know, so that a sandbox
// setting of a newer systemd is tried too, and drops those that act on anything of the real member.
import type { Setting } from "../../host/settings/units.ts";

const DROPPED = [
  /^Exec(Condition|Start|Reload|Stop)/,
  // systemd would change the owner of these, or delete them when the trial ends.
  /^((Runtime|State|Cache|Logs|Configuration|Working)Directory|PIDFile|RemoveIPC)/,
  /^(Restart|RemainAfterExit|Timeout|Runtime|Watchdog|StartLimit|SuccessExitStatus|\w+Action$|\w*Kill|SendSIG)/,
  /^(Type|BusName|Sockets|OpenFile|Standard|TTY|Utmp)/,
  // These allow the member's real addresses, which are the same for both servers. The trial has others.
  /^(IPAddress|IP\w+FilterPath|SocketBind|RestrictNetworkInterfaces|PrivateNetwork|NetworkNamespacePath|NFTSet)/,
];

export type Subject = {
  /** The absolute path of Cairn's `etcd`. */
  readonly program: string;
  /** The unit's [Service] section, in order. */
  readonly settings: readonly Setting[];
  /** The names of the unit's environment variables. */
  readonly variables: readonly string[];
};

/** The text of a unit that runs a member with the settings in /run/NAME/config.json, for at most twice `seconds`. */
export function trialUnit({ program, settings, variables }: Subject, name: string, seconds: number): string {
  const notifies = settings.findLast(([key]) => key === "Type")?.[1].startsWith("notify");
  const kept = settings
    .filter(([key]) => !DROPPED.some((pattern) => pattern.test(key)))
    // Such a path may exist only while the real unit runs.
    .map(([key, value]) => `${key}=${key === "ReadWritePaths" ? value.replace(/(^|\s)\//g, "$1-/") : value}`);
  const unset = new Set(["ETCD_CONFIG_FILE", ...variables.filter((each) => each.startsWith("ETCD_"))]);
  return `[Unit]
Description=Trial of Cairn by cairn member switch
[Service]
${kept.join("\n")}
Type=${notifies ? "notify" : "simple"}
ExecStart=${program} --config-file=/run/${name}/config.json
UnsetEnvironment=${[...unset].join(" ")}
RuntimeDirectory=${name}
StateDirectory=${name}
StandardOutput=file:/run/${name}.log
StandardError=inherit
LimitCORE=0
KillSignal=SIGKILL
TimeoutStartSec=${seconds}
RuntimeMaxSec=${seconds}
`;
}
