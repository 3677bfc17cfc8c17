// tls.ca-expiring: the certificate authority of the cluster will expire.

import { evidence } from "../../evidence.ts";
import {
  daysLeft,
  daysText,
  isAuthority,
  lifetimeDays,
  showCertificate,
} from "../../facts/certificate-facts.ts";
import type { Finding } from "../../finding.ts";
import { grade } from "../../judge.ts";

const YEAR_DAYS = 365;
/** For authorities with a shorter lifetime, as in tests, the limits are proportionally shorter. */
const USUAL_LIFETIME_DAYS = 5 * YEAR_DAYS;

export const tlsCaExpiring: Finding = {
  id: "tls.ca-expiring",
  title: "The certificate authority will expire",
  symptom: "Nothing yet.",
  cause: "The authority was made for some years, and they are nearly over.",
  effect: "On that day every certificate that it signed is void, however new it is.",
  check: (seen) => {
    const authorities = seen.node?.certificates.filter(isAuthority) ?? [];
    if (seen.node === undefined || (authorities.length === 0 && seen.node.certificates.length > 0))
      return { occurrences: [], blind: ["no authority's certificate: run the doctor on a member's machine"] };
    const [soonest] = [...authorities].sort((a, b) => daysLeft(seen, a) - daysLeft(seen, b));
    if (soonest === undefined) return { occurrences: [] };
    const scale = Math.min(1, lifetimeDays(soonest) / USUAL_LIFETIME_DAYS);
    const left = daysLeft(seen, soonest);
    const severity = grade(left, {
      info: 2 * YEAR_DAYS * scale,
      warning: YEAR_DAYS * scale,
      critical: 30 * scale,
    });
    if (severity === undefined) return { occurrences: [] };
    return {
      occurrences: [
        {
          severity,
          summary: `the authority ${soonest.subject}: ${daysText(left)}`,
          evidence: [evidence(soonest.from, daysText(left), "at least 2 years left")],
          against: [],
          fix: [
            { text: "make a new authority, and let all members and clients trust both: one file with both." },
            { text: "issue new certificates by the new one, everywhere." },
            { text: "take the old one out of the file." },
          ],
          verify: showCertificate(soonest.from),
        },
      ],
    };
  },
};
