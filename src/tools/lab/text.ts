// The printed text of a lesson. A step's command is printed so that it runs unchanged in the terminal that started the lab.
import { shellWords } from "../../base/shell.ts";
import { wrapText } from "../../base/wrap-text.ts";
import type { LabState } from "../lab-state/layout.ts";
import { labCommand } from "./engine/environment.ts";
import type { Lesson, Line, Step, Text } from "./lesson.ts";

const WIDTH = 100;

export function textOf(lesson: Lesson, { etcd, apiServer, isRouted, isIsolated }: LabState): Text {
  if (!("text" in lesson)) return lesson;
  return lesson.text({
    isEtcd: etcd !== "",
    hasApiServer: apiServer !== "",
    hasFirewall: isRouted,
    isIsolated,
  });
}

/** A heading and its lines, for the lab in `directory`. */
export function section(heading: string, content: string | readonly Line[], directory: string): string {
  let number = 0;
  const lines = (typeof content === "string" ? [content] : content).map((line) => {
    if (typeof line !== "string") return stepText(line, ++number);
    // The lines of a hint may contain a command, which must not be broken.
    return typeof content === "string" && !line.includes("   # ") ? wrapText(line, WIDTH, "  ") : `  ${line}`;
  });
  return `${heading}\n${lines.join("\n")}\n`.replace(/\bcairn lab(?= )/g, () => labCommand(directory));
}

function stepText({ text, on, command, shows, lacks }: Step, number: number): string {
  return [
    `  ${number}. ${wrapText(text, WIDTH, "     ").trimStart()}`,
    `       ${on === undefined ? command : `cairn lab shell ${on} ${quoted(command)}`}`,
    ...(shows === undefined ? [] : [`     Look for: ${shows}`]),
    ...(lacks === undefined ? [] : [`     You should not see: ${lacks}`]),
  ].join("\n");
}

/** Uses as few quotes as possible, because a learner may type them. */
function quoted(command: string): string {
  if (/^[\w ./=,:-]+$/.test(command)) return command;
  return command.includes("'") && !/["$`\\!]/.test(command) ? `"${command}"` : shellWords([command]);
}
