// `npm run campaign -- request-path`: breaks one hop of a request on a real node of kubeadm or k3s, runs `cairn doctor` with the
// command that fails, follows its repair, and cures the fault. A node is used for many seeds,
// so the logs of cured faults are there to mislead the doctor.
import { SeededRandom } from "../../../src/sim/random.ts";
import { HOPS, type Hop } from "../../../src/tools/doctor/errors/row.ts";
import { brokenRules } from "../../../src/tools/doctor/testing/report-rules.ts";
import { inTurn, readCampaignLine, runCampaign } from "../../../test/framework/campaign.ts";
import { NODES, requireNeeds } from "../../../test/framework/needs.ts";
import { INSTALLATIONS, type Installation, install } from "../../../test/framework/nodes/installations.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { linuxReleaseDir } from "../../../test/framework/process/release.ts";
import { type Repair, repairAndJudge } from "../repair/outcome.ts";
import { readReports } from "../reports.ts";
import { type Judged, keep, OPTIONS, OPTIONS_HELP, resultOf, summarize } from "../results.ts";
import { ETCD_DOWN, HOP_TRUTHS, MANIFEST, PATH_FAULTS, type PathFault, prelude } from "./faults.ts";
import { Rig } from "./rig.ts";

const ABOUT = `[options]   breaks one hop for each seed; each job has one node

  --each       runs every fault once, on one of its installations without Cairn
  --prefer I   lets --each take the installation I for every fault that it can have
  --cairn      runs kubeadm on Cairn instead of etcd; --each then takes only the installations with Cairn
  --release D  uses the files of an earlier \`npm run release\` instead of building them
${OPTIONS_HELP}

It needs what the kubeadm nodes need (interop/README.md), and libsqlite3-dev to build k3s.`;

const { values, settings } = readCampaignLine("request-path", ABOUT, {
  seeds: 60,
  jobs: 2,
  options: {
    each: { type: "boolean", default: false },
    prefer: { type: "string" },
    cairn: { type: "boolean", default: false },
    ...OPTIONS,
    release: { type: "string" },
  },
});

const CRITERIA = {
  cause: "the first finding is linked to the error",
  quote: "its own error quoted, or the fault named",
  rules: "the report does not contradict itself",
  cured: "exit 0 within a minute of the cure",
} as const;
type Met = Partial<Record<keyof typeof CRITERIA, boolean>>;
type Incident = {
  readonly seed: number;
  readonly name: string;
  readonly hop: Hop;
  readonly fault: PathFault;
  readonly installation: Installation;
};

const WRITE = "kubectl --request-timeout=10s create configmap probe-$RANDOM$RANDOM";
/** A webhook that fails open, and a name server that is silent, delay a request for longer. */
const SLOW_SECONDS = 3.5;
const BITE_MS = 180_000;
const CURED_MS = 60_000;
/** A long error may be shortened in the middle. */
const QUOTE_CHARACTERS = 25;
/** Lists objects that people make and that do not expire. */
const OBJECTS = "admin get namespaces,nodes,configmaps,serviceaccounts,clusterroles -A -o name";
const PUT_BACK = `if [ -d /run/kept ]; then env -C /run/kept find . -type f -exec cp -a {} /{} ';'; rm -r /run/kept; fi`;

const KINDS = HOPS.flatMap((hop) => (PATH_FAULTS[hop] ?? []).map((fault) => ({ hop, fault })));
/** The node of each job. */
const rigs: Rig[] = [];
let release = "";

function incidentOf(seed: number, installation: Installation, hop: Hop, fault: PathFault): Incident {
  return { seed, installation, hop, fault, name: `${installation} ${hop}: ${fault.name}` };
}

function drawIncident(seed: number): Incident {
  const random = new SeededRandom(seed);
  const installation = random.once(2) ? "kubeadm" : random.pick(INSTALLATIONS.slice(1));
  const fitting = (hop: Hop): PathFault[] =>
    (PATH_FAULTS[hop] ?? []).filter(({ on }) => on.includes(installation));
  // The API server's process has far more ways to fail than any other hop.
  const hop = random.pick(
    [...HOPS, "process" as const, "process" as const].filter((one) => fitting(one).length > 0),
  );
  return incidentOf(seed, installation, hop, random.pick(fitting(hop)));
}

