// Finds the certificate or key file that keeps a program from starting, because Go's errors do not name it. It must never
// advise a new CA or a new key for service accounts: every certificate or token of the cluster would become invalid.
import { sh } from "../../../base/shell.ts";
import type { MachineFiles } from "./machine-files.ts";
import type { Defect } from "./member-settings.ts";

export const KUBEADM_PKI = "/etc/kubernetes/pki/";
/** The files that belong to one machine, and that kubeadm can issue again. */
const KUBEADM_LEAF =
  /^\/etc\/kubernetes\/pki\/(apiserver(?:-etcd-client|-kubelet-client)?|front-proxy-client|etcd\/(?:server|peer))\.(crt|key)$/;

/** `setting` says where the path is given. A file that this user may not read has no defect. */
export function keyFileDefects(path: string, setting: string, files: MachineFiles): Defect[] {
  const problem = problemOf(path, files);
  if (problem === undefined) return [];
  const defect = { reason: "certificate", text: `${path} ${problem}` } as const;
  const [, leaf, kind] = KUBEADM_LEAF.exec(path) ?? [];
  if (leaf === undefined) {
    const other = files.exists(path) ? "" : `, or correct ${setting} if that name is wrong`;
    const remedy = `restore ${path} from a backup${other}. A CA and the key for service accounts are the same on all control-plane nodes: copy those, and never create new ones.`;
    return [{ ...defect, remedy }];
  }
  const name = leaf.replace("/", "-");
  // A renewal takes the names from the old certificate, and needs the CA's key.
  const ca = name.includes("etcd") ? "etcd/ca" : name.startsWith("front") ? "front-proxy-ca" : "ca";
  if (kind === "key" && [`${leaf}.crt`, `${ca}.key`].every((one) => !problemOf(KUBEADM_PKI + one, files)))
    return [
      {
        ...defect,
        remedy: `issue ${path} and its certificate again.`,
        command: sh`kubeadm certs renew ${name}`,
      },
    ];
  const remedy = `restore ${path} from a backup. If there is none, move ${leaf}.crt and ${leaf}.key away, and run \`kubeadm init phase certs ${name} --config FILE\` with the cluster's configuration.`;
  return [{ ...defect, remedy }];
}

function problemOf(path: string, files: MachineFiles): string | undefined {
  if (!files.exists(path)) return "is missing";
  return files.text(path)?.includes("-----END ") === false ? "has no complete PEM block" : undefined;
}

export const KUBELET_CONF = "/etc/kubernetes/kubelet.conf";
export const KUBELET_CLIENT = "/var/lib/kubelet/pki/kubelet-client-current.pem";
/** It exists only with serverTLSBootstrap. The self-signed kubelet.crt expires without any effect, as nobody verifies it. */
const KUBELET_SERVING = "/var/lib/kubelet/pki/kubelet-server-current.pem";

/** The PEM texts of the kubelet's certificates, which may include their keys. "" if there is none. */
export function kubeletCertificates(files: MachineFiles) {
  const config = files.text(KUBELET_CONF) ?? "";
  const fieldOf = (name: string): string | undefined =>
    new RegExp(`\\b${name}"?: {1,9}["']?([\\w/+=.-]+)`).exec(config)?.[1];
  const read = (path: string) => ({ path, pem: files.text(path) ?? "" });
  const embedded = fieldOf("client-certificate-data");
  const rotated = read(fieldOf("client-certificate") ?? KUBELET_CLIENT);
  // A kubelet that rotates its certificate uses the embedded one only until it has stored another.
  const client =
    embedded === undefined || rotated.pem !== ""
      ? rotated
      : { path: KUBELET_CONF, pem: Buffer.from(embedded, "base64").toString() };
  return { client, serving: read(KUBELET_SERVING) };
}
