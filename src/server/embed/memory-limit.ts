// Follows the memory limit of a running member, which `systemctl set-property` and the resize of a pod change in place.

import { humanBytes } from "../../base/go/human-bytes.ts";
import { type HeldMemory, type MemoryLimits, memoryLimits } from "../../base/held-memory.ts";
import type { MemberOptions } from "../../member/options.ts";
import type { Replica } from "../../member/replica.ts";
import { readProcessMemory } from "../../node/host/memory-limit.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Metronome } from "../../ports/metronome.ts";
import { MESSAGE_OVERHEAD_BYTES } from "../../service/watch.ts";

const CHECK_MILLIS = 2000;

export function clientLimits(
  memoryBytes: number,
  { requestBytesMax }: Pick<MemberOptions, "requestBytesMax">,
): MemoryLimits {
  return memoryLimits(memoryBytes, requestBytesMax + MESSAGE_OVERHEAD_BYTES);
}

/** The memory quota and the log's buffers read `options.memory` at each use. The limits for clients are set here. */
export function followMemoryLimit(
  { options, logger }: Pick<Replica, "options" | "logger">,
  clients: HeldMemory,
  metronome: Metronome,
): Timer {
  let { limitBytes: last, heapLimitBytes } = options.memory!;
  // Calls also take room on V8's heap, whose limit is half of the memory that the process had at its start.
  const clientBytesMax = Math.max(last, 2 * heapLimitBytes);
  return metronome.every(CHECK_MILLIS, () => {
    const { limitBytes } = readProcessMemory();
    if (limitBytes === last) return;
    logger.info("the memory limit has changed", { from: humanBytes(last), to: humanBytes(limitBytes) });
    last = limitBytes;
    clients.limits = clientLimits(Math.min(limitBytes, clientBytesMax), options);
    clients.wakeIfRoom();
  });
}
