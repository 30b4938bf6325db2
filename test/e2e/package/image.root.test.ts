/**
 * Builds both targets of the Dockerfile with buildah, which needs no container engine. The base image is a stand-in made
 * from Debian's mirror and this machine's Node, so the test pulls no image.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { VERSION } from "../../../shared/version.js";
import { missing } from "../../kit/needs.js";
import { tempDir } from "../../kit/temp.js";
import { ROOT, read } from "../../repo/scan.js";
import { copyCheckout, npm, pack } from "./pack.js";

const DOCKERFILE = "deploy/container/Dockerfile";
const [, BASE_IMAGE = "", NODE_MAJOR = ""] = /^FROM (node:(\d+)\S*)/m.exec(read(DOCKERFILE)) ?? [];
const PACKAGE = "/opt/drumline/node_modules/drumline";
const SHOP = `import { defineObject } from "drumline/objects";
export const Counter = defineObject("counter", { initial: () => ({ n: 0 }), commands: { add: ({ state }) => ++state.n } });`;

const top = await tempDir();

/** Runs in a mount namespace of its own, so that no mount outlives a failure. Resolves to the standard output. */
async function run(...words: string[]): Promise<string> {
  // Only the Docker format keeps HEALTHCHECK.
  const env = { ...process.env, BUILDAH_FORMAT: "docker", BUILDAH_ISOLATION: "chroot", TMPDIR: top };
  const { stdout } = await promisify(execFile)("unshare", ["--mount", ...words], { env, maxBuffer: 2 ** 26 });
  return stdout.trim();
}

function buildah(...words: string[]): Promise<string> {
  return run("buildah", "--root", join(top, "storage"), "--runroot", join(top, "run"), ...words);
}

/** The release and the mirror from which this machine installs its packages. */
async function findMirror(): Promise<[string, string]> {
  const release = /^VERSION_CODENAME=(\w+)/m.exec(readFileSync("/etc/os-release", "utf8"))?.[1] ?? assert.fail();
  const filters = [`Release: ${release}`, "Component: main", "Created-By: Packages"];
  const [mirror = ""] = (await run("apt-get", "indextargets", "--format", "$(REPO_URI)", ...filters)).split("\n");
  assert.notEqual(mirror, "", "apt knows no mirror: run apt-get update");
  return [release, mirror];
}

/** Like the real base image, it has Debian, Node, npm and the user `node`. It also gets this machine's way to the registry. */
async function commitBaseImage(): Promise<void> {
  const files = join(top, "base");
  const [release, mirror] = await findMirror();
  await run("debootstrap", "--variant=minbase", "--include=libatomic1", release, files, mirror);
  await run("chroot", files, "useradd", "--uid", "1000", "--create-home", "node");
  assert.ok(Number.parseInt(process.versions.node, 10) >= Number(NODE_MAJOR), `this Node is older than ${BASE_IMAGE}`);
  cpSync(process.execPath, join(files, "usr/local/bin/node"), { dereference: true });
  const npmProgram = realpathSync(await run("sh", "-c", "command -v npm"));
  cpSync(dirname(dirname(npmProgram)), join(files, "usr/local/lib/npm"), { recursive: true });
  symlinkSync("../lib/npm/bin/npm-cli.js", join(files, "usr/local/bin/npm"));
  const registry = (await npm(["config", "get", "registry"], ROOT)).stdout.trim();
  const variables = ["PATH=/usr/local/bin:/usr/bin:/bin", `npm_config_registry=${registry}`];
  const { NODE_EXTRA_CA_CERTS: certificates } = process.env;
  if (certificates !== undefined) {
    cpSync(certificates, join(files, "etc/extra-ca.pem"), { dereference: true });
    variables.push("NODE_EXTRA_CA_CERTS=/etc/extra-ca.pem");
  }
  const container = await buildah("from", "scratch");
  await buildah("add", container, files, "/");
  await buildah("config", ...variables.flatMap((variable) => ["--env", variable]), container);
  await buildah("commit", "--rm", container, BASE_IMAGE);
}

