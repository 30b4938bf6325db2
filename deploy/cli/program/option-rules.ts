/**
 * Before a command runs, finds the options that the command would accept and then ignore.
 *
 * Invariant: no option is ignored silently. A command is refused if it would do something other than its options say.
 * If the result is right despite the ignored option, the command runs and prints a warning.
 */
import type { Command } from "commander";
import { OpError } from "../../../shared/errors.js";
import { isMonthsOrMinutes, MONTHS_OR_MINUTES_HINT } from "../../../shared/text/duration.js";

/** Maps each option's name, without dashes, to its values in command-line order. A switch has the value "". */
type Given = ReadonlyMap<string, readonly string[]>;

interface Finding {
  readonly text: string;
  readonly refuses: boolean;
}

type Rule = (given: Given) => Finding | undefined;

const refusal = (text: string): Finding => ({ text, refuses: true });
const warning = (text: string): Finding => ({ text, refuses: false });

/**
 * Returns a rule that flags the value 0 for the option `name`. The wire protocol reads 0 as "not given", so the option
 * would be ignored.
 */
function notZero(name: string, advice: string, finding = refusal): Rule {
  return (given) => (/^\s*0+\s*$/.test(last(given, name) ?? "") ? finding(`--${name} is 0, ${advice}`) : undefined);
}

/** A rule against an empty value, which usually comes from an unset shell variable. */
function notEmpty(name: string, advice: string): Rule {
  const text = `--${name} is empty, ${advice}`;
  return (given) => (given.get(name)?.some((value) => value.trim() === "") ? refusal(text) : undefined);
}

function notWith(name: string, other: string, finding = refusal): Rule {
  const text = `--${name} has no effect together with --${other}: leave one of them out`;
  return (given) => (given.has(name) && given.has(other) ? finding(text) : undefined);
}

function onlyWith(name: string, other: string, finding = refusal): Rule {
  return (given) =>
    given.has(name) && !given.has(other) ? finding(`--${name} has no effect without --${other}`) : undefined;
}

function unused(...names: readonly string[]): Rule[] {
  return names.map((name) => (given) => (given.has(name) ? warning(`--${name} has no effect here`) : undefined));
}

const LOCAL = unused("master", "timeout", "config");
/** Without the setting `masters`, `serve` would found a separate deployment, and a host would join any deployment. */
const MASTER_FOR_MASTERS: Rule = (given) =>
  given.has("master")
    ? refusal("--master has no effect here: give --masters, with the Raft ports of the masters")
    : undefined;
const SETUP: readonly Rule[] = [...unused("timeout"), MASTER_FOR_MASTERS];
const PROCESS: readonly Rule[] = [
  ...SETUP,
  notEmpty("label", "expected key=value"),
  notEmpty("app-module", "expected the path of a module"),
];
const PLACE = notWith("place", "no-place");
const DIRECT = notWith("master", "api", warning);
const ONE_SHARD = notZero("shard", "expected the id or the name of a shard; leave it out to see all shards");
const DATA = [...LOCAL, notEmpty("data", "expected a directory"), notEmpty("wal-dir", "expected a directory")];
const LIMITS = ["copies", "copies-per-host", "restarts-per-host", "requests-per-host"];
const COPY_SETTINGS = ["storage", "voters", "non-voters", "witnesses", "place", "no-place"];
const BACKUP = [
  notZero("keep", "so all backups are kept", warning),
  ...["to", "keep", "no-wait"].map((name) => notWith(name, "download")),
  ...["to", "download"].map((name) => notEmpty(name, "expected a directory")),
];

/** A rule for an option of `restore` that needs one of the flags `forms`. */
function onlyInForms(name: string, forms: readonly string[], finding = refusal): Rule {
  const text = `--${name} has no effect without ${forms.map((form) => `--${form}`).join(" or ")}`;
  return (given) => (given.has(name) && !forms.some((form) => given.has(form)) ? finding(text) : undefined);
}

