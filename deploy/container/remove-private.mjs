/**
 * Removes keys, passwords and Drumline's data from the copy of a project that becomes an image, and prints what it
 * removes. It recognizes them by their content where it can, because users choose the names of these directories.
 *
 *   node remove-private.mjs DIRECTORY
 */
import { closeSync, existsSync, openSync, readdirSync, readFileSync, readSync, rmSync } from "node:fs";
import { join, relative } from "node:path";
import { constants, gunzipSync } from "node:zlib";

const HEAD_BYTES = 65_536;
/** Maps the name of a file that marks a directory of data, a backup or an archive to a text that the file contains. */
const MARKERS = new Map([
  ["serve.json", '"deploymentId"'],
  ["dev.json", '"deploymentId"'],
  ["host.json", '"dataSetId"'],
  ["backup.json", '"deploymentId"'],
  ["started.json", '"mastersOnly"'],
  ["last-mark.json", ""],
  ["snapshot.dls", ""],
]);
const PRIVATE_NAME = /^(\.env(\..*)?|.*\.env|drumline\.yaml|rclone\.conf|wal-.*\.seg|.*\.(dls|p12|pfx|jks))$/;
const TAR_NAME = /\.(tgz|tar(\.\w+)?)$/;
/** The application needs its code, whatever that contains. */
const CODE_NAME = /\.([cm]?[jt]sx?|map|node|wasm)$/;
const PRIVATE_CONTENTS = [
  // A PEM key, also inside a string of JSON or YAML.
  /-----BEGIN [A-Z ]*PRIVATE KEY-----(\s|\\[rn])*(Proc-Type:|[A-Za-z0-9+/]{40})/,
  // The seed of a NATS nkey, as in a creds file.
  /^\s*S[A-Z2-7]{57}\s*$/m,
  // A line of a token file.
  /^\s*(read|data|operate|admin|web)[ \t]+\S+[ \t]+["']?[\w+/=.~-]{32,}["']?\s*$/m,
  // A password in a file of settings.
  /^\s*(natsPassword|natsToken):/m,
  // An export of objects.
  /^\{"type":"[^"]*","key":.*"state":/,
];

/** Returns the beginning of a file as text. A gzip file is unpacked. */
function headOf(path) {
  const buffer = Buffer.alloc(HEAD_BYTES);
  const file = openSync(path);
  const head = buffer.subarray(0, readSync(file, buffer));
  closeSync(file);
  try {
    return gunzipSync(head, { finishFlush: constants.Z_SYNC_FLUSH }).toString("latin1", 0, HEAD_BYTES);
  } catch {
    return head.toString("latin1");
  }
}

function holdsData(directory, entries) {
  const isMarker = (name) => MARKERS.has(name) && headOf(join(directory, name)).includes(MARKERS.get(name));
  return entries.some((entry) => entry.isFile() && isMarker(entry.name));
}

function isPrivateFile(path, name) {
  if (CODE_NAME.test(name)) return false;
  // A tar file may be a downloaded backup. Only the packages that npm installs from files are needed.
  if (TAR_NAME.test(name)) return !lockText.includes(`${name}"`);
  if (PRIVATE_NAME.test(name)) return true;
  const head = headOf(path);
  return PRIVATE_CONTENTS.some((pattern) => pattern.test(head));
}

function remove(path) {
  console.log(`left out of the image: ${relative(root, path)}`);
  rmSync(path, { recursive: true });
}

function clean(directory) {
  const entries = readdirSync(directory, { withFileTypes: true });
  if (holdsData(directory, entries)) {
    if (directory === root) throw new Error("the project's directory is a data directory too: move the data elsewhere");
    return remove(directory);
  }
  for (const entry of entries) {
    const path = join(directory, entry.name);
    // `npm ci` replaces node_modules.
    if (entry.isDirectory() && entry.name !== "node_modules") clean(path);
    else if (entry.isFile() && isPrivateFile(path, entry.name)) remove(path);
  }
}

const [, , root] = process.argv;
const lock = ["npm-shrinkwrap.json", "package-lock.json"].map((name) => join(root, name)).find(existsSync);
const lockText = lock === undefined ? "" : readFileSync(lock, "utf8");
clean(root);