/** An application as deploy/README.md describes it, with files that must stay out of the image. */
async function writeProject(): Promise<string> {
  const project = join(top, "shop");
  for (const folder of ["src", "data", "certs"]) mkdirSync(join(project, folder), { recursive: true });
  writeFileSync(join(project, "package.json"), JSON.stringify({ name: "shop", type: "module" }));
  writeFileSync(join(project, "src", "shop.js"), SHOP);
  for (const secret of [".env", "drumline.yaml", "certs/tls.key"]) writeFileSync(join(project, secret), "secret");
  writeFileSync(join(project, "people"), `admin ann ${"a".repeat(32)}\n`);
  const { code, stderr } = await npm(["install", "--package-lock-only", await pack(project)], project);
  assert.equal(code, 0, stderr);
  return project;
}

interface ImageConfig {
  readonly User: string;
  readonly Entrypoint: string[];
  readonly Healthcheck: { readonly Test: string[] };
}

async function build(name: string, ...flags: string[]): Promise<void> {
  const checkout = join(top, "checkout");
  await buildah(
    "build",
    "--pull=never",
    "--layers",
    "--tag",
    name,
    "-f",
    join(checkout, DOCKERFILE),
    ...flags,
    checkout,
  );
}

/** Checks what both targets have in common. Resolves to a function that runs a shell script in the image. */
async function checkImage(name: string): Promise<(script: string) => Promise<string>> {
  const config: ImageConfig = JSON.parse(await buildah("inspect", "--type", "image", name)).Docker.config;
  const container = await buildah("from", "--pull=never", name);
  const shell = (script: string): Promise<string> => buildah("run", container, "--", "sh", "-ec", script);

  assert.deepEqual([config.User, await shell("id -u; stat -c %U /data /config")], ["node", "1000\nnode\nnode"]);
  assert.equal(await shell("drumline --version"), VERSION);
  assert.equal(await buildah("run", container, "--", ...config.Entrypoint, "--version"), VERSION);

  const files = (await shell(`cd ${PACKAGE} && find . -type f`)).split("\n");
  const needed = ["master/dashboard/page/index.html", "proto/nodehost.proto", "dist/browser.min.mjs"];
  for (const file of needed) assert.ok(files.includes(`./${file}`), file);
  const tests = files.filter((file) => /\.test\.|^\.\/dist\/test\/|\.tsbuildinfo$/.test(file));
  assert.deepEqual(tests, []);
  assert.equal(await shell("find /opt/drumline -writable ! -type l"), "", "the user cannot change the program");
  await shell("test ! -e /opt/drumline/node_modules/@biomejs/biome");

  // The server chooses a free port, and prints it in its ready line.
  const [kind, ...healthCheck] = config.Healthcheck.Test;
  assert.equal(kind, "CMD");
  const results = await shell(`
    cd "$(mktemp -d)"; mkfifo output
    drumline serve --data data --ports 0 --json > output & server=$!
    exec 3< output; read -r ready <&3
    export DRUMLINE_HTTP_ADDRESS=$(node -p 'JSON.parse(process.argv[1]).httpAddress' "$ready")
    ${healthCheck.join(" ")} && echo healthy
    echo "$ready" | grep -o '"keyspace":"main"' || true
    kill $server; wait $server
    ${healthCheck.join(" ")} || echo unhealthy`);
  assert.equal(results, name === "app" ? 'healthy\n"keyspace":"main"\nunhealthy' : "healthy\nunhealthy");
  return shell;
}

test("the Dockerfile builds", { skip: missing("buildah", "debootstrap", "unshare", "apt-get") }, async (t) => {
  await commitBaseImage();
  copyCheckout(join(top, "checkout"));

  await t.test("the default target has the command, without tests or development tools", async () => {
    await build("runtime");
    await checkImage("runtime");
  });

  await t.test("the target app also serves the application, and leaves out its data and secrets", async () => {
    const project = await writeProject();
    await build("app", "--target", "app", "--build-context", `project=${project}`, "--build-arg", "MODULE=src/shop.js");
    const shell = await checkImage("app");
    const expected = [`drumline-${VERSION}.tgz`, "node_modules", "package-lock.json", "package.json", "src"];
    assert.deepEqual((await shell("LC_ALL=C ls -A /app")).split("\n"), expected);
  });
});
