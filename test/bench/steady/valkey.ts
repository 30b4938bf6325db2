/** Valkey with two replicas, which keeps each record as a hash. It has no masters, so the benchmark starts its new replica. */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { Redis } from "ioredis";
import { freePortTriples } from "../../../deploy/cli/local/ports.js";
import { sharedFlush } from "../accounts/peer-drivers.js";
import { findValkey, serveValkey } from "../accounts/peer-servers.js";
import { type Place, recordOf, type Subject, until } from "./subject.js";

const RECONNECT_MS = 50;
const WAKE_MS = 50;

/** A text says why it cannot run here. */
export async function startValkey({ directory, objects, defer }: Place): Promise<Subject | string> {
  const program = await findValkey();
  if (typeof program === "string") return program;
  const ports = await freePortTriples(4);
  const servers = new Map<number, ChildProcess>();
  const start = (number: number): void => {
    const place = {
      dir: join(directory, `${number}`),
      port: ports[number],
      primary: number > 0 ? ports[0] : undefined,
    };
    servers.set(number, serveValkey(program.file, place, defer));
  };
  const kill = async (number: number): Promise<void> => {
    const server = servers.get(number);
    servers.delete(number);
    if (server?.kill("SIGKILL") === true) await once(server, "exit");
  };
  const connect = (number: number): Redis => {
    const retries = {
      retryStrategy: () => RECONNECT_MS,
      maxLoadingRetryTime: RECONNECT_MS,
      maxRetriesPerRequest: null,
    };
    const client = new Redis({ host: "127.0.0.1", port: ports[number] ?? 0, enableAutoPipelining: true, ...retries });
    defer(() => client.disconnect());
    return client.on("error", () => {});
  };
  const loaded = async (number: number): Promise<void> => {
    const client = connect(number);
    await until(async () => (await client.dbsize()) === objects);
  };
  for (const number of [0, 1, 2]) start(number);
  const redis = connect(0);
  const flushed = oneAtATime(sharedFlush(redis));
  // After WAITAOF, Valkey can leave the rest of a pipeline unread until more arrives. ioredis sends CLIENT outside of it.
  const waking = setInterval(() => void redis.client("ID").catch(() => {}), WAKE_MS);
  defer(() => clearInterval(waking));
  await until(async () => (await redis.info("replication")).match(/state=online/g)?.length === 2);
  return {
    async create(numbers) {
      const writes = numbers.map((number) => {
        const { tags, address, ...plain } = recordOf(number);
        return redis.hset(`a${number}`, { ...plain, tags: JSON.stringify(tags), address: JSON.stringify(address) });
      });
      await Promise.all([...writes, flushed()]);
    },
    deposit: (number) => Promise.all([redis.hincrby(`a${number}`, "balance", 1), flushed()]),
    balance: async (number) => Number(await redis.hget(`a${number}`, "balance")),
    pids: () => [...servers.values()].map(({ pid }) => pid ?? 0),
    work: {
      async repair(begin) {
        const [lost, fresh] = servers.has(2) ? [2, 3] : [3, 2];
        await kill(lost);
        await rm(join(directory, `${lost}`), { recursive: true });
        await begin();
        start(fresh);
        await loaded(fresh);
      },
    },
    async kill() {
      const numbers = [...servers.keys()];
      await Promise.all(numbers.map(kill));
      return async () => {
        for (const number of numbers) start(number);
        await Promise.all([loaded(0), loaded(1)]);
      };
    },
  };
}

/** A flush blocks the connection. With one for each turn, an open loop would outrun a disk that takes a millisecond. */
function oneAtATime(flush: () => Promise<unknown>): () => Promise<unknown> {
  let last: Promise<unknown> = Promise.resolve();
  let isWaiting = false;
  const begin = (): Promise<unknown> => {
    isWaiting = false;
    return flush();
  };
  return () => {
    if (!isWaiting) last = last.then(begin, begin);
    isWaiting = true;
    return last;
  };
}
