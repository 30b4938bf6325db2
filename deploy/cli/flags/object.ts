/** The flags of the commands in object/. */
import { YES } from "./common.js";
import { required, text, toggle } from "./flag.js";
import { DIRECTORY, notWith, ONCE, onlyWith, warning } from "./rules.js";

export const OBJECT_LIST = {
  prefix: text("<text>", "list only keys with this prefix"),
  refused: toggle("list only objects that the hosts reject because a newer version wrote them"),
};

export const OBJECT_ERRORS = {
  command: text("<name>", 'only this command, query or effect, or "alarm"'),
  follow: toggle("keep running, and print each new failure"),
};

export const OBJECT_EXPORT = {
  type: text("<name>", "only the objects of this type", ONCE),
  from: text("<backup>", "export from a backup or archive; a local directory needs no running deployment", ONCE),
  at: text(
    "<time>",
    'point in time to export from an archive, such as "2030-01-31 14:05" (default: the latest)',
    onlyWith("from"),
  ),
  changedAfter: text("<time>", "only the objects that have changed in the archive after this time", onlyWith("from")),
  revisions: toggle(
    "include each object's revision, for ifRevision (the default if the change log is on)",
    notWith("from"),
  ),
  force: toggle("export even if messages between objects are pending; they are left out", warning(notWith("at"))),
};

export const OBJECT_IMPORT = {
  replace: toggle("overwrite existing objects"),
  skipExisting: toggle("exit with 0 although existing objects were skipped, as when an import is repeated"),
  keepWork: toggle("replaced objects keep their unfinished effects and awaited replies (the default)"),
  dropWork: toggle("replaced objects lose their unfinished effects, awaited replies and unmentioned timers"),
  dropRows: toggle("replaced objects lose the collections for which the file has no rows"),
  type: text("<names>", "only the objects of these types, separated by commas", ONCE),
  dryRun: toggle("check every line, and write nothing"),
};

export const OBJECT_CHANGES = {
  to: text(
    "<directory>",
    "write an archive for point-in-time recovery (`export --at`), or resume an existing one",
    DIRECTORY,
    ONCE,
  ),
  keep: text(
    "<duration>",
    "retention period of the archive, such as 7d or 4w (default: keep everything)",
    onlyWith("to"),
  ),
  httpAddress: text("<host:port>", "with --to: serve the age of the latest recovery point at /metrics, for Prometheus"),
  after: text("<cursor>", "without --to: continue after this cursor", notWith("to")),
};

export const OBJECT_CHECK = {
  from: required(text("<backup>", "backup to test against; a local directory needs no running deployment", ONCE)),
  keyspace: text("<name>", "the keyspace to check (default: the only one, or those of the module's app)", ONCE),
  force: toggle("accept an incomplete backup"),
};

const TASK_NAME = text("<name>", 'only this command or effect, or "alarm"');
const CONFIRMED_COUNT = {
  dryRun: toggle("count the matches, and change nothing (the default without --yes)"),
  yes: YES,
};

export const OBJECT_RETRY = {
  command: TASK_NAME,
  givenUp: toggle("run the messages and other tasks that were refused instead"),
  dryRun: toggle("count the matches, and change nothing"),
};

export const OBJECT_DROP = {
  command: TASK_NAME,
  waiting: toggle("also discard delivered messages that have not run yet, and pending or running effects"),
  givenUp: toggle("clear the list of refused tasks and permanently failed effects instead"),
  ...CONFIRMED_COUNT,
};

export const OBJECT_REMOVE = { all: toggle("all objects of the type, instead of one key"), ...CONFIRMED_COUNT };
