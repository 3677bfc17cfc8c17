// Reads a unit as systemd would, as far as the units of these tests need it. It must not use Cairn's reader, because a
// unit that both misread in the same way would go unnoticed.
import { existsSync, readdirSync, readFileSync } from "node:fs";

export type Service = {
  readonly argv: readonly string[];
  readonly variables: Readonly<Record<string, string>>;
  readonly user: string | undefined;
  /** Undefined unless the unit restarts a member that has exited with this code. */
  restartMillis(code: number): number | undefined;
};

const DROP_INS = "/etc/systemd/system/etcd.service.d";

/**
 * The part of an imitated `systemctl` that runs the trial unit of `cairn member switch`, without its user and sandbox.
 * The data goes to /run, because a machine may share /var/lib with the host.
 */
export const TRIAL_UNITS = `name=$(basename -- "\${!#}" .service); run=/run/$name
if [[ $name = cairn-trial-* ]]; then
  case $1 in
    start)
      sed -i s,/var/lib/,/run/, $run/config.json
      setsid timeout -s KILL 120 $(sed -n s/^ExecStart=//p /run/systemd/system/$name.service) &> $run.log &
      echo $! > $run/pid ;;
    show) kill -0 $(< $run/pid) && echo ActiveState=active || echo ActiveState=failed ;;
    stop) kill -KILL -- -$(< $run/pid) ;;
  esac
  exit
fi`;

/** The text of etcd.service and its drop-ins, on the machine whose files are below `root`. */
export function unitText(root: string): string {
  const unit = ["/etc", "/usr/lib"]
    .map((top) => `${root}${top}/systemd/system/etcd.service`)
    .find(existsSync)!;
  const names = existsSync(root + DROP_INS) ? readdirSync(root + DROP_INS).sort() : [];
  const dropIns = names
    .filter((name) => /^\w.*\.conf$/.test(name))
    .map((name) => `${root}${DROP_INS}/${name}`);
  return [unit, ...dropIns].map((path) => readFileSync(path, "utf8")).join("\n");
}

/** Environment files are read now, as systemd does at each start. */
export function serviceOf(text: string, root: string, hostname: string): Service {
  const settings = assignments(
    text.replaceAll("\\\n", " ").replaceAll("%H", hostname).replaceAll("%p", "etcd"),
  );
  const all = (name: string): string[] => settings.filter(([key]) => key === name).map(([, value]) => value);
  const files = all("EnvironmentFile").map((path) => readFileSync(root + path.replace(/^-/, ""), "utf8"));
  const variables = Object.fromEntries([...all("Environment"), ...files].flatMap(assignments));
  const words = all("ExecStart").at(-1)!.split(/\s+/);
  const mount = all("BindReadOnlyPaths").find((pair) => pair.endsWith(`:${words[0]}`));
  if (mount !== undefined)
    words[0] = /^exec (\S+)/m.exec(readFileSync(root + mount.split(":")[0], "utf8"))![1]!;
  const [policy, seconds = "0.1"] = [all("Restart").at(-1), all("RestartSec").at(-1)];
  return {
    argv: words.flatMap((word) =>
      word.startsWith("$") ? (variables[word.slice(1)]?.match(/\S+/g) ?? []) : word,
    ),
    variables,
    user: all("User").at(-1),
    restartMillis: (code) =>
      policy === "always" || (policy === "on-failure" && code !== 0)
        ? Number.parseFloat(seconds) * 1000
        : undefined,
  };
}

function assignments(text: string): [string, string][] {
  return [...text.matchAll(/^(\w+)=(.*)$/gm)].map(([, name, value]) => [
    name!,
    value!.replace(/^"(.*)"$/, "$1"),
  ]);
}
