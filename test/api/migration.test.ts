/**
 * Every name of Dragonboat has a counterpart that exists, or a reason on docs/migrating-from-dragonboat.md. That page
 * names only what exists.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as drumline from "../../nodehost/index.js";
import { read } from "../tidy/scan.js";
import { COUNTERPARTS } from "./dragonboat-names.js";

const page = read("docs/migrating-from-dragonboat.md");
/** The backquoted names in a cell of a Markdown table. */
const namesIn = (cell: string): string[] => [...cell.matchAll(/`([^`]+)`/g)].map(([, name = ""]) => name);
const rows = [...page.matchAll(/^\| (`.*) \| (.*) \|$/gm)].map(([, theirs = "", ours = ""]) => ({ theirs, ours }));

/** Types, classes and constants of the package, with their members, as docs/api.txt lists them. */
function exported(): Map<string, Set<string>> {
  const [, entryPoint = "", testing = ""] = read("docs/api.txt").split(/^== drumline(?:\/client)?$/m);
  const found = new Map<string, Set<string>>();
  for (const block of `${entryPoint}${testing.split("== drumline/testing")[1] ?? ""}`.split("\n\n")) {
    const [head = "", ...members] = block.trim().split("\n");
    const [, name] = /^(?:class|interface|type|const|function) (\w+)/.exec(head) ?? [];
    if (name === undefined) continue;
    found.set(name, new Set(members.map((line) => /^ +(?:static )?([\w$]+)/.exec(line)?.[1] ?? "")));
  }
  return found;
}

const ours = exported();

function assertExported(name: string): void {
  const [owner = "", member] = name.split(".");
  if (name.startsWith("DL_ERR_")) assert.ok(ours.get("ERROR_CODES")?.has(name), name);
  else if (member === undefined) assert.ok(ours.has(owner), name);
  else assert.ok(ours.get(owner)?.has(member), name);
}

test("the counterparts of Dragonboat's names are exported, members and all", () => {
  assert.ok(Object.keys(COUNTERPARTS).length >= 220);
  assert.ok(ours.get("NodeHost")?.has("syncPropose"));
  for (const name of Object.values(COUNTERPARTS)) if (name !== "") assertExported(name);
});

test("methods among them exist at run time", () => {
  const methods = Object.values(COUNTERPARTS).filter((name) => /^NodeHost\.[a-z]\w+$/.test(name));
  assert.ok(methods.length > 40);
  for (const name of methods) {
    const member = name.slice("NodeHost.".length);
    assert.ok(member in drumline.NodeHost.prototype || member in drumline.NodeHost || member === "hostId", name);
  }
});

test("the page names symbols that exist on both sides, and every name without a counterpart", () => {
  assert.ok(rows.length > 50);
  for (const name of rows.flatMap(({ theirs }) => namesIn(theirs))) assert.ok(name in COUNTERPARTS, name);
  for (const name of rows.flatMap((row) => namesIn(row.ours))) {
    if (/^[A-Z]\w*(\.\w+)?$/.test(name)) assertExported(name);
  }
  for (const [name, counterpart] of Object.entries(COUNTERPARTS)) {
    if (counterpart === "") assert.ok(page.includes(`\`${name}\``), name);
  }
});

test("the version is that of the package", () => {
  assert.equal(drumline.VERSION, JSON.parse(read("package.json")).version);
});
