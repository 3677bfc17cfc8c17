// Measures what a process uses of its limits, between the construction of a meter and its reading.

import { Cgroup, type CgroupUsage } from "../../../../node/host/cgroup.ts";
import { type RunTime, runTime } from "../../../../node/host/load.ts";
import { descriptors } from "../../../../node/host/processes.ts";
import type { Usage } from "../../model/observation.ts";
import { known } from "./known.ts";

export class UsageMeter {
  readonly #pid: number;
  readonly #began = performance.now();
  readonly #group: CgroupUsage | undefined;
  readonly #run: RunTime | undefined;

  constructor(pid: number) {
    this.#pid = pid;
    this.#group = new Cgroup(pid).usage();
    this.#run = runTime(pid);
  }

  read(): Usage {
    const [group, run] = [new Cgroup(this.#pid).usage(), runTime(this.#pid)];
    const micros = (performance.now() - this.#began) * 1000;
    const share = (of: keyof RunTime): number => Math.max(0, run![of] - this.#run![of]) / 1000 / micros;
    return known<Usage>({
      cpu: this.#run && run && { running: share("running"), waiting: share("waiting") },
      cgroup: this.#group &&
        group && {
          memoryBytes: group.memoryBytes,
          memoryMax: group.memoryMax,
          oomKills: group.oomKills,
          cpuThrottled: Math.min(1, (group.throttledMicros - this.#group.throttledMicros) / micros),
        },
      descriptors: descriptors(this.#pid),
    });
  }
}
