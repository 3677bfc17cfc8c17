// One member has a certificate from a different CA than the others.
import { makeCa } from "../../lab-state/certificates.ts";
import { certify } from "../engine/create-lab.ts";
import { renewCertificates } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const wrongAuthority: Lesson = {
  name: "wrong-authority",
  title: "A member's certificate is signed by a different CA",
  see: "One member cannot connect to its peers after a restart: `certificate signed by unknown authority`.",
  diagnose: ["cairn doctor", "openssl verify -CAfile /etc/etcd/pki/ca.crt /etc/etcd/pki/m2.crt"],
  fix: [
    "Issue this member's certificate from the CA that the others trust, or make all members trust both CAs during a rotation.",
    "In the lab: cairn lab repair certificates",
  ],
  verify: "etcdctl endpoint health --cluster   # three healthy endpoints",
  takeaway:
    "To rotate a CA, first make all members and clients trust both CAs, then replace the certificates, then remove the old CA.",
  node: "m2",
  expected: ["tls.untrusted", "tls.ca-not-loaded"],
  tls: true,
  inject: async (lab) => {
    certify(lab.directory, "m2", { ca: makeCa("another CA") });
    await lab.member("restart", "m2");
  },
  byHand: renewCertificates("the member was given a certificate from the correct CA"),
};
