/** The client process of one system. It stays for all rows, so that its code stays compiled. */
import { setTimeout as sleep } from "node:timers/promises";
import { newHistogram } from "../load/meter.js";
import { ACCOUNTS, type Access, type Check, type Driver, type Load, type Request } from "./plan.js";

/** Coprime to the number of accounts: callers that run together get different ones. */
const STRIDE = 7;
const RETRY_MS = 20;
const GIVE_UP_MS = 50_000;
const deposits = { acknowledged: 0, failed: 0 };
let account = 0;

async function driverOf(access: Access): Promise<Driver> {
  if (access.kind === "drumline") return (await import("./drumline-driver.js")).drumlineDriver(access);
  if (access.kind === "open") return (await import("./embedded.js")).openDriver(access);
  if (access.kind === "sqlite") return (await import("./embedded.js")).sqliteDriver(access);
  return (await import("./peer-drivers.js")).PEER_DRIVERS[access.kind](access.ports);
}

/** Each caller makes one call after the other, and at least one. The time of a call includes its failed attempts. */
async function load(driver: Driver, { operation, callers, forMs }: Request & { type: "load" }): Promise<Load> {
  const call = await driver.prepare(operation);
  const histogram = newHistogram();
  const startMs = performance.now();
  let failed = 0;
  const caller = async (): Promise<void> => {
    let nowMs = startMs;
    do {
      const sinceMs = nowMs;
      account = (account + STRIDE) % ACCOUNTS;
      for (;;) {
        try {
          await call(account);
          break;
        } catch (error) {
          failed += 1;
          if (performance.now() > sinceMs + GIVE_UP_MS) throw error;
          await sleep(RETRY_MS);
        }
      }
      nowMs = performance.now();
      histogram.recordValue(Math.ceil((nowMs - sinceMs) * 1000));
    } while (nowMs < startMs + forMs);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const tookMs = performance.now() - startMs;
  const calls = histogram.totalCount;
  if (operation !== "read" && operation !== "find") {
    deposits.acknowledged += calls;
    deposits.failed += failed;
  }
  const atMs = (percentile: number): number => histogram.getValueAtPercentile(percentile) / 1000;
  return { calls, failed, tookMs, p50Ms: atMs(50), p99Ms: atMs(99), slowestMs: atMs(100) };
}

async function answer(driver: Driver, request: Request): Promise<Load | Check> {
  return request.type === "load" ? load(driver, request) : { ...deposits, sum: await driver.sum() };
}

const driver = driverOf(JSON.parse(process.argv[2] ?? ""));
process.on("message", async (request: Request) => process.send?.(await answer(await driver, request)));
process.on("disconnect", () => process.exit());
