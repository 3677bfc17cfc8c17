// One short scenario of the network rig. It checks what must hold however slow the machine is, and leaves the
// comparison of times to `npm run campaign -- networks`.
import { type Case, check, type Suite } from "../../../test/framework/case.ts";
import { PACKET_SWITCH } from "../../../test/framework/needs.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { realEtcd } from "../../../test/framework/server.ts";
import { onNetwork } from "../../networks/sandbox.ts";

export const suite: Suite = {
  schedule: "weekly/failover",
  needs: PACKET_SWITCH,
  covers: ["src/server/peer/", "src/node/net/", "src/node/dns/"],
};
export const cases: readonly Case[] = [
  {
    name: "real networks: a mixed cluster stays linearizable through delay, loss, slow DNS and an outage",
    async run({ subject, seed }) {
      const { droppedInOutages } = await onNetwork("playScenario", {
        dir: makeRunDir("network"),
        commands: [subject, subject, await realEtcd()],
        scenario: {
          seed,
          members: 3,
          electionMillis: 1000,
          hasPeerTls: true,
          quality: { rttMillis: 10, jitterMillis: 2, loss: 0.002, megabits: 100 },
          dnsMillis: 200,
          outages: [{ cut: "leader", seconds: 2.5 }],
        },
      });
      check(droppedInOutages > 0, "the outage dropped no packet");
    },
  },
];
