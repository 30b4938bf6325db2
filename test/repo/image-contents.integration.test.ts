/** Tests the step of the Dockerfile that keeps keys and data out of an image, on files that the product has written. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { open } from "../../deploy/server/index.js";
import { defineObject } from "../../nodehost/objects.js";
import { TestCa } from "../kit/certificates.js";
import { runProgram } from "../kit/child.js";
import { DRUMLINE } from "../kit/end-to-end.js";
import { tempDir } from "../kit/temp.js";
import { HANG_MS } from "../kit/wait.js";
import { ROOT } from "./scan.js";

const SCRIPT = join(ROOT, "deploy/container/remove-private.mjs");
const Counter = defineObject("counter", { initial: () => ({ n: 0 }), commands: { add: ({ state }) => ++state.n } });

function clean(directory: string): string {
  return execFileSync(process.execPath, [SCRIPT, directory], { encoding: "utf8", stdio: "pipe" });
}

function write(project: string, files: Readonly<Record<string, string | Buffer>>): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(project, name)), { recursive: true });
    writeFileSync(join(project, name), content);
  }
}

/** Leaves a data directory, a backup and an export in the project, under names that no list could know. */
async function writeData(project: string): Promise<void> {
  const data = join(project, "var", "shop");
  const deployment = await open({ objects: [Counter], data, shards: 1 });
  try {
    await deployment.object(Counter, "a").add();
    for (const words of [`backup create --to ${project}/nightly`, `object export main ${project}/dump`]) {
      const argv = [DRUMLINE, ...words.split(" "), "--master", data];
      const { code, errors } = await runProgram(argv, { cwd: project, stallMs: HANG_MS });
      assert.equal(code, 0, errors);
    }
  } finally {
    await deployment.close();
  }
}

test("keys and data stay out of an image under any name, and the application stays in", async (t) => {
  const project = await tempDir();
  const ca = new TestCa();
  t.after(() => ca.remove());
  const key = readFileSync(ca.issue("host").keyFile, "utf8");
  const needed = {
    "package-lock.json": JSON.stringify({ resolved: "file:vendor/drumline.tgz" }),
    "vendor/drumline.tgz": "a package",
    "src/shop.js": `export const example = ${JSON.stringify(key)};`,
    "src/data/host.json": '{"version":"2.0"}',
    "src/backup/backup.json": "{}",
    "pki/ca.crt": readFileSync(ca.caFile),
    "README.md": "A key begins with -----BEGIN PRIVATE KEY-----.",
  };
  await writeData(project);
  write(project, {
    ...needed,
    "pki/a/secret": key,
    "config/account.json": JSON.stringify({ private_key: key }),
    "config/people": `# role name token\nread ann ${"a".repeat(32)}\n`,
    "config/nats": `S${"A".repeat(57)}\n`,
    "config/production.yaml": "natsPassword: secret\n",
    "config/.env.local": "A=secret",
    "old/dump.gz": gzipSync(readFileSync(join(project, "dump"))),
    "old/nightly.tgz": "a downloaded backup",
  });
  assert.match(clean(project), /^left out of the image: var\/shop$/m);
  const entries = readdirSync(project, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const left = entries.map(({ parentPath, name }) => relative(project, join(parentPath, name)));
  assert.deepEqual(left.sort(), Object.keys(needed).sort());

  write(project, { "serve.json": '{"deploymentId":1}' });
  assert.throws(() => clean(project), /is a data directory too/);
});

test("nothing that the image needs of deploy/ counts as private", async () => {
  const copy = await tempDir();
  cpSync(join(ROOT, "deploy"), copy, { recursive: true });
  for (const name of ["tls", ".env"]) rmSync(join(copy, "container", name), { recursive: true, force: true });
  assert.equal(clean(copy), "");
});