function nextKind(seed: number): Incident | undefined {
  const { hop, fault } = inTurn(KINDS, seed);
  const on = fault.on.filter((one) => one === "kubeadm" || (one === "k3s-cairn") === values.cairn);
  const installation = on.find((one) => one === values.prefer) ?? on[seed % on.length];
  return installation && incidentOf(seed, installation, hop, fault);
}

type Report = {
  readonly findings: readonly {
    id: string;
    isCause: boolean;
    summary: string;
    evidence: readonly { what: string; value: string }[];
  }[];
};

function judge({ fault }: Incident, json: string, error: string): { met: Met; first: string } {
  const { findings } = JSON.parse(json) as Report;
  const broken = brokenRules(JSON.parse(json));
  const [first] = findings;
  const said =
    first === undefined
      ? ""
      : [first.summary, ...first.evidence.flatMap(({ what, value }) => [what, value])].join(" ");
  const plain = (text: string): string => text.replace(/[^\w/.]/g, "").replace(/\.+$/, "");
  const isQuoted =
    plain(said).includes(plain(error).slice(-QUOTE_CHARACTERS)) && (fault.names?.test(said) ?? true);
  return {
    met: {
      cause: first !== undefined && (first.isCause || first.id.startsWith("request.")),
      quote: isQuoted,
      rules: broken.length === 0,
    },
    first: [first?.id ?? "no finding", ...broken].join("; breaks: "),
  };
}

async function play(nodes: Nodes, incident: Incident): Promise<Judged> {
  const { seed, hop, fault, installation } = incident;
  const run = (script: string): Promise<string> => nodes.on("cp1", prelude(seed) + script, { seconds: 300 });
  const until = (script: string, millis?: number): Promise<string> =>
    nodes.until("cp1", prelude(seed) + script, millis);
  const objects = await run(`${WRITE} > /dev/null; ${OBJECTS}`);
  const chosen = await run(
    `date +%s > /run/injected; pgrep -x kube-apiserver > /run/old || true; ${fault.inject}`,
  );
  // After a change of its manifest, the old API server takes up to 30 s to shut down, and has no fault yet.
  await until(`! test -f /run/kept${MANIFEST} || ! kill -0 $(cat /run/old)`, BITE_MS);
  const fails = `! timeout ${SLOW_SECONDS} ${fault.probe ?? WRITE} < /dev/null > /dev/null 2>&1`;
  await until(`${fails} || exit 1; sleep 8; ${fails} || exit 1`, BITE_MS);
  const error = fault.error === undefined ? "" : await until(`${fault.error} | grep .`, BITE_MS);
  const truths = [
    ...["request.fails", "request.slow", "backup.none", ...HOP_TRUTHS[hop]!, ...(fault.truths ?? [])],
    ...(installation === "k3s-etcd" && hop === "process" ? ETCD_DOWN : []),
  ];
  const readings = await readReports(shellOf(nodes), truths, { complaint: fault.probe ?? WRITE });
  const { met, first } = judge(incident, readings.now.json, error);
  const repair = values["no-repair"] ? undefined : await followRepair(nodes, incident, objects);
  keep(values.out, seed, { readings, repair });

  // A restart of the kubelet ends its back-off, which grows to five minutes over the seeds.
  const restart = installation === "kubeadm" ? "systemctl restart kubelet" : "";
  const cure = [PUT_BACK, fault.cure ?? "", restart].join("\n");
  // The repair may have done a part of the cure, which then fails.
  await run(repair === undefined ? cure : `set +e; ${cure}\ntrue`);
  await until(`timeout ${SLOW_SECONDS} ${WRITE}; sleep 3; ${WRITE}; kubectl get --raw /readyz`);
  const began = performance.now();
  let after = await nodes.try("cp1", "cairn doctor");
  while (after.code !== 0 && performance.now() - began < CURED_MS)
    after = await nodes.try("cp1", "cairn doctor");
  const seconds = (performance.now() - began) / 1000;
  const cured = after.code === 0 && seconds * 1000 <= CURED_MS;
  const end =
    after.code === 0 ? `exit 0 after ${seconds.toFixed(0)} s` : `then: ${after.stdout.split("\n")[0]}`;
  return resultOf({ ...met, cured: cured && readings.now.code === 1 }, [chosen, first, end], {
    readings,
    repair,
  });
}

