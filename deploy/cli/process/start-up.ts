/** The types of deploy/launcher/start-up.cjs, for programs that do not start through the launcher. */
import { createRequire } from "node:module";

type Role = "host" | "server" | "command";

interface StartUp {
  roleOf(args: readonly string[]): Role;
  startUp(role: Role): void;
}

export const { roleOf, startUp }: StartUp = createRequire(import.meta.url)("../../../../deploy/launcher/start-up.cjs");
