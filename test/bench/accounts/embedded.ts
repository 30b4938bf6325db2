/** Systems that run inside their client's process: `open`, and SQLite as its peer. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { pathToFileURL } from "node:url";
import { exportOf } from "./drumline-driver.js";
import { application } from "./drumline-servers.js";
import { ACCOUNTS, type Access, type Driver, sumOver } from "./plan.js";
import type { Servers, System } from "./servers.js";

type Server = typeof import("../../../deploy/server/index.js");

interface Account {
  deposit(amount: number): Promise<number>;
  balance(): Promise<number>;
}

const KEYS = Array.from({ length: ACCOUNTS }, (_, account) => `a${account}`);

const withoutServers = (access: Access): Servers => ({ access, pids: [], offer: (operation) => operation === "write" });

/** `home` is the folder of a package, or of a built checkout. */
export function opened(name: string, home: string): System {
  return { name, start: async (directory) => withoutServers({ kind: "open", home, directory }) };
}

export const SQLITE: System = {
  name: "SQLite",
  start: async (directory) => withoutServers({ kind: "sqlite", directory }),
};

export async function openDriver({ home, directory }: Access & { kind: "open" }): Promise<Driver> {
  const module = join(directory, "accounts.mjs");
  await writeFile(module, application(home));
  const { Account: definition } = await import(pathToFileURL(module).href);
  const { open }: Server = await import(exportOf(home, "drumline/server"));
  const drumline = await open({ objects: [definition], data: join(directory, "data") });
  const at = (account: number): Account => drumline.object("account", KEYS[account] ?? "") as unknown as Account;
  return { prepare: () => (account) => at(account).deposit(1), sum: () => sumOver((account) => at(account).balance()) };
}

/** Each deposit is a transaction, which is flushed before it returns. */
export function sqliteDriver({ directory }: Access & { kind: "sqlite" }): Driver {
  const database = new DatabaseSync(join(directory, "accounts.db"));
  database.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
    CREATE TABLE accounts (key TEXT PRIMARY KEY, balance INTEGER NOT NULL) WITHOUT ROWID`);
  const deposit = database.prepare(`INSERT INTO accounts VALUES (?, ?)
    ON CONFLICT DO UPDATE SET balance = balance + excluded.balance RETURNING balance`);
  const sum = database.prepare("SELECT total(balance) AS balance FROM accounts");
  return {
    prepare: () => async (account) => deposit.get(KEYS[account] ?? "", 1),
    sum: async () => Number(sum.get()?.["balance"]),
  };
}
