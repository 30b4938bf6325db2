/**
 * Generates the options of `master`, `nodehost` and `serve` from the settings in shared/config, and loads the settings of a
 * process.
 */

import {
  DEFAULT_APPS,
  isBooleanWord,
  type LoadedConfig,
  loadConfig,
  type NodeHostConfig,
  type ProcessKind,
  settingsOf,
} from "../../../shared/config/index.js";
import { type Command, Option } from "./commander.js";
import { readConfigFile } from "./config-file.js";

/** The parsed options of a command line. The keys are the option names in camel case. */
export type SettingFlags = Readonly<Record<string, unknown>>;

/** The type of the function `addSettings`, which adds a command-line option for each setting of a process. */
export type SettingsOptionAdder = (command: Command, kind: ProcessKind) => Command;

/** Adds one command-line option per setting, and shorter forms of some of these options. */
export function addSettings(command: Command, kind: ProcessKind): Command {
  for (const { flag, help, defaultText } of settingsOf(kind)) {
    // The default appears only in the help text. If the option itself had a default, that value would override the
    // environment variables and the configuration file.
    const shown = defaultText === "" ? help : `${help} (default ${defaultText})`;
    // A setting that is off by default is turned on by its flag alone, as in --insecure.
    command.addOption(new Option(`${flag} ${defaultText === "false" ? "[value]" : "<value>"}`, shown));
  }
  keepArgumentsAfterSwitches(command);
  if (kind !== "master") {
    command.option("--label <key=value>", "add a label to `labels`, or override one (repeatable)", gathered);
    command.option(
      "--app-module <path>",
      "load an app module in addition to kv, kv-disk and `apps` (repeatable)",
      gathered,
    );
  }
  return command;
}

/** Commander takes any word after a switch as its value, such as the module in `serve --insecure app.mjs`. */
function keepArgumentsAfterSwitches(command: Command): void {
  const switches = new Set(command.options.filter(({ optional }) => optional).map(({ long }) => long));
  const parseOptions = command.parseOptions.bind(command);
  // An empty word stays the value, and is refused. It usually comes from an unset shell variable.
  const isArgument = (next = ""): boolean => next.trim() !== "" && !isBooleanWord(next);
  command.parseOptions = (args) =>
    parseOptions(args.map((word, at) => (switches.has(word) && isArgument(args[at + 1]) ? `${word}=true` : word)));
}

function gathered(value: string, before: readonly string[] = []): readonly string[] {
  return [...before, value];
}

/**
 * Loads the settings of a process. Priority: command line, DRUMLINE_* variables, configuration file, defaults.
 * `--label` and `--app-module` add to the value from the other sources. Throws DL_ERR_INVALID_CONFIG, which lists all
 * problems.
 */
export function loadSettings<Kind extends ProcessKind>(
  kind: Kind,
  flags: SettingFlags,
  configPath: string | undefined,
): LoadedConfig<Kind> {
  const { label, appModule, ...long } = flags;
  const sources = { env: process.env, file: readConfigFile(configPath) };
  const added: Record<string, unknown> = {};
  if (Array.isArray(label)) added["labels"] = label.join(",");
  // Add the built-in apps, so that a host with --app-module has them even if the config file lists only other apps.
  if (Array.isArray(appModule)) added["apps"] = [long["apps"] ?? DEFAULT_APPS.join(","), ...appModule].join(",");
  const loaded = loadConfig(kind, { ...sources, flags: { ...long, ...added } });
  if (kind === "master" || Object.keys(added).length === 0) return loaded;
  return addedTo(loadConfig(kind === "serve" ? "serve" : "nodehost", { ...sources, flags: long }), loaded);
}

/**
 * Merges the labels and apps of two configurations: `loaded` was loaded with the flags --label and --app-module, and
 * `below` without them. If both have a label with the same key, the flag wins.
 */
function addedTo<Kind extends ProcessKind>(
  below: LoadedConfig<"nodehost" | "serve">,
  loaded: LoadedConfig<Kind>,
): LoadedConfig<Kind> {
  const { labels, apps = [] }: Partial<NodeHostConfig> = loaded.values;
  const merged = {
    labels: { ...below.values.labels, ...labels },
    apps: [...new Set([...below.values.apps, ...apps])],
  };
  const origins = { ...loaded.origins };
  for (const key of ["labels", "apps"]) {
    const [flag, under = "default"] = [origins[key], below.origins[key]];
    if (flag !== under && under !== "default") origins[key] = `${flag}, ${under}`;
  }
  const warnings = [...new Set([...below.warnings, ...loaded.warnings])];
  return { ...loaded, values: { ...loaded.values, ...merged }, origins, warnings };
}
