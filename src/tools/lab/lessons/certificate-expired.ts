// The certificates of all members expired a day ago.
import { MEMBER_NAMES } from "../../lab-state/layout.ts";
import { certify } from "../engine/create-lab.ts";
import { renewCertificates } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const certificateExpired: Lesson = {
  name: "certificate-expired",
  title: "The members' certificates have expired",
  see: "Suddenly new connections to all members fail: `certificate has expired`. Old connections keep working.",
  diagnose: ["cairn doctor", "cairn cert list /etc/etcd/pki/m1.crt"],
  fix: [
    "Renew the certificates. With kubeadm: kubeadm certs renew all, then restart the control plane's pods.",
    "In the lab: cairn lab repair certificates",
  ],
  verify: "etcdctl endpoint health --cluster   # three healthy endpoints",
  takeaway:
    "kubeadm's certificates are valid for a year and all expire on the same day. Monitor the expiry date.",
  expected: ["tls.expired"],
  tls: true,
  inject: async (lab) => {
    for (const name of MEMBER_NAMES)
      certify(lab.directory, name, { validity: { fromDays: -366, toDays: -1 } });
  },
  byHand: renewCertificates("the certificates were renewed"),
};
