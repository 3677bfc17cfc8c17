// Runs a server, and opens it again in the same process when its member has given up its damaged data. The member's
// repair history limits how often that happens.
import type { Server } from "./running-server.ts";

/** A server whose member is open. It can be closed before it is ready. */
export type OpenServer = Server & {
  /** Resolves when it serves clients, or is out of memory. */
  readonly ready: Promise<void>;
  /** Resolves when its member has stopped, and must be opened again. */
  readonly damaged: Promise<void>;
};

/** Resolves when a server is ready. A failure to reopen after that goes to `onFailure`. */
export async function keepOpen(
  open: (isFirst: boolean) => Promise<OpenServer>,
  onFailure: (error: unknown) => void,
): Promise<Server> {
  let current = await open(true);
  let isClosing = false;
  let reopening: Promise<void> | undefined;
  const reopen = async (): Promise<void> => {
    await current.close();
    if (!isClosing) current = await open(false);
  };
  const isDamagedBefore = (event: Promise<void>): Promise<boolean> =>
    Promise.race([event.then(() => false), current.damaged.then(() => true)]);
  while (await isDamagedBefore(current.ready)) await reopen();
  const removed = new Promise<void>((resolve) => {
    const supervise = async (): Promise<void> => {
      while (await isDamagedBefore(current.removed)) {
        reopening = reopen();
        await reopening;
        if (isClosing) return;
      }
      resolve();
    };
    supervise().catch(onFailure);
  });
  return {
    get member() {
      return current.member;
    },
    get metrics() {
      return current.metrics;
    },
    get clientPorts() {
      return current.clientPorts;
    },
    removed,
    close: async () => {
      isClosing = true;
      await reopening;
      await current.close();
    },
  };
}
