// Shell completion for a command tree: the scripts that shells load, and the hidden `__complete` command that
// those scripts call. Its output is in the format of cobra's scripts: lines of `candidate<TAB>description`,
// then `:4` (no files) or `:0` (also file names).
import type { Command, Output } from "./command.ts";
import { standsAlone } from "./flag.ts";

/** cobra's directives: whether the shell also offers file names. */
const FILES = 0;
const NO_FILES = 4;

const bash = (name: string): string => `# bash completion for ${name}
__${name}_complete() {
    local line
    COMPREPLY=()
    while IFS= read -r line; do
        case "$line" in
            :0) compopt -o default 2>/dev/null ;;
            :*) ;;
            *) COMPREPLY+=("\${line%%$'\\t'*}") ;;
        esac
    done < <("\${COMP_WORDS[0]}" __complete "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -F __${name}_complete ${name}
`;

const zsh = (name: string): string => `#compdef ${name}
compdef _${name} ${name}
_${name}() {
    local -a found
    local line files=0
    while IFS= read -r line; do
        case "$line" in
            :0) files=1 ;;
            :*) ;;
            *)
                line="\${line//:/\\\\:}"
                found+=("\${line/$'\\t'/:}")
                ;;
        esac
    done < <("\${words[1]}" __complete "\${(@)words[2,CURRENT]}" 2>/dev/null)
    (( \${#found} )) && _describe '${name}' found
    (( files )) && _files
}
if [ "$funcstack[1]" = "_${name}" ]; then
    _${name}
fi
`;

const fish = (name: string): string => `# fish completion for ${name}
function __${name}_complete
    set -l words (commandline -opc) (commandline -ct)
    for line in ($words[1] __complete $words[2..-1] 2>/dev/null)
        switch $line
            case ':0'
                __fish_complete_path (commandline -ct)
            case ':*'
            case '*'
                echo $line
        end
    end
end
complete -c ${name} -f -a '(__${name}_complete)'
`;

const powershell = (name: string): string => `# powershell completion for ${name}
Register-ArgumentCompleter -Native -CommandName '${name}' -ScriptBlock {
    param($wordToComplete, $commandAst, $cursorPosition)
    $words = @($commandAst.CommandElements | ForEach-Object { "$_" })
    $given = @($words | Select-Object -Skip 1)
    if ("$wordToComplete" -eq '') { $given += '' }
    & $words[0] __complete @given 2>$null | Where-Object { $_ -notmatch '^:' } | ForEach-Object {
        $parts = $_ -split "\`t", 2
        $tip = if ($parts.Count -gt 1 -and $parts[1] -ne '') { $parts[1] } else { $parts[0] }
        [System.Management.Automation.CompletionResult]::new($parts[0], $parts[0], 'ParameterValue', $tip)
    }
}
`;

const SCRIPTS: Record<string, (name: string) => string> = { bash, zsh, fish, powershell };
export const COMPLETION_SHELLS: readonly string[] = ["bash", "zsh", "fish", "powershell"];

/** Returns the script for one of COMPLETION_SHELLS. */
export function completionScript(shell: string, name: string): string {
  return SCRIPTS[shell]!(name);
}

/** The values that a flag (by name) or the argument of a command (by the command's name) can have. */
export type PossibleValues = {
  readonly flags: Readonly<Record<string, readonly string[]>>;
  readonly commands: Readonly<Record<string, readonly string[]>>;
};

const NO_VALUES: PossibleValues = { flags: {}, commands: {} };

export type Completions = {
  /** `candidate<TAB>description`, or only the candidate. */
  readonly choices: readonly string[];
  readonly directive: number;
};

/** Completes the last word. */
export function completions(root: Command, words: readonly string[], values = NO_VALUES): Completions {
  const typed = words.at(-1) ?? "";
  const { command } = root.find(words.slice(0, -1));
  const matching = (all: readonly string[] = []): string[] => all.filter((one) => one.startsWith(typed));
  const previous = words.at(-2) ?? "";
  const flag = previous.startsWith("--") ? command.flags.lookup(previous.slice(2)) : undefined;
  if (flag !== undefined && !standsAlone(flag))
    return { choices: matching(values.flags[flag.spec.name]), directive: FILES };
  if (typed.startsWith("-")) {
    // Hidden flags too: etcdctl omits its global flags only from usages.
    const flags = command.flags.all();
    const choices = flags.map(({ spec }) => `--${spec.name}\t${spec.usage.split("\n")[0]}`);
    return { choices: matching(choices), directive: NO_FILES };
  }
  if (command.commands.length === 0)
    return { choices: matching(values.commands[command.name]), directive: FILES };
  const available = command.commands.filter((child) => child.available);
  const choices = available.map(({ name, spec }) => `${name}\t${spec.short ?? ""}`);
  return { choices: matching(choices), directive: NO_FILES };
}

/** Runs `__complete WORDS...`. The words are not parsed as a command line, because they are incomplete. */
export function complete(
  root: Command,
  words: readonly string[],
  output: Output,
  values?: PossibleValues,
): void {
  const { choices, directive } = completions(root, words, values);
  output.out(`${choices.map((choice) => `${choice}\n`).join("")}:${directive}\n`);
}
