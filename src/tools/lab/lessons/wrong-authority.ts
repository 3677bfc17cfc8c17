// One member has a certificate from a different authority than the others.
import { issue, makeAuthority, writePair } from "../../lab-state/certificates.ts";
import { paths } from "../../lab-state/layout.ts";
import { renewCertificates } from "../engine/repairs.ts";
import type { Lesson } from "../lesson.ts";

export const wrongAuthority: Lesson = {
  name: "wrong-authority",
  title: "A member's certificate comes from another authority",
  see: "One member is alone after its restart: `certificate signed by unknown authority`.",
  diagnose: ["cairn doctor", "openssl verify -CAfile pki/ca.crt pki/b.crt   # in the lab's directory"],
  fix: [
    "Issue this member's certificate with the authority that the others trust, or let all of them trust both during a change.",
    "In the lab: cairn lab repair certificates",
  ],
  verify: "etcdctl endpoint health --cluster   # three healthy endpoints",
  takeaway:
    "To change the authority: first let everybody trust both, then change the certificates, then drop the old one.",
  expected: ["tls.wrong-ca", "tls.authority", "tls.untrusted", "tls.ca-not-loaded"],
  tls: true,
  inject: async (lab) => {
    writePair(paths(lab.directory).pki, "b", issue(makeAuthority("another CA"), "b"));
    await lab.member("restart", "b");
  },
  byHand: renewCertificates("the member gets a certificate of the right authority"),
};
