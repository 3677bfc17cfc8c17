// One real node that serves many trials of a campaign, so that it is installed only once.
import type { Installation } from "../../../test/framework/nodes/installations.ts";
import { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { makeUnmanagedRunDir } from "../../../test/framework/paths.ts";
import { withOwnChildren } from "../../../test/framework/process/children.ts";

export class Rig {
  readonly installation: Installation;
  /** Set while the node is installed, has no fault, and is not in use. */
  idleNodes: Nodes | undefined;
  #remove: (() => Promise<void>) | undefined;

  constructor(installation: Installation) {
    this.installation = installation;
  }

  boot(release: string): Promise<Nodes> {
    return new Promise((resolve, reject) => {
      const keepRunning = (nodes: Nodes): Promise<void> =>
        new Promise((end) => {
          this.#remove = () => {
            end();
            return removed;
          };
          resolve(nodes);
        });
      const options = { release, count: 1, dir: makeUnmanagedRunDir("path") };
      // The node's processes must not be killed with those of the trial that boots it.
      const removed = withOwnChildren(() => Nodes.run(options, keepRunning));
      removed.catch(reject);
    });
  }

  async remove(): Promise<void> {
    await this.#remove?.();
  }
}
