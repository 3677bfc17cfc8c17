// Shell completion for a command tree: the scripts that shells load, and the hidden `__complete` command that
// those scripts call. Its output is in the format of cobra's scripts: lines of `candidate<TAB>description`,
// then `:4` (no files) or `:0` (file names).
import { args, type Command } from "./command.ts";
import { type Choices, type Flag, standsAlone } from "./flag.ts";

/** cobra's directives: whether the shell offers file names. */
const FILES = 0;
const NO_FILES = 4;

// bash splits words at "=" and ":", and replaces only the last part ($2). The loop joins the parts again.
const bash = (name: string): string => `# bash completion for ${name}
__${name}_complete() {
    local rest="\${COMP_LINE:0:COMP_POINT}" piece line words=("")
    for piece in "\${COMP_WORDS[@]:0:COMP_CWORD+1}"; do
        [[ $rest == [[:space:]]* ]] && words+=("")
        rest="\${rest#"\${rest%%[![:space:]]*}"}"
        words[\${#words[@]}-1]+="\${rest:0:\${#piece}}"
        rest="\${rest:\${#piece}}"
    done
    local kept="\${words[\${#words[@]}-1]%"$2"}"
    COMPREPLY=()
    while IFS= read -r line; do
        case "$line" in
            :0) compopt -o default 2>/dev/null ;;
            :*) ;;
            *)
                line="\${line%%$'\\t'*}"
                COMPREPLY+=("\${line#"$kept"}")
                ;;
        esac
    done < <("\${words[0]/#\\~/$HOME}" __complete "\${words[@]:1}" 2>/dev/null)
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
    done < <("\${words[1]/#\\~/$HOME}" __complete "\${(@)words[2,CURRENT-1]}" "$PREFIX" 2>/dev/null)
    if (( files )); then
        compset -P 1 '-*='
        _files
    else
        _describe '${name}' found
    fi
}
if [ "$funcstack[1]" = "_${name}" ]; then
    _${name}
fi
`;

const fish = (name: string): string => `# fish completion for ${name}
function __${name}_complete
    set -l words (commandline -opc)
    set -l typed (commandline -ct)
    set -l program (string replace -r '^~' $HOME -- $words[1])
    for line in ($program __complete $words[2..] "$typed" 2>/dev/null)
        switch $line
            case ':0'
                set -l flag (string match -r -- '^-[^=]*=' "$typed")
                for path in (__fish_complete_path (string replace -r -- '^-[^=]*=' '' "$typed"))
                    printf '%s\\n' "$flag$path"
                end
            case ':*'
            case '*'
                printf '%s\\n' $line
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

/** The hidden subcommand that the completion scripts call. */
export const COMPLETE = "__complete";

/** Lines of `candidate<TAB>description` or only the candidate; undefined if the shell should complete file names. */
type Offer = readonly string[] | undefined;

async function listed(choices: Choices | undefined): Promise<Offer> {
  return typeof choices === "function" ? await choices() : choices;
}

function flagNamed({ flags }: Command, word: string): Flag | undefined {
  if (word.startsWith("--")) return flags.lookup(word.slice(2));
  return word.startsWith("-") ? flags.lookupShort(word.slice(1)) : undefined;
}

async function valuesOf({ spec }: Flag): Promise<Offer> {
  if (spec.kind === "bool") return ["true", "false"];
  return (await listed(spec.choices)) ?? (spec.kind.startsWith("string") ? undefined : []);
}

/** Returns all candidates for the position of `typed`, without filtering them by that prefix. */
async function offer(root: Command, before: readonly string[], typed: string): Promise<Offer> {
  if (before.includes("--")) return undefined;
  const { command, rest } = root.find(before);
  const waiting = flagNamed(command, before.at(-1) ?? "");
  if (waiting !== undefined && !standsAlone(waiting)) return await valuesOf(waiting);
  const attached = /^-[^=]+(?==)/.exec(typed)?.[0];
  if (attached !== undefined) {
    const flag = flagNamed(command, attached);
    return flag === undefined ? [] : (await valuesOf(flag))?.map((value) => `${attached}=${value}`);
  }
  if (typed.startsWith("-")) {
    // Includes the root's hidden flags: etcdctl hides its global flags only in usage texts.
    const flags = command.flags
      .all()
      .filter(({ spec }) => spec.hidden !== true || root.flags.lookup(spec.name) !== undefined);
    return flags.map(({ spec }) => `--${spec.name}\t${spec.usage.split("\n")[0]}`);
  }
  const isFirst = command.positions(rest).length === 0;
  if (command.commands.length > 0) {
    const available = command.commands.filter((child) => isFirst && child.available);
    return available.map(({ name, spec }) => `${name}\t${spec.short ?? ""}`);
  }
  const { args: check, choices, choicesRepeat } = command.spec;
  if (choices === undefined) return check === args.none ? [] : undefined;
  return isFirst || choicesRepeat === true ? await listed(choices) : [];
}

/**
 * Returns the output of `__complete WORDS...`: the completions of the last word. The words are an incomplete command
 * line, so they are not validated and no command runs.
 */
export async function complete(root: Command, args: readonly string[]): Promise<string> {
  const typed = args.at(-1) ?? "";
  const lines = await offer(root, args.slice(0, -1), typed);
  if (lines === undefined) return `:${FILES}\n`;
  return [...lines.filter((line) => line.startsWith(typed)), `:${NO_FILES}\n`].join("\n");
}
