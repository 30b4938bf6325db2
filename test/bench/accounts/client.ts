/** The client process of one system. It stays for all rows, so that its code stays compiled. */
import { setTimeout as sleep } from "node:timers/promises";
import { newHistogram } from "../load/meter.js";
import { ACCOUNTS, type Access, type Check, type Driver, type Load, type LoadRequest, type Request } from "./plan.js";

/** Coprime to the number of accounts: callers that run together get different ones. */
const STRIDE = 7;
const RETRY_MS = 20;
const GIVE_UP_MS = 50_000;
const deposits = { acknowledged: 0, failed: 0 };
let account = 0;

/** Makes one call, records its latency since `sinceMs`, and resolves to the time of its answer. */
type TimedCall = (sinceMs: number) => Promise<number>;

async function driverOf(access: Access): Promise<Driver> {
  if (access.kind === "drumline") return (await import("./drumline-driver.js")).drumlineDriver(access);
  if (access.kind === "open") return (await import("./embedded.js")).openDriver(access);
  if (access.kind === "sqlite") return (await import("./embedded.js")).sqliteDriver(access);
  return (await import("./peer-drivers.js")).PEER_DRIVERS[access.kind](access.ports);
}

/** Each caller makes one call after the other, and at least one. */
async function closedLoop(call: TimedCall, callers: number, endMs: number): Promise<void> {
  const caller = async (): Promise<void> => {
    let nowMs = performance.now();
    do nowMs = await call(nowMs);
    while (nowMs < endMs);
  };
  await Promise.all(Array.from({ length: callers }, caller));
}

/** Starts calls at a fixed rate. The latency of a call counts from the moment at which it was due. */
async function openLoop(call: TimedCall, perSecond: number, endMs: number): Promise<void> {
  const calls: Promise<number>[] = [];
  for (let dueMs = performance.now(); dueMs < endMs; dueMs += 1000 / perSecond) {
    while (performance.now() < dueMs) await sleep(1);
    calls.push(call(dueMs));
  }
  await Promise.all(calls);
}

/** The latency of a call includes its failed attempts. */
async function load(driver: Driver, { operation, callers, perSecond, forMs }: LoadRequest): Promise<Load> {
  const call = await driver.prepare(operation);
  const histogram = newHistogram();
  const startMs = performance.now();
  let failed = 0;
  const timedCall: TimedCall = async (sinceMs) => {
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
    const nowMs = performance.now();
    histogram.recordValue(Math.ceil((nowMs - sinceMs) * 1000));
    return nowMs;
  };
  if (perSecond === undefined) await closedLoop(timedCall, callers, startMs + forMs);
  else await openLoop(timedCall, perSecond, startMs + forMs);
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
