// Lets a real systemd start drawn units, and compares the arguments, variables and directory that the server gets with
// those that the tools expect. The tools read each unit twice: with systemd's answers, and from the files alone.
import { isDeepStrictEqual } from "node:util";
import { moduleUrl } from "../../../src/node/process/module-url.ts";
import { SeededRandom } from "../../../src/sim/random.ts";
import { type Case, check, equal, type Settings, type Suite } from "../../../test/framework/case.ts";
import { SYSTEMD, type Systemd, withSystemd } from "../../../test/framework/systemd.ts";
import { until } from "../../../test/framework/until.ts";
import { environmentForm, type Form, SERVER, unitForm } from "./unit-forms.ts";

type Start = {
  readonly args: string[];
  readonly variables: Record<string, string>;
  readonly directory: string;
};
type Reading = { readonly starts: Record<string, Start>; readonly problems: string[] };

/** Stands in for the server, and records how it was started. */
const RECORDER = `#!/bin/sh
while read -r line; do case $line in 0::*) unit=\${line##*/};; esac; done < /proc/self/cgroup
{ printf '%s\\0' "$unit" "$PWD" $# "$@"; env -0; printf '\\1'; } > /run/starts/$unit
`;
/** With a root other than "", the tools do not ask systemd. */
const READER = `
const { findMembers } = await import(${JSON.stringify(moduleUrl("../../../src/tools/host/settings/discovery.ts", import.meta.url))});
const read = async (root) => {
  const { members, problems } = await findMembers(root);
  const starts = members.filter(({ kind }) => kind === "unit").map((one) => [one.unit, { ...one.launch(), directory: one.hostPath(".") }]);
  return { starts: Object.fromEntries(starts), problems };
};
console.log(JSON.stringify([await read(""), await read("/")]));`;
const BATCH = 100;
const REFUSED_SHARE_MAX = 0.05;

const ofEtcd = (variables: Record<string, string>) =>
  Object.fromEntries(Object.entries(variables).filter(([name]) => name.startsWith("ETCD_")));

async function readings(systemd: Systemd): Promise<Reading[]> {
  return JSON.parse(await systemd.run(process.execPath, "--input-type=module", "-e", READER));
}

async function started(systemd: Systemd, forms: readonly Form[]): Promise<Map<string, Start>> {
  systemd.write(SERVER, RECORDER, 0o755);
  systemd.write("/run/starts/none", "");
  for (const [path, text] of forms.flatMap(({ files }) => Object.entries(files)))
    systemd.write(path, text, path.startsWith("/run/bin/") ? 0o755 : 0o644);
  await systemd.run(
    "sh",
    "-c",
    'systemctl daemon-reload; systemctl start "$@" || true',
    "sh",
    ...forms.map(({ unit }) => unit),
  );
  const running = () =>
    systemd.run("systemctl", "list-units", "--no-legend", "--state=active,activating", "etcd*");
  await until(async () => (await running()) === "", "the end of the units", 120_000, 200);
  const records = (await systemd.run("sh", "-c", "cat /run/starts/*")).split("\x01").slice(0, -1);
  return new Map(
    records.map((record) => {
      const [unit, directory, count, ...rest] = record.split("\0");
      const args = rest.splice(0, Number(count));
      const variables = ofEtcd(Object.fromEntries(rest.map((one) => one.split(/=(.*)/s))));
      return [unit!, { args, variables, directory: directory! }];
    }),
  );
}

async function compare(draw: typeof unitForm, { seed, quick }: Settings): Promise<void> {
  const random = new SeededRandom(seed);
  const count = quick ? BATCH : 10 * BATCH;
  const [wrong, refused]: [string[], number[]] = [[], [0, 0]];
  for (let first = 0; first < count; first += BATCH)
    await withSystemd(async (systemd) => {
      const forms = Array.from({ length: BATCH }, (_, at) => draw(random, `f${first + at}x`));
      const truths = await started(systemd, forms);
      check(truths.size > 0.9 * BATCH, `systemd has started only ${truths.size} of ${BATCH} units`);
      for (const [way, { starts, problems }] of (await readings(systemd)).entries())
        for (const { unit, files } of forms) {
          const [truth, read] = [truths.get(unit), starts[unit]];
          const ours = read && { ...read, variables: ofEtcd(read.variables) };
          const namesLine = problems.some(
            (text) => /^[^:]+:\d+: /.test(text) && text.split(":")[0]!.replace("/usr/lib/", "/lib/") in files,
          );
          if (ours === undefined && namesLine) refused[way]!++;
          else if (truth !== undefined && !isDeepStrictEqual(ours, truth))
            wrong.push(JSON.stringify({ asksSystemd: way === 0, truth, ours, files }, undefined, 1));
        }
    });
  const summary = `of ${count} forms, with seed ${seed}, ${wrong.length} readings differ; ${refused[0]} are refused with systemd's answers, and ${refused[1]} without`;
  // A few refusals more are within the chance of a small sample.
  const allowed = REFUSED_SHARE_MAX * count * (quick ? 2 : 1);
  check(wrong.length === 0 && Math.max(...refused) <= allowed, [summary, ...wrong.slice(0, 3)].join("\n"));
  console.log(`        ${summary}`);
}

function answers(): Promise<void> {
  return withSystemd(async (systemd) => {
    const unit = "etcd.service";
    const files = {
      [`/etc/systemd/system/${unit}`]: `[Service]\nExecStart=${SERVER} --name %b "--data-dir=/srv/a b"\n`,
    };
    await systemd.run("systemctl", "set-environment", "ETCD_WAL_DIR=/srv/w l");
    const truth = (await started(systemd, [{ unit, files }])).get(unit)!;
    const [asked, alone] = await readings(systemd);
    equal(asked!.starts[unit], truth, "the start, with a specifier and a variable that only systemd knows");
    equal(
      alone!.problems,
      [`/etc/systemd/system/${unit}:2: the value of %b is not known`],
      "the refusal without systemd",
    );
    await systemd.run("sh", "-c", "systemctl add-wants default.target etcd; systemctl start default.target");
    systemd.write(
      `/etc/systemd/system/${unit}.d/a.conf`,
      `[Service]\nExecStart=\nExecStart=${SERVER} --name new\n`,
    );
    equal(
      (await readings(systemd))[0]!.starts[unit]?.args,
      ["--name", "new"],
      "the arguments before a reload",
    );
  });
}

export const suite: Suite = { schedule: "weekly/api", needs: SYSTEMD, covers: ["src/tools/host/settings/"] };
export const cases: readonly Case[] = [
  {
    name: "systemd: generated units mean the same as to systemd",
    limitMs: 1_800_000,
    run: (settings) => compare(unitForm, settings),
  },
  {
    name: "systemd: generated environment files mean the same as to systemd",
    limitMs: 1_800_000,
    run: (settings) => compare(environmentForm, settings),
  },
  { name: "systemd: the tools take its answers, unless the unit has changed since", run: answers },
];
