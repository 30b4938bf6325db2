/**
 * Re-exports deploy/launcher/start-up.cjs, which sets V8's flags, with TypeScript types. The `drumline` command calls
 * `startUp` in its launcher. Programs that are started in another way import `startUp` from here.
 */
import { createRequire } from "node:module";

type Role = "host" | "server" | "command";

interface StartUp {
  roleOf(args: readonly string[]): Role;
  startUp(role: Role): void;
}

export const { roleOf, startUp }: StartUp = createRequire(import.meta.url)("../../../../deploy/launcher/start-up.cjs");
