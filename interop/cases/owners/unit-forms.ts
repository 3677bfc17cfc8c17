// Draws units and environment files in the forms that people write, with their mistakes. It must not use Cairn's readers.
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: this is the syntax of systemd
import type { SeededRandom } from "../../../src/sim/random.ts";

export type Form = { readonly unit: string; readonly files: Readonly<Record<string, string>> };

/** The program that each form starts. */
export const SERVER = "/run/bin/etcd";
const UNITS = "/etc/systemd/system";
const PATHS = [
  "/var/lib/etcd",
  "/srv/etcd 2",
  "/srv/é#1",
  "data",
  "/srv/a=b;c",
  "/srv/it's",
  '/srv/"q"',
  "/srv/a\\b",
  "/srv/$x",
  "/srv/5%",
];

/** Picks the first of each pair as often as the second says. */
function weighted<T>(random: SeededRandom, ...choices: (readonly [T, number])[]): T {
  return random.pick(choices.flatMap(([choice, weight]) => Array.from({ length: weight }, () => choice)));
}

function some<T>(random: SeededRandom, countMax: number, draw: () => T): T[] {
  return Array.from({ length: random.below(countMax + 1) }, draw);
}

function saved(random: SeededRandom, lines: readonly string[]): string {
  const text = lines.join("\n") + random.pick(["\n", "\n", "\n\n", ""]);
  return (random.once(12) ? "\ufeff" : "") + (random.once(6) ? text.replaceAll("\n", "\r\n") : text);
}

