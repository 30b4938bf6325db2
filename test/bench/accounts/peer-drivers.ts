/** Calls the other systems through their usual Node clients. Each answer waits for a flushed majority of three. */
import type { Etcd3 } from "etcd3";
import type { Redis } from "ioredis";
import { ACCOUNTS, type Driver, sumOver } from "./plan.js";

const HOST = "127.0.0.1";
const POSTGRES_CONNECTIONS = 32;
/** Limit of a put after a failure. etcd itself would wait 7 s for one that it has forwarded to a dead leader. */
const ETCD_FAILOVER_MS = 500;

/**
 * Returns the wait for a flushed majority, which the writes of one turn share. WAIT makes the primary ask its replicas,
 * which otherwise report once a second.
 */
export function sharedFlush(redis: Redis): () => Promise<unknown> {
  let shared: Promise<unknown> | undefined;
  return () => {
    shared ??= new Promise((resolve) => {
      setImmediate(() => {
        shared = undefined;
        resolve(Promise.all([redis.wait(1, 0), redis.call("WAITAOF", 1, 1, 0)]));
      });
    });
    return shared;
  };
}

async function valkey([port = 0]: readonly number[]): Promise<Driver> {
  const { Redis } = await import("ioredis");
  const redis = new Redis({ host: HOST, port, enableAutoPipelining: true });
  const flushed = sharedFlush(redis);
  const read = async (account: number): Promise<number> => Number(await redis.get(`a${account}`));
  const write = (account: number): Promise<unknown> => Promise.all([redis.incr(`a${account}`), flushed()]);
  return { prepare: (operation) => (operation === "read" ? read : write), sum: () => sumOver(read) };
}

async function postgres([port = 0]: readonly number[]): Promise<Driver> {
  const { Pool } = await import("pg");
  const pool = new Pool({ host: HOST, port, user: "postgres", max: POSTGRES_CONNECTIONS, idleTimeoutMillis: 0 });
  await pool.query("CREATE TABLE accounts (id integer PRIMARY KEY, balance integer NOT NULL) WITH (fillfactor = 50)");
  await pool.query("INSERT INTO accounts SELECT id, 0 FROM generate_series(0, $1::integer - 1) id", [ACCOUNTS]);
  const prepared = (name: string, text: string) => async (account: number) =>
    Number((await pool.query({ name, text, values: [account] })).rows[0].balance);
  const read = prepared("read", "SELECT balance FROM accounts WHERE id = $1");
  const write = prepared("write", "UPDATE accounts SET balance = balance + 1 WHERE id = $1 RETURNING balance");
  return { prepare: (operation) => (operation === "read" ? read : write), sum: () => sumOver(read) };
}

/**
 * etcd cannot add, but counts the puts of each key: its version is the balance. The first port is the leader's. After
 * an error the next server is used, because the client's own circuit breakers would refuse all calls for seconds.
 */
async function etcd(ports: readonly number[]): Promise<Driver> {
  const { Etcd3 } = await import("etcd3");
  let failures = 0;
  const open = (): Etcd3 => new Etcd3({ hosts: `${HOST}:${ports[failures % ports.length]}` });
  let current = open();
  const call = async <T>(ask: (client: Etcd3) => Promise<T>): Promise<T> => {
    const client = current;
    try {
      return await ask(client);
    } catch (error) {
      // A client that has failed three times refuses all calls for five seconds, so a new one takes over.
      if (client === current) {
        failures += 1;
        current = open();
      }
      throw error;
    }
  };
  const read = async (account: number): Promise<number> =>
    Number((await call((client) => client.get(`a${account}`).exec())).kvs[0]?.version ?? 0);
  const write = (account: number): Promise<unknown> =>
    call((client) => {
      const put = client.put(`a${account}`).value("1");
      return (failures > 0 ? put.options({ deadline: Date.now() + ETCD_FAILOVER_MS }) : put).exec();
    });
  return { prepare: (operation) => (operation === "read" ? read : write), sum: () => sumOver(read) };
}

export const PEER_DRIVERS = { valkey, postgres, etcd };
