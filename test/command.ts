/**
 * Command lines of the npm scripts: `--help`, and one clear line about a wrong argument (exit code 2).
 *
 *   const flags = read<Flags>(command("sim -- soak", "Fresh seeds …").option("--minutes <n>", "how long", positive, 60));
 */
import { availableParallelism } from "node:os";
import { fileURLToPath } from "node:url";
import { Command, CommanderError, Help, InvalidArgumentError, type Option } from "commander";

/** Exit code after a wrong command line. */
export const USAGE_CODE = 2;
/** Default number of workers, low enough to share the machine with other programs. */
export const WORKERS = Math.min(2, availableParallelism());

/** A command whose usage line shows `npm run <script>`. */
export function command(script: string, description: string): Command {
  return new Command(`npm run ${script.includes(" -- ") ? script : `${script} --`}`)
    .description(description)
    .helpOption("-h, --help", "show this")
    .configureHelp({ optionDescription })
    .showSuggestionAfterError(true)
    .showHelpAfterError("(--help shows all options)")
    .exitOverride();
}

/** The default of a switch is not shown. */
function optionDescription(option: Option): string {
  return option.required ? new Help().optionDescription(option) : option.description;
}

/**
 * Returns the parsed options. Exits with code 0 after --help, and with 2 after printing a mistake. `mistake` describes
 * what is wrong with a combination of options that are valid on their own.
 */
export function read<Flags>(defined: Command, mistake?: (flags: Flags) => string | undefined): Flags {
  try {
    const flags = defined.parse(process.argv.slice(2), { from: "user" }).opts() as Flags;
    const wrong = mistake?.(flags);
    if (wrong !== undefined) defined.error(`error: ${wrong}`);
    return flags;
  } catch (error) {
    if (error instanceof CommanderError) process.exit(error.exitCode === 0 ? 0 : USAGE_CODE);
    throw error;
  }
}

/** Parses a whole number from 0. */
export function whole(text: string): number {
  const value = Number(text);
  if (text.trim() === "" || !Number.isSafeInteger(value) || value < 0)
    throw new InvalidArgumentError("Expected a whole number from 0.");
  return value;
}

/** Parses a whole number from 1. */
export function positive(text: string): number {
  if (whole(text) === 0) throw new InvalidArgumentError("Expected a whole number from 1.");
  return Number(text);
}

/** True if the file with this `import.meta.url` was started as a program, not imported. */
export function isProgram(url: string): boolean {
  return process.argv[1] === fileURLToPath(url);
}

/**
 * Runs the program that the first argument names, as if it had been started directly with the other arguments. If the
 * first argument names none, the first program of the table runs. The paths are relative to `base`.
 */
export async function runSubcommand(programs: Readonly<Record<string, string>>, base: string): Promise<void> {
  const names = Object.keys(programs);
  const [first = ""] = process.argv.slice(2);
  const isNamed = names.includes(first);
  if (first === "--help" || first === "-h") console.log(`The first argument may be one of: ${names.join(", ")}\n`);
  const url = new URL(programs[isNamed ? first : (names[0] ?? "")] ?? "", base);
  process.argv.splice(1, isNamed ? 2 : 1, fileURLToPath(url));
  await import(url.href);
}
