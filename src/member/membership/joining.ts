// The last phase of `cairn member join`, run by the replaced member. The member catches up as a learner, is promoted,
// and compares its data with the other members. It then disarms the CORRUPT alarm of its old id and
// deletes the marker file. Every start repeats these steps until they succeed.
import { AlarmType } from "../../core/cluster/alarms.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { sleep } from "../../ports/clock.ts";
import type { Disk } from "../../ports/disk.ts";
import { AlarmAction, encodeAlarmRequest } from "../../wire/generated/etcdserverpb.ts";
import type { Replica } from "../replica.ts";
import { EtcdFault } from "../requests/fault.ts";
import { RequestField } from "../requests/request.ts";
import { type JoinMarker, removeJoinMarker } from "./join-marker.ts";
import type { Reconfiguration } from "./reconfiguration.ts";

/** The parts of the member that a join needs. */
export type JoiningParts = {
  readonly replica: Replica;
  readonly reconfiguration: Pick<Reconfiguration, "promote">;
  readonly corruptionCheck: { initial(): Promise<string | undefined> };
};

const RETRY_MILLIS = 500;

/** Resolves when the member has joined or is stopped. Retries failed steps until then. */
export async function finishJoining(
  { replica, reconfiguration, corruptionCheck }: JoiningParts,
  marker: JoinMarker,
  disk: Disk,
): Promise<void> {
  const { logger, options, localId, clock } = replica;
  const ids = { "local-member-id": hexId(localId), "replaced-member-id": hexId(marker.oldId) };
  logger.info("healing: catching up with the cluster", ids);
  let logged = "";
  while (!replica.stopped) {
    try {
      await caughtUp(replica);
      if (replica.membership.local?.isLearner !== false) await promote(replica, reconfiguration);
      const problem = await corruptionCheck.initial();
      if (problem !== undefined) {
        logger.error(
          "healing: the data still differs from that of the other members; the alarm stays raised",
          {
            ...ids,
            error: problem,
          },
        );
        return;
      }
      await disarm(replica, marker);
      await removeJoinMarker(disk, options.dataDirectory);
      logger.info("healed: this member's data matches that of the other members", ids);
      return;
    } catch (error) {
      if (!(error instanceof EtcdFault)) throw error;
      if (error.message !== logged)
        logger.warn("healing: not finished yet; retrying", { ...ids, error: error.message });
      logged = error.message;
    }
    await sleep(clock, RETRY_MILLIS);
  }
}

/** Resolves when everything that the leader had committed at the time of the call is applied here. */
function caughtUp(replica: Replica): Promise<void> {
  return new Promise((resolve, reject) => {
    replica.read({ ready: resolve, failed: (error) => reject(new EtcdFault(error)) });
  });
}

function promote(replica: Replica, reconfiguration: JoiningParts["reconfiguration"]): Promise<void> {
  return new Promise((resolve, reject) => {
    const waiter = {
      changed: () => resolve(),
      failed: (error: EtcdFault["etcdError"]) => reject(new EtcdFault(error)),
    };
    reconfiguration.promote(replica.localId, waiter);
  });
}

/** Disarms the alarms of the old and the new id, not those of other members. */
async function disarm(replica: Replica, { oldId }: JoinMarker): Promise<void> {
  for (const { memberId, alarm } of [...replica.applyContext.alarms.get(AlarmType.Corrupt)]) {
    if (memberId !== oldId && memberId !== replica.localId) continue;
    const body = encodeAlarmRequest({ action: AlarmAction.DEACTIVATE, memberId, alarm });
    await new Promise<void>((resolve, reject) => {
      replica.proposer.propose(RequestField.Alarm, body, {
        applied: () => resolve(),
        failed: (error) => reject(new EtcdFault(error)),
      });
    });
  }
}