const RULES: Readonly<Record<string, readonly Rule[]>> = {
  demo: [...LOCAL, notEmpty("keep", "expected a directory")],
  dev: [...LOCAL, notEmpty("data", "expected a directory")],
  broker: [...LOCAL, notEmpty("host", "expected an address to listen on")],
  completion: [...LOCAL, ...unused("json")],
  init: unused("master", "timeout"),
  "cluster found": SETUP,
  "cluster grow": SETUP,
  master: PROCESS,
  nodehost: PROCESS,
  serve: PROCESS,
  "config print": PROCESS,
  "master backup": BACKUP,
  "backup create": BACKUP,
  restore: [
    ...["keyspace", "shard"].map((name) => onlyInForms(name, ["as", "replace"])),
    ...COPY_SETTINGS.flatMap((name) => [notWith(name, "replace"), onlyInForms(name, ["as", "everything"])]),
    onlyInForms("app", ["as", "everything", "replace"]),
    onlyInForms("force", ["as", "everything", "replace"], warning),
    notWith("shard", "keyspace"),
    notWith("as", "everything"),
    notWith("replace", "everything"),
    notEmpty("as", "expected a name"),
    PLACE,
  ],
  "master recover": [
    onlyWith("lineage", "from"),
    onlyWith("deployment", "confirm"),
    onlyWith("reason", "confirm", warning),
    onlyWith("master", "confirm", warning),
    notWith("yes", "confirm", warning),
  ],
  plan: [ONE_SHARD],
  "op list": [ONE_SHARD],
  "scheduler limits": LIMITS.map((name) => notZero(name, "expected at least 1; scheduler pause stops all changes")),
  recover: [notWith("survivor", "plan"), notZero("survivor", "expected the id of a replica")],
  "shard create": [PLACE, notEmpty("key", "expected a string that identifies this request")],
  "shard change": [PLACE, notZero("revision", "expected the revision that shard show prints")],
  "shard defaults": [PLACE],
  "shard export": [DIRECT, notEmpty("to", "expected the absolute path of a new directory")],
  "keyspace create": [PLACE, notZero("shards", "expected at least 1")],
  "keyspace change": [PLACE],
  "object export": [
    notWith("revisions", "from"),
    onlyWith("at", "from"),
    onlyWith("changed-after", "from"),
    notWith("force", "at", warning),
  ],
  "object changes": [onlyWith("keep", "to"), notWith("after", "to"), notEmpty("to", "expected a directory")],
  "kv get": [DIRECT, notWith("raw", "json", warning)],
  ...Object.fromEntries(["list", "put", "append", "delete", "cas"].map((verb) => [`kv ${verb}`, [DIRECT]])),
  "data inspect": DATA,
  "data shrink": [...DATA, notEmpty("target", "expected an address")],
  "data reconfigure": [...DATA, onlyWith("force", "survivors", warning)],
  "data import": DATA,
  "data checkdisk": LOCAL,
};

/** Commands that run a process, or show its settings. */
const PROCESSES: ReadonlySet<string> = new Set(["master", "nodehost", "serve", "broker", "config print"]);

/**
 * Options that choose what a command acts on. A user who gives such an option twice means both values, but would get
 * only the last.
 */
const SELECTORS: ReadonlySet<string> = new Set([
  ...["machine", "host", "shard", "replica", "type", "all-named", "all-of-app", "all-placed"],
  ...["as", "keyspace", "download"],
  ...["from", "to", "on", "data", "file", "plan", "survivor", "survivors", "members", "masters"],
]);

/** Settings that are lists. A process may get any other setting twice, so that a wrapper script can override it. */
const LISTS: ReadonlySet<string> = new Set([
  ...["masters", "spare-masters", "nats", "labels", "apps", "objects-hosts", "objects-origins"],
]);