/** Each command has a new shell, whereas an operator's shell keeps its variables. */
function shellOf(nodes: Nodes) {
  let setup = "set +e +o pipefail";
  return async (command: string) => {
    const result = await nodes.try("cp1", `${setup}\n${command}`, { seconds: 300 });
    if (command.startsWith("export ")) setup += `\n${command}`;
    return { code: result.code, output: result.stdout + result.stderr };
  };
}

/** `objects` is the output of OBJECTS before the fault. */
function followRepair(nodes: Nodes, { seed, fault }: Incident, objects: string): Promise<Repair> {
  const {
    probe = WRITE,
    byHand: [action, object, script = `if [ -d /run/kept ]; then ${PUT_BACK}; else ${fault.cure ?? ":"}; fi`],
  } = fault;
  const run = shellOf(nodes);
  return repairAndJudge({
    terminals: [{ names: ["cp1", "default"], run }],
    complaint: probe,
    remedy: { action, objects: [object], apply: () => run(prelude(seed) + script) },
    settleMillis: CURED_MS,
    works: async () =>
      (await run(`timeout ${SLOW_SECONDS} ${probe} && timeout 20 kubectl get nodes`)).code === 0,
    async missingKeys() {
      const held = (await nodes.until("cp1", prelude(seed) + OBJECTS)).split("\n");
      return objects
        .split("\n")
        .filter((key) => !held.includes(key))
        .map((key) => ({ key }));
    },
  });
}

/** A job keeps its node while incidents wait for it, and then turns to the installation with the longest backlog. */
function choose(waiting: readonly Incident[], job: number): Incident | undefined {
  const own = waiting.find(({ installation }) => installation === rigs[job]?.installation);
  const backlog = ({ installation }: Incident): number => {
    const isSame = (other: Incident | Rig): boolean => other.installation === installation;
    return waiting.filter(isSame).length / (rigs.filter(isSame).length + 1);
  };
  const longest = waiting.reduce((best, one) => (backlog(one) > backlog(best) ? one : best));
  // A node that runs finishes a short queue before another could be installed.
  return own ?? (backlog(longest) < 1 ? undefined : longest);
}

/** The job's node is replaced if it has another installation, or if its last fault could not be set up or cured. */
async function playOnRig(incident: Incident, job: number): Promise<Judged> {
  const { installation } = incident;
  const old = rigs[job];
  let nodes = old?.installation === installation ? old.idleNodes : undefined;
  const rig = nodes === undefined ? new Rig(installation) : old!;
  rigs[job] = rig;
  rig.idleNodes = undefined;
  if (nodes === undefined) {
    await old?.remove();
    nodes = await rig.boot(release);
    await install(nodes, installation, values.cairn ? "cairn" : "etcd");
    await nodes.until("cp1", "cairn doctor");
  }
  const result = await play(nodes, incident);
  rig.idleNodes = nodes;
  return result;
}

await runCampaign(settings, {
  trialOf: values.each ? nextKind : drawIncident,
  kinds: values.each ? KINDS.length : undefined,
  // The first trial on k3s may have to build it.
  trialMinutesMax: 60,
  async prepare() {
    await requireNeeds(NODES);
    release = values.release ?? (await linuxReleaseDir());
  },
  choose,
  run: playOnRig,
  async summarize(results) {
    await Promise.all(rigs.map((rig) => rig.remove()));
    summarize(CRITERIA, results);
  },
});
