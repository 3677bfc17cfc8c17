// Lets a plan outlive the terminal that started it, as under nohup. A plan that ended between its stop and its start
// would leave the member down, and its operator, whose SSH connection has dropped, would not see that.

function ignore(): void {}

/**
 * From now on, neither SIGHUP nor a failed write to stdout or stderr ends this process. That lasts until it exits, so
 * that its exit code is the plan's. SIGINT and SIGTERM still end it.
 */
export function outliveTerminal(): void {
  if (process.listeners("SIGHUP").includes(ignore)) return;
  process.on("SIGHUP", ignore);
  for (const stream of [process.stdout, process.stderr]) stream.on("error", ignore);
}
