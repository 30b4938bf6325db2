/**
 * One life of a process with default settings, for full-disk.root.test.ts. Arguments: the data directory, the storage,
 * and the names of its steps. It prints the result of each as a line of JSON.
 */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { open } from "../../deploy/server/index.js";
import { collection, defineObject, type ObjectStorage } from "../../nodehost/objects.js";
import { isOpError } from "../../shared/errors.js";
import { eventually } from "../kit/wait.js";

const KEYS = ["a", "b", "c", "d"];
const PAGE_ROWS = 200;
/** Three of the shortest segments. */
const SHORT_LOG_BYTES = 3 * 1024 * 1024;
const JOB_EFFECTS = 1_000;

const Log = defineObject("log", {
  initial: () => ({}),
  collections: { rows: collection<string>() },
  commands: {
    add({ collections }) {
      for (let i = 0; i < PAGE_ROWS; i++) collections.rows.append("x".repeat(1_000));
    },
    trim({ collections: { rows } }, keep: number) {
      while (rows.size > keep) for (const { key } of rows.list({ limit: 1 })) rows.delete(key);
    },
    clear: ({ collections }) => collections.rows.clear(),
    end: ({ remove }) => remove(),
  },
  queries: { size: ({ collections }) => collections.rows.size },
});

/** Its provider never answers. */
const Job = defineObject("job", {
  initial: () => ({}),
  commands: {
    begin({ start }) {
      for (let i = 0; i < JOB_EFFECTS; i++) start("post", i);
    },
    end: ({ remove }) => remove(),
  },
  effects: { post: { run: (_, _n: number) => new Promise<void>(() => {}) } },
});

const [data = "", storage, ...names] = process.argv.slice(2);
const drumline = await open({ objects: [Log, Job], data, storage: storage as ObjectStorage });
const log = (key: string) => drumline.object(Log, key);
/** A client repeats a call that a full disk refuses until its time is up. An accepted call can take seconds, too. */
const hasty = (key: string) => drumline.object(Log, key, { timeoutMs: 5_000 });

/** Resolves to the code of the refusal, or to "added". */
async function add(key: string): Promise<string> {
  try {
    await hasty(key).add();
    return "added";
  } catch (error) {
    if (!isOpError(error) || error.outcome !== "rejected") throw error;
    return error.code;
  }
}

function logBytes(owner = "host"): number {
  const wal = join(data, owner, "wal");
  const sizeOf = (name: string): number => statSync(join(wal, name), { throwIfNoEntry: false })?.size ?? 0;
  return readdirSync(wal).reduce((sum, name) => sum + sizeOf(name), 0);
}

const STEPS: Record<string, () => Promise<unknown>> = {
  add: () => add("a"),
  async addOnceThereIsRoom() {
    // The logs may need several rounds to give their space back, with pauses of seconds between them.
    await drumline.object(Log, "a", { timeoutMs: 60_000 }).add();
    return "added";
  },
  rows: async () => (await Promise.all(KEYS.map((key) => log(key).size()))).reduce((sum, size) => sum + size),
  shortLogs: () =>
    eventually("both logs are short", () => ["host", "master"].every((owner) => logBytes(owner) <= SHORT_LOG_BYTES)),
  async fill() {
    for (let pages = 0; ;) {
      // While the log still has space to give back, a refusal does not last.
      const isLogShort = logBytes() <= SHORT_LOG_BYTES;
      const code = await add(KEYS[pages % KEYS.length] ?? "");
      if (code === "added") pages += 1;
      else if (code !== "DL_ERR_DISK_FULL" || isLogShort) return { code, rows: pages * PAGE_ROWS };
    }
  },
  async flood() {
    for (let jobs = 0; ; jobs++) {
      try {
        await drumline.object(Job, `job-${jobs}`).begin();
      } catch (error) {
        return { refusal: String(error), effects: jobs * JOB_EFFECTS };
      }
    }
  },
  effects: async () => (await drumline.status()).reduce((sum, { effects = 0 }) => sum + effects, 0),
  trim: () =>
    log("a")
      .trim(10)
      .then(() => "trimmed"),
  async delete() {
    await log("a").trim(10);
    await log("b").trim(10);
    await log("c").clear();
    await log("d").end();
    for await (const key of drumline.keys(Job)) await drumline.object(Job, key).end();
    const stored = async (): Promise<number> => (await drumline.status()).reduce((sum, { rows = 0 }) => sum + rows, 0);
    await eventually("the rows are freed", async () => (await stored()) === 20);
    return "deleted";
  },
  kill: async () => process.kill(process.pid, "SIGKILL"),
};

for (const name of names) {
  const line = `${JSON.stringify(await STEPS[name]?.())}\n`;
  await new Promise((resolve) => process.stdout.write(line, resolve));
}
await drumline.close();
