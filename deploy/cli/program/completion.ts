/** Generates the script for `drumline completion`. Bash uses the script to complete commands and options. */
import type { Command } from "commander";

const SCRIPT = `_drumline() {
  local path="drumline" word
  for word in "\${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
    case " $(_drumline_words "$path") " in
      *" $word "*) [[ $word == -* ]] || path="$path $word" ;;
    esac
  done
  COMPREPLY=($(compgen -W "$(_drumline_words "$path")" -- "\${COMP_WORDS[COMP_CWORD]}"))
}
complete -o default -F _drumline drumline`;

export function buildCompletionScript(program: Command): string {
  const optionsOf = ({ options }: Command): string[] => options.flatMap(({ long }) => long ?? []);
  const cases: string[] = [];
  const add = (command: Command, path: string): void => {
    const verbs = command.commands.map((verb) => verb.name());
    const words = new Set([...verbs, ...optionsOf(command), ...optionsOf(program), "--help"]);
    cases.push(`    "${path}") echo "${[...words].join(" ")}" ;;`);
    for (const verb of command.commands) add(verb, `${path} ${verb.name()}`);
  };
  add(program, "drumline");
  return `_drumline_words() {\n  case "$1" in\n${cases.join("\n")}\n  esac\n}\n${SCRIPT}`;
}
