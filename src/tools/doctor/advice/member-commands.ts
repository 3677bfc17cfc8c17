// Commands for one member that are ready to paste, and the steps that many findings advise.
import type { Step } from "../finding.ts";
import type { MemberView, Observation } from "../observation.ts";

/** The command that starts, stops or restarts a member, or shows its log. */
export function supervise(
  { target }: Observation,
  verb: "start" | "stop" | "restart" | "logs",
  name: string,
): string {
  return target.supervisor[verb].replaceAll("{name}", name);
}

/** A manifest that has been moved already is no failure. */
export function repeatable(command: string): string {
  return command.replace(/^mv (\S+) (\S+)/, "{ [ -e $2 -a ! -e $1 ] || $&; }");
}

export function logStep(seen: Observation, name: string, text = `read what ${name} says in its log.`): Step {
  return { text, command: supervise(seen, "logs", name), on: name };
}

export function startStep(seen: Observation, name: string, text = `start ${name}.`): Step {
  return { text, command: repeatable(supervise(seen, "start", name)), on: name };
}

export function stopStep(seen: Observation, name: string, text = `stop ${name}.`): Step {
  return { text, command: supervise(seen, "stop", name), on: name, destructive: true };
}

export function restartStep(seen: Observation, name: string, text = `restart ${name}.`): Step {
  return { text, command: supervise(seen, "restart", name), on: name, destructive: true };
}

/** A command that shows one metric of a member. */
export function showMetric({ target }: Observation, { endpoint }: MemberView, name: string): string {
  const isSecure = target.etcdctlFlags.some((flag) => flag.startsWith("--cacert"));
  const url = /^https?:/.test(endpoint) ? endpoint : `${isSecure ? "https" : "http"}://${endpoint}`;
  const flags = target.etcdctlFlags
    .filter((flag) => /^--(cacert|cert|key)=/.test(flag))
    .map((flag) => flag.replace("=", " "));
  return ["curl -s", ...flags, `${url.replace(/\/$/, "")}/metrics`, "| grep", name].join(" ");
}
