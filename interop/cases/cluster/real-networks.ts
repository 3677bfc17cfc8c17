// One short scenario of the network rig (decision 345). It checks what must hold however slow the machine is, and leaves
// the comparison of times to `npm run campaign -- networks`.
import { type Case, check } from "../../../test/framework/case.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { realEtcd } from "../../../test/framework/server.ts";
import { onNetwork, whyNoNetwork } from "../../networks/sandbox.ts";

export const realNetworkCases: readonly Case[] = [
  {
    name: "real networks: a mixed cluster stays linearizable through delay, loss, slow DNS and an outage",
    cannotRun: whyNoNetwork,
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
