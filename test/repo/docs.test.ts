/**
 * Checks that everything named in the documents exists: linked files, paths in backquotes, npm scripts, and packages.
 * Also checks the links from alerts to the runbook.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { join, posix } from "node:path";
import { test } from "node:test";
import { parse } from "yaml";
import { ROOT, read, textFiles } from "./scan.js";

const documents = textFiles().filter((path) => path.endsWith(".md"));
const files = textFiles();

function exists(path: string): boolean {
  return existsSync(join(ROOT, path));
}

/** The text outside of code blocks. */
function prose(path: string): string {
  return read(path).replace(/^```[\s\S]*?^```/gm, "");
}

test("links between documents are valid", () => {
  assert.ok(documents.length > 0, "the scan sees the documents");
  const broken = documents.flatMap((path) =>
    [...prose(path).matchAll(/\]\(([^)\s]+)\)/g)].flatMap(([, link = ""]) => {
      if (/^[a-z]+:/.test(link)) return [];
      const [file = "", anchor] = link.split("#");
      const target = file === "" ? path : posix.join(posix.dirname(path), file);
      if (!exists(target)) return [`${path}: ${link}`];
      return anchor === undefined || anchorsOf(target).has(anchor) ? [] : [`${path}: ${link}`];
    }),
  );
  assert.deepEqual(broken, []);
});

/** The anchors that GitHub generates for headings, and each `<a id="…">`, which keeps links to a renamed heading valid. */
function anchorsOf(path: string): Set<string> {
  const page = prose(path);
  const generated = [...page.matchAll(/^#+ (.*)$/gm)].map(([, heading = ""]) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, "")
      .replaceAll(" ", "-"),
  );
  const explicit = [...page.matchAll(/<a id="([^"]+)">/g)].map(([, id = ""]) => id);
  return new Set([...generated, ...explicit]);
}

const ALERTS = "deploy/monitoring/alerts.yml";

function assertRunbookLinksResolve(alerts: string): void {
  const { groups }: { groups: { rules: { alert?: string; annotations?: { runbook?: string } }[] }[] } = parse(alerts);
  const rules = groups.flatMap((group) => group.rules).filter((rule) => rule.alert !== undefined);
  assert.ok(rules.length >= 8, `found only ${rules.length} alerts`);
  const sections = [...anchorsOf("deploy/RUNBOOK.md")].map((anchor) => `RUNBOOK.md#${anchor}`);
  const broken = rules
    .filter(({ annotations }) => !sections.includes(annotations?.runbook ?? ""))
    .map(({ alert, annotations }) => `${alert}: ${annotations?.runbook}`);
  assert.deepEqual(broken, []);
}

test("each alert links to a section of the runbook", () => {
  assertRunbookLinksResolve(read(ALERTS));
});

// Operators copy the alerts into Prometheus once, and keep using them after they upgrade Drumline.
test("the runbook links in the alerts of the previous release resolve", async (t) => {
  const tarballs = readdirSync(join(ROOT, "test/compat"))
    .map((release) => `test/compat/${release}/package.tgz`)
    .filter(exists);
  assert.ok(tarballs.length > 0, "the scan sees the releases");
  for (const tarball of tarballs) {
    await t.test(tarball, () => {
      const alerts = execFileSync("tar", ["-xzOf", tarball, `package/${ALERTS}`], { cwd: ROOT, encoding: "utf8" });
      assertRunbookLinksResolve(alerts);
    });
  }
});

/** Paths may be relative to the root; a file name alone may refer to any file. */
test("files named in documents exist", () => {
  const names = new Set(files.map((path) => posix.basename(path)));
  const missing = documents.flatMap((path) =>
    [...prose(path).matchAll(/`([\w./-]+\.(?:ts|mjs|cjs|proto|md|json))`/g)].flatMap(([, named = ""]) => {
      const beside = posix.join(posix.dirname(path), named);
      const isThere = exists(named) || exists(beside) || files.some((file) => file.endsWith(`/${named}`));
      return isThere || (!named.includes("/") && names.has(named)) ? [] : [`${path}: ${named}`];
    }),
  );
  // Files of a data directory, and files that the reader creates.
  const data =
    /: (host|addresses|data-check|fence|serve|growth|handed-back|backup|last-mark)\.json$|: x(\.\w+)?\.test\.ts$|: (first|account|bank|shop|correct|vote|trial|tasks|enable)\.mjs$/;
  assert.deepEqual(
    missing.filter((line) => !data.test(line)),
    [],
  );
});

test("npm scripts named in documents exist", () => {
  const { scripts }: { scripts: Record<string, string> } = JSON.parse(read("package.json"));
  for (const path of documents) {
    for (const [, name = ""] of read(path).matchAll(/\bnpm run ([a-z0-9:-]+)/g)) {
      assert.ok(scripts[name] !== undefined, `${path}: npm run ${name}`);
    }
  }
});

test("docs/internals/dependencies.md gives the reason for each package", () => {
  const manifest: { dependencies: Record<string, string>; devDependencies: Record<string, string> } = JSON.parse(
    read("package.json"),
  );
  const cells = [...read("docs/internals/dependencies.md").matchAll(/^\| (`[^|]+`) \| \S.* \|$/gm)].map(
    ([, cell = ""]) => cell,
  );
  const named = cells.flatMap((cell) => [...cell.matchAll(/`([^`]+)`/g)].map(([, name = ""]) => name));
  const wanted = Object.keys({ ...manifest.dependencies, ...manifest.devDependencies });
  assert.deepEqual(named.sort(), wanted.sort());
});
