/** The rule for the permissions of a file that holds a private key. */
import { invalidConfig } from "../../input/arguments.js";

/** Read access for all users. The group may read a key, because Kubernetes mounts secrets that way. */
const READ_BY_OTHERS = 0o004;

/** Throws DL_ERR_INVALID_CONFIG if every user can read the file `path`, which the option `name` names. */
export function checkKeyIsPrivate(name: string, path: string, mode: number): void {
  // Windows has no such permissions, and reports every file as readable by all.
  if ((mode & READ_BY_OTHERS) === 0 || process.platform === "win32") return;
  const problem = `has mode ${(mode & 0o777).toString(8)}, so every user can read the private key`;
  throw invalidConfig(`${name} ${path} ${problem}: run chmod 600 on it, or mount it with defaultMode: 0440`);
}
