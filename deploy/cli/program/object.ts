/** The subcommands of `object`. Their work is loaded only when they run. */
import { command, group } from "../flags/command.js";
import {
  OBJECT_CHANGES,
  OBJECT_CHECK,
  OBJECT_DROP,
  OBJECT_ERRORS,
  OBJECT_EXPORT,
  OBJECT_IMPORT,
  OBJECT_LIST,
  OBJECT_REMOVE,
  OBJECT_RETRY,
} from "../flags/object.js";

const inspect = () => import("../object/inspect.js");
const transfer = () => import("../object/transfer.js");
const repair = () => import("../object/repair.js");

const COMMANDS = [
  command("status <keyspace>", {
    help: "show each shard's object count, pending tasks, versions and failures",
    run: async (call, name) => (await import("../common/objects.js")).showObjects(call, name),
  }),
  command("get <keyspace> <type> <key>", {
    help: "show the state, version, size, alarm, timers and effects of an object, and its waiting and failing messages",
    run: async (call, keyspace, type, key) => (await inspect()).getObject(call, { keyspace, type, key }),
  }),
  command("call <keyspace> <type> <key> <method> [arguments]", {
    help: `run a command or query, and print its answer; the arguments are a JSON array, such as '["late"]'`,
    run: async (call, ...[keyspace, type, key, method, json]) =>
      (await inspect()).callObject(call, { keyspace, type, key }, method, json),
  }),
  command("list <keyspace> <type>", {
    help: "list the keys of a type, even if the module no longer defines it",
    flags: OBJECT_LIST,
    run: async (call, keyspace, type, flags) => (await repair()).listObjects(call, keyspace, type, flags),
  }),
  command("errors <keyspace> [type] [key]", {
    help: "show failing alarms, messages, timers and effects, and the last failed calls, with their errors, arguments and hosts",
    flags: OBJECT_ERRORS,
    run: async (call, ...[keyspace, type, key, flags]) =>
      (await import("../object/errors.js")).showErrors(call, { keyspace, type, key }, flags),
  }),
  command("export <keyspace> [file]", {
    help: "write all objects with their alarms and timers as JSON lines, to a new file or to stdout",
    flags: OBJECT_EXPORT,
    run: async (call, name, file, flags) => (await transfer()).exportObjects(call, name, file, flags),
  }),
  command("import <keyspace> <file>", {
    help: "import objects from an export; existing objects are skipped, which makes the exit code 1",
    flags: OBJECT_IMPORT,
    run: async (call, name, file, flags) => (await transfer()).importObjects(call, name, file, flags),
  }),
  command("changes <keyspace>", {
    help: "stream all objects and then their changes as JSON lines, to an archive or to stdout, until stopped",
    flags: OBJECT_CHANGES,
    run: async (call, name, flags) => (await import("../object/changes.js")).followChanges(call, name, flags),
  }),
  command("check <module>", {
    help: "test a module's migrations, index functions and schemas against a backup, and report failures",
    flags: OBJECT_CHECK,
    exits: true,
    run: async (call, module, flags) => (await import("../object/check.js")).checkRelease(call, module, flags),
  }),
  command("retry <keyspace> [type] [key]", {
    help: "retry failing alarms, messages, timers and effects now, including those stopped for crashing a host",
    flags: OBJECT_RETRY,
    run: async (call, ...[keyspace, type, key, flags]) =>
      (await repair()).retryTasks(call, { keyspace, type, key }, flags),
  }),
  command("drop <keyspace> <type> [key]", {
    help: "discard failing alarms, messages, timers and effects permanently",
    flags: OBJECT_DROP,
    run: async (call, ...[keyspace, type, key, flags]) =>
      (await repair()).dropTasks(call, { keyspace, type, key }, flags),
  }),
  command("remove <keyspace> <type> [key]", {
    help: "remove objects with their alarms, messages, timers and effects permanently, without running their code",
    flags: OBJECT_REMOVE,
    run: async (call, ...[keyspace, type, key, flags]) =>
      (await repair()).removeObjects(call, { keyspace, type, key }, flags),
  }),
];

export const object = group(
  "object",
  "inspect, call, export, import and repair the objects of a keyspace, and check a release",
  COMMANDS,
);
