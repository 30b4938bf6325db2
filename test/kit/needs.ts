/** Requirements of the tests in this folder. A test with a missing requirement is skipped, and the reason names it. */
import { accessSync, constants } from "node:fs";
import { delimiter, join } from "node:path";

/** Value for the `skip` option of a test: false, or the reason. */
export function missing(...commands: readonly string[]): string | false {
  if (process.platform !== "linux") return "needs Linux";
  if (process.getuid?.() !== 0) return "needs root";
  const absent = commands.filter((command) => !isInstalled(command));
  return absent.length === 0 ? false : `needs ${absent.join(", ")}`;
}

function isInstalled(command: string): boolean {
  return (process.env.PATH ?? "").split(delimiter).some((folder) => {
    try {
      accessSync(join(folder, command), constants.X_OK);
      return true;
    } catch {
      return false;
    }
  });
}