/** Checks the options of every command of `program` before it runs. Refusals are DL_ERR_INVALID_ARGUMENT. */
export function installOptionChecks(program: Command, note: (text: string) => void): void {
  const given = new Map<Command, Map<string, string[]>>();
  const record = (command: Command): void => {
    const own = new Map<string, string[]>();
    given.set(command, own);
    for (const name of command.options.map((option) => option.name())) {
      command.on(`option:${name}`, (value: string | undefined) =>
        own.set(name, [...(own.get(name) ?? []), value ?? ""]),
      );
    }
    for (const verb of command.commands) record(verb);
  };
  record(program);
  program.hook("preAction", (_program, command) => {
    const findings = findingsOf(command, (one) => given.get(one) ?? new Map());
    const refused = findings.filter(({ refuses }) => refuses).map(({ text }) => text);
    if (refused.length > 0) throw new OpError("DL_ERR_INVALID_ARGUMENT", refused.join("; "));
    for (const { text } of findings) note(`warning: ${text}`);
  });
}

function findingsOf(command: Command, givenTo: (command: Command) => Given): Finding[] {
  const chain: Command[] = [];
  for (let one: Command | null = command; one !== null; one = one.parent) chain.unshift(one);
  const path = chain
    .slice(1)
    .map((one) => one.name())
    .join(" ");
  const given: Given = new Map(chain.flatMap((one) => [...givenTo(one)]));
  const master = path.startsWith("master ") ? command.parent : null;
  return [
    ...(RULES[path] ?? []).flatMap((rule) => rule(given) ?? []),
    // Reject an empty name, because the masters would read it as "all keyspaces".
    ...(/^(keyspace|object) /.test(path) && command.args[0] === ""
      ? [refusal("the name of the keyspace is empty")]
      : []),
    ...chain.flatMap((one) => repeated(one, givenTo(one), one === command, PROCESSES.has(path))),
    ...(PROCESSES.has(path) ? [] : ambiguousDurations(given)),
    ...(master === null ? [] : settingsBesideVerb(path, givenTo(master), given)),
  ];
}

/** Finds durations such as 1M. The settings of a process, and `--keep`, have checks of their own. */
function ambiguousDurations(given: Given): Finding[] {
  return ["for", "hold", "timeout", "down-after"].flatMap((name) => {
    const value = last(given, name) ?? "";
    return isMonthsOrMinutes(value) ? refusal(`--${name} is ${value}, ${MONTHS_OR_MINUTES_HINT}`) : [];
  });
}

/**
 * Finds options that are given several times with different values. The messages do not quote the values, because they
 * may be passwords.
 */
function repeated(command: Command, given: Given, mayRefuse: boolean, isProcess: boolean): Finding[] {
  const single = command.options.filter((option) => !option.variadic && option.parseArg === undefined);
  return single.flatMap((option) => {
    const name = option.name();
    if (new Set(given.get(name)).size < 2) return [];
    const what = `--${name} is given several times`;
    if (mayRefuse && LISTS.has(name)) return refusal(`${what}, expected once, with commas between the values`);
    return mayRefuse && !isProcess && SELECTORS.has(name)
      ? refusal(`${what}, expected once`)
      : warning(`${what}: the last one counts`);
  });
}

/**
 * Finds master settings that are given to a subcommand such as `master status`. These settings configure a master
 * process and have no effect on the subcommand. The parser accepts them there, because the parent command `master`
 * takes its options at any position.
 */
function settingsBesideVerb(path: string, settings: Given, given: Given): Finding[] {
  const isRecovery = path === "master recover";
  if (isRecovery && !given.has("confirm")) return [];
  return [...settings.keys()].map((name) => {
    // `master status --masters` would show the status of other masters than those that it names.
    const finding = isRecovery || (path === "master status" && name !== "masters") ? warning : refusal;
    const advice = name === "masters" ? ": --master names the masters to ask, by their API ports" : "";
    return finding(`--${name} is a setting of a master's process, and has no effect on ${path}${advice}`);
  });
}

function last(given: Given, name: string): string | undefined {
  return given.get(name)?.at(-1);
}