export function environmentFile(random: SeededRandom): string {
  const value = (text: string): string =>
    weighted(
      random,
      [text.replace(/["'\\]/g, "\\$&"), 4],
      [`"${text.replace(/["\\$]/g, "\\$&")}"`, 4],
      [`'${text.replaceAll("'", "")}'`, 2],
      [`"${text.replaceAll('"', "")}" # a remark`, 1],
      [`${text} # a remark`, 1],
      [`"/srv"'/x' ${text}`, 1],
      [`\${HOME}${text}`, 1],
      ["", 1],
    );
  const flags = (): string => {
    const [quote, inner] = random.pick(["\"'", "'\""]);
    const words = ["--name m1", `--data-dir=${inner}/srv/a b${inner}`, "--wal-dir /srv/w\\ l", "--pre-vote"];
    const joined = words.filter(() => !random.once(3)).join(random.pick([" ", "\n  ", " \\\n  ", "\t"]));
    return joined.includes("\n") || !random.once(3) ? quote + joined + quote : joined;
  };
  const name = (): string =>
    random.pick(["ETCD_DATA_DIR", "ETCD_DATA_DIR", "ETCD_NAME", "ETCD_WAL_DIR", "DATA"]);
  const line = (): string =>
    weighted(
      random,
      [`${name()}=${value(random.pick(PATHS))}`, 100],
      [
        `${random.pick(["", "  ", "\t"])}${name()}${random.pick([" = ", "= ", " ="])}${value(random.pick(PATHS))}  `,
        20,
      ],
      [`FLAGS=${flags()}`, 40],
      [`export ${name()}=/srv/exported`, 12],
      [`${random.pick(["#", "# ", ";", "  #"])}${name()}="/srv/old`, 24],
      [`${name()}=/srv/first\\\nsecond`, 6],
      [random.pick(["", "[Member]", "ETCD_NAME", "etcd-name=a", "=a", "ETCD_NAME: a"]), 16],
      [`${name()}="/srv/open`, 2],
      ["#ETCD_INITIAL_CLUSTER=a=http://a:2380,\\", 1],
    );
  return saved(random, [line(), ...some(random, 5, line)]);
}

/** A plain unit, so that only its environment file varies. */
export function environmentForm(random: SeededRandom, id: string): Form {
  const unit = `etcd-${id}.service`;
  const text = `[Service]\nEnvironmentFile=/etc/etcd/${id}\nExecStart=${SERVER} $FLAGS --data=\${DATA}\n`;
  return { unit, files: { [`${UNITS}/${unit}`]: text, [`/etc/etcd/${id}`]: environmentFile(random) } };
}

export function unitForm(random: SeededRandom, id: string): Form {
  const isInstance = random.once(6);
  const unit = `etcd-${id}${isInstance ? "@a-b" : ""}.service`;
  const files: Record<string, string> = {};
  const path = (): string =>
    weighted(
      random,
      [
        random
          .pick(PATHS)
          .replace(/["'\\]/g, "\\$&")
          .replace("%", "%%"),
        60,
      ],
      [`%${random.pick([..."SLCEth"])}/%${random.pick([..."nNpPiIjHlmu"])}`, 40],
      ["/srv/a\\x2db\\sc", 4],
      ["/srv/%v", 1],
    );
  const quoted = (text: string): string =>
    text.includes(" ") || random.once(4) ? random.pick([`"${text}"`, `'${text}'`]) : text;
  const argument = (): string =>
    weighted(
      random,
      [`--data-dir ${quoted(path())}`, 4],
      [`--data-dir=${quoted(path())}`, 4],
      [quoted(`--wal-dir=${path()}`), 2],
      [
        `--data-dir=${random.pick(["${DATA}", "${STATE_DIRECTORY}/d", "$DATA", "${DATA:-/srv/d}", "$${DATA}", "${UNSET}"])}`,
        5,
      ],
      [`--name ${random.pick(["%H", "%m", "-c", '""', "${ETCD_NAME}", "a\\.b", "\\;"])}`, 3],
      ["--cert-file=%d/crt", 1],
      [random.pick(["$FLAGS", "$FLAGS", "$UNSET"]), 4],
    );
  const shellCommand = (): string =>
    random.pick([
      "",
      "cd /srv && ",
      "export ETCD_NAME=shell; ",
      "D=/srv/d; ",
      "mkdir -p /srv/m && ",
      `set -a; . /etc/etcd/${id}.sh; `,
    ]) +
    random.pick(["exec ", "", "GOMAXPROCS=$(nproc) ", "ETCD_WAL_DIR=/srv/w exec nice "]) +
    [
      SERVER,
      "--pre-vote",
      ...some(
        random,
        2,
        () => `--data-dir ${random.pick(['"$DATA"', "$D", '"/srv/a b"', "/srv/$(hostname)", "x$UNSET"])}`,
      ),
    ].join(" ") +
    random.pick(["", " $FLAGS", " 2>&1", " >> /var/log/etcd 2>&1"]);
  const command = (): string => {
    const args = ["--pre-vote", ...some(random, 3, argument)].join(
      random.pick([" ", " \\\n  ", "\\\n", " \\\n# --old \\\n  ", "\t"]),
    );
    const script = `/run/bin/start-${id}-${Object.keys(files).length}`;
    files[script] = `#!/bin/sh\n# Starts it.\nset -e\n${shellCommand()} "$@"\n`;
    files[`/etc/etcd/${id}.sh`] = "DATA='/srv/s h'\nexport ETCD_NAME=\"$DATA.1\" # a remark\n";
    return weighted(
      random,
      [`${random.pick(["", "", "", "-", "+", ":"])}${SERVER} ${args}`, 60],
      [`@${SERVER} member ${args}`, 3],
      [
        `${random.pick(["/usr/bin/env A=b ETCD_NAME=env", "/usr/bin/env -u ETCD_NAME", "/usr/bin/nice -n 5", "/usr/bin/ionice -c2 -n0 nice"])} ${SERVER} ${args}`,
        12,
      ],
      [`/bin/${random.pick(["sh -c", "bash -c", "sh -ec"])} '${shellCommand().replaceAll("$", "$$$$")}'`, 12],
      [`${script} ${args}`, 8],
      [`/bin/sh -c 'if true; then exec ${SERVER} --data-dir /srv/if; fi'`, 1],
    );
  };
  const environmentSetting = (): string => {
    const name = `/etc/etcd/${id}/${random.pick(["b", "a", "C", ".d"])}.conf`;
    files[name] = environmentFile(random);
    files[`/etc/etcd/${id}/0.conf`] ??= "DATA=/srv/zero\n";
    return random.pick([
      name,
      `-${name}`,
      `/etc/etcd/${id}/*.conf`,
      `-/etc/etcd/${id}/[a-b].con?`,
      "-/etc/etcd/none",
      `"${name}"`,
      "",
    ]);
  };
  const variable = (): string => quoted(`${random.pick(["ETCD_DATA_DIR", "ETCD_NAME", "DATA"])}=${path()}`);
  const setting = (): string =>
    random.pick([
      () =>
        `Environment${random.pick(["=", "=", " = "])}${[variable(), ...some(random, 2, variable)].join(" ")}`,
      () => `Environment=${random.pick(["", "ETCD_NAME=a b", "\"FLAGS=--name x --wal-dir '/srv/w w'\""])}`,
      () => `EnvironmentFile=${environmentSetting()}`,
      () => `EnvironmentFile=${environmentSetting()}`,
      () => `StateDirectory=\nStateDirectory=${random.pick([id, "%p/x", `"${id} 2"`])}`,
      () => `WorkingDirectory=${random.pick(["/srv", "-/var/lib", "%S", "~", ""])}`,
      () => `${random.pick(["#", ";", "  # ", "environment=", "X-"])}Environment=ETCD_DATA_DIR=/srv/off`,
      () =>
        `[${random.pick(["Install", "Unit", "X-Notes", "service"])}]\nEnvironment=ETCD_DATA_DIR=/srv/elsewhere\n[Service]`,
      () => random.pick(["UnsetEnvironment=ETCD_NAME DATA=data", "  Restart=no", ""]),
    ])();
  const own = `${random.pick([UNITS, "/lib/systemd/system"])}/${unit.replace("@a-b", "@")}`;
  files[own] = saved(random, [
    "[Unit]",
    "Description=etcd",
    "[Service]",
    ...some(random, 3, setting),
    `ExecStart=${command()}`,
    ...some(random, 3, setting),
  ]);
  // A disabled unit that is not understood would be left out without a word.
  files[`${UNITS}/multi-user.target.wants/${unit}`] = "";
  for (const _ of some(random, 2, () => 0)) {
    const folder = `${random.pick([UNITS, UNITS, "/run/systemd/system", "/lib/systemd/system"])}/${random.pick([unit, unit.replace("@a-b", "@")])}.d`;
    const lines = [...(random.once(10) ? [] : ["[Service]"]), ...some(random, 2, setting)];
    if (random.once(3)) lines.push("ExecStart=", `ExecStart=${command()}`);
    files[
      `${folder}/${random.pick(["10-a.conf", "override.conf", "override.conf", "override.conf.bak", ".a.conf"])}`
    ] = saved(random, lines);
  }
  return { unit, files };
}
