// Lets a plan outlive the terminal that started it, as under nohup. A plan that ended between its stop and its start
// would leave the member down, and its operator, whose SSH connection has dropped, would not see that.

let [isDriven, isAbandoned] = [false, false];

function ignore(): void {}

function onHangUp(): void {
  isAbandoned = isDriven;
}

/** For a command of --ssh, SIGHUP means that its driver has gone, and that nobody can see or interrupt it any more. */
export function followDriver(): void {
  isDriven = true;
}

export function hasDriverGone(): boolean {
  return isAbandoned;
}

/**
 * From now on, neither SIGHUP nor a failed write to stdout or stderr ends this process. That lasts until it exits, so
 * that its exit code is the plan's. SIGINT and SIGTERM still end it.
 */
export function outliveTerminal(): void {
  if (process.listeners("SIGHUP").includes(onHangUp)) return;
  process.on("SIGHUP", onHangUp);
  for (const stream of [process.stdout, process.stderr]) stream.on("error", ignore);
}

let hangUps = 0;

function count(): void {
  hangUps++;
}

/** Returns a function that says whether this process has received SIGHUP since this call. */
export function watchHangUps(): () => boolean {
  const listeners = process.listeners("SIGHUP");
  // A process without a listener is ended by the signal, and must remain so.
  if (listeners.length > 0 && !listeners.includes(count)) process.on("SIGHUP", count);
  const before = hangUps;
  return () => hangUps > before;
}
