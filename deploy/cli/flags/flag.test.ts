/** Tests that a table of flags gives commander its options, and the command its values. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Command } from "../common/commander.js";
import { count, createOption, list, parseFlags, text, toggle, withDefault } from "./flag.js";

const TABLE = {
  copiesPerHost: count("copies"),
  name: withDefault("main", text("<name>", "name")),
  place: list("<rule...>", "rules"),
  noPlace: toggle("no rules"),
  wait: toggle("wait"),
  noWait: toggle("do not wait"),
};

function parse(...args: string[]) {
  const command = new Command().exitOverride();
  for (const [key, flag] of Object.entries(TABLE)) command.addOption(createOption(key, flag));
  return parseFlags(TABLE, command.parse(args, { from: "user" }).opts());
}

test("an absent flag has its default, or is undefined; an absent switch is false", () => {
  const switches = { noPlace: false, wait: false, noWait: false };
  assert.deepEqual(parse(), { copiesPerHost: undefined, name: "main", place: undefined, ...switches });
});

test("values are parsed, and an error names the flag", () => {
  const { copiesPerHost, place } = parse("--copies-per-host", "3", "--place", "a", "b");
  assert.deepEqual([copiesPerHost, place], [3, ["a", "b"]]);
  assert.throws(() => parse("--copies-per-host", "x"), /copies-per-host is "x", expected a number/);
});

test("of a flag and its negation, the later one counts", () => {
  assert.partialDeepStrictEqual(parse("--wait", "--no-wait"), { wait: false, noWait: true });
  assert.partialDeepStrictEqual(parse("--no-wait", "--wait"), { wait: true, noWait: false });
  assert.partialDeepStrictEqual(parse("--no-place"), { place: undefined, noPlace: true });
});
