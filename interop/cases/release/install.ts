// Tests the installation methods of docs/install.md with that page's commands and settings: the container image with a
// manifest from a real kubeadm, and the service unit under a real systemd. Neither container has Node.
import { copyFileSync, cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import { documented } from "../../../test/framework/documented.ts";
import { MICROMAMBA, programs, ROOT } from "../../../test/framework/needs.ts";
import { makeRunDir, projectRoot } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { buildClient, type ClientProgram } from "../../../test/framework/process/client-program.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { executableDir } from "../../../test/framework/process/own-programs.ts";
import { imageArchive } from "../../../test/framework/process/release.ts";
import {
  buildImage,
  CONTAINER_ADDRESS,
  Container,
  debianArchive,
  type Image,
  unpackImage,
} from "./container.ts";

const PROBES = ["startupProbe", "livenessProbe", "readinessProbe"] as const;
type PodContainer = Record<
  (typeof PROBES)[number],
  { httpGet: { host: string; path: string; port: string } }
> & {
  readonly image: string;
  readonly command: string[];
  readonly ports: { name: string; containerPort: number }[];
  readonly volumeMounts: { mountPath: string }[];
};

const kubeadm: ClientProgram = {
  folder: "kubeadm",
  build: "micromamba create -y -q -p ./env -f environment.yml",
  run: ["env/bin/kubeadm"],
};
const NODE_CONFIG = `kubernetesVersion: v1.34.3
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: { advertiseAddress: ${CONTAINER_ADDRESS} }
nodeRegistration: { name: node-1, criSocket: "unix:///none" }
`;

const tlsFlags = (folder: string, client: string): string[] => [
  ...["--endpoints=https://127.0.0.1:2379", `--cacert=${folder}/ca.crt`],
  ...[`--cert=${folder}/${client}.crt`, `--key=${folder}/${client}.key`],
];

/** Lets kubeadm write its certificates and the manifest below `host`. */
async function writeStaticPod(host: string): Promise<PodContainer> {
  const cwd = await buildClient(kubeadm);
  writeFileSync(join(host, "config.yaml"), documented("install.md", "kubeadm", "yaml") + NODE_CONFIG);
  const certificates = ["ca", "server", "peer", "healthcheck-client"].map((name) => [
    "certs",
    `etcd-${name}`,
  ]);
  for (const phase of [...certificates, ["etcd", "local"]])
    await mustRun([...kubeadm.run, "init", "phase", ...phase, `--rootfs=${host}`, "--config=/config.yaml"], {
      cwd,
    });
  return parse(readFileSync(join(host, "etc/kubernetes/manifests/etcd.yaml"), "utf8")).spec.containers[0];
}

async function passProbes(container: Container, pod: PodContainer): Promise<void> {
  for (const probe of PROBES) {
    const { host, path, port } = pod[probe].httpGet;
    equal(pod.ports.find(({ name }) => name === port)?.containerPort, 2381, `the port of ${probe}`);
    await container.until(() =>
      container.beside("curl", "-fsS", "--noproxy", "*", `http://${host}:2381${path}`),
    );
  }
}

async function staticPod({ root, config }: Image): Promise<void> {
  const host = makeRunDir("node");
  const pod = await writeStaticPod(host);
  check(
    documented("install.md", "The image", "sh").includes(pod.image),
    `the page names an image other than ${pod.image}`,
  );
  equal([config.User, config.Entrypoint, config.Cmd], ["0", undefined, ["/usr/local/bin/etcd"]], "the image");
  const volumes = Object.fromEntries(pod.volumeMounts.map(({ mountPath }) => [mountPath, host + mountPath]));
  const options = { root, args: pod.command, env: config.Env, cwd: config.WorkingDir, volumes };
  const etcdctl = ["etcdctl", ...tlsFlags("/etc/kubernetes/pki/etcd", "healthcheck-client")];
  // Runs a real etcd first, as on a node that is switched to Cairn's image. /usr/local/sbin comes first in PATH.
  const real = makeRunDir("real");
  copyFileSync(await peer("etcd-3.6"), join(real, "etcd"));
  await Container.run({ ...options, volumes: { ...volumes, "/usr/local/sbin": real } }, async (container) => {
    await passProbes(container, pod);
    await container.exec(...etcdctl, "put", "by/etcd", "1");
    match((await container.end("TERM")).stderr, /"etcd-version":"3\.6/, "the log of etcd");
  });
  await Container.run(options, async (container) => {
    await passProbes(container, pod);
    await container.exec(...etcdctl, "put", "by/cairn", "2");
  });
  await Container.run(options, async (container) => {
    await passProbes(container, pod);
    const outside = [
      await peer("etcdctl"),
      ...tlsFlags(`${host}/etc/kubernetes/pki/etcd`, "healthcheck-client"),
    ];
    equal(
      await container.beside(...outside, "get", "--prefix", "by/"),
      "by/cairn\n2\nby/etcd\n1\n",
      "keys after kill -9",
    );
    await container.exec(...etcdctl, "user", "add", "reader:secret");
    await container.exec(...etcdctl, "snapshot", "save", "/var/lib/etcd/backup.db");
    await container.exec("etcdutl", "snapshot", "status", "/var/lib/etcd/backup.db");
    equal((await container.end("TERM")).code, 0, "the exit code of process 1 after SIGTERM");
  });
}

async function useUnit(container: Container, root: string): Promise<void> {
  const shell = async (script: string): Promise<string> => (await container.exec("sh", "-ec", script)).trim();
  const property = (name: string): Promise<string> => shell(`systemctl show etcd --value -p ${name}`);
  await container.until(() => shell("systemctl is-active multi-user.target"));
  await shell(documented("install.md", "The executable", "sh") + documented("by-hand.md", "systemd", "sh"));
  equal(
    await shell("systemd-analyze verify /etc/systemd/system/etcd.service 2>&1"),
    "",
    "systemd's warnings about the unit",
  );
  equal(await shell(`stat -c %U /proc/${await property("MainPID")}`), "etcd", "the user");
  await shell("etcdctl put greeting hello; systemctl kill --kill-who=main -s KILL etcd");
  await container.until(async () =>
    equal([await property("NRestarts"), await property("SubState")], ["1", "running"], "the restart"),
  );
  // Simulates an upgrade that replaces the executable of a member that has not started its worker threads yet.
  await shell(`${documented("install.md", "The executable", "sh")}etcdctl user add reader:secret`);
  await makeCertificates(join(root, "etc/etcd"));
  writeFileSync(join(root, "etc/default/etcd"), documented("by-hand.md", "systemd", "ini"));
  await shell("chown -R etcd /etc/etcd; systemctl restart etcd");
  const read = await container.exec("etcdctl", ...tlsFlags("/etc/etcd", "client"), "get", "greeting");
  equal(read, "greeting\nhello\n", "the key, over TLS");
  await shell("systemctl stop etcd");
  equal(await property("Result"), "success", "the result of a stop");
}

/** A minimal Debian, whose root directory also has the files of the release that an installation uses. */
async function hostWithRelease(...packages: string[]): Promise<string> {
  const root = join(makeRunDir("host"), "root");
  mkdirSync(root);
  await mustRun(["tar", "-xf", await debianArchive(...packages), "-C", root]);
  copyFileSync(join(await executableDir(), "cairn"), join(root, "bin/cairn"));
  cpSync(join(projectRoot, "deploy/install.sh"), join(root, "deploy/install.sh"));
  return root;
}

async function unfitHost(): Promise<void> {
  const root = await hostWithRelease();
  const bin = join(root, "opt/cairn/bin");
  mkdirSync(bin, { recursive: true });
  writeFileSync(join(bin, "cairn"), "the earlier release");
  const refusal = async (script: string): Promise<string> => {
    const { code, stderr } = await runCommand(["chroot", root, "sh", "-c", script]);
    const left = readdirSync(bin).map((name) => readFileSync(join(bin, name), "utf8"));
    equal([code, left], [1, ["the earlier release"]], "the exit code and the installed files");
    return stderr;
  };
  const upgrade = documented("by-hand.md", "Upgrade a cluster", "sh").split("\n")[0];
  match(await refusal(`NEW=/; ${upgrade}`), /apt-get install libatomic1/, "a host without libatomic");
  match(await refusal("sh /deploy/install.sh /bin/true"), /does not run on this host/, "another program");
}

async function systemd(): Promise<void> {
  const root = await hostWithRelease("systemd", "libatomic1");
  copyFileSync(join(projectRoot, "deploy/etcd.service"), join(root, "etcd.service"));
  writeFileSync(join(root, "etc/hosts"), "127.0.0.1 localhost\n");
  const env = ["container=oci", "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"];
  await Container.run({ root, args: ["/lib/systemd/systemd"], env, volumes: {}, boots: true }, (container) =>
    useUnit(container, root).catch(async (error: unknown) => {
      console.log(await container.exec("journalctl", "-n", "20").catch(() => "no journal"));
      throw error;
    }),
  );
}

export const suite: Suite = {
  schedule: "weekly/release",
  needs: [ROOT, ...programs("mmdebstrap", "runc")],
  covers: ["deploy/", "scripts/release/", "Containerfile"],
};
export const cases: readonly Case[] = [
  {
    name: "install: the image replaces etcd's image in kubeadm's static pod",
    limitMs: 1_200_000,
    longOnly: true,
    needs: [MICROMAMBA, ...programs("buildah", "curl")],
    run: async () => staticPod(await unpackImage(await imageArchive())),
  },
  {
    name: "install: the image built from the Containerfile replaces etcd's image too",
    limitMs: 1_200_000,
    longOnly: true,
    needs: [MICROMAMBA, ...programs("buildah", "curl")],
    run: () => executableDir().then(buildImage).then(staticPod),
  },
  {
    name: "install: a host that cannot run the executable keeps its own, and is told the missing package",
    limitMs: 1_200_000,
    longOnly: true,
    run: unfitHost,
  },
  {
    name: "install: systemd starts, restarts and stops the unit",
    limitMs: 1_200_000,
    longOnly: true,
    run: systemd,
  },
];
