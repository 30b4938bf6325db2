/** Workloads on three hosts. Each function sets its workload up, and returns the function that runs one turn. */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../../kit/wait.js";
import { ACCOUNTS } from "../accounts/plan.js";
import { privateMiB, usageOf } from "../accounts/usage.js";
import { recordOf } from "../steady/subject.js";
import { burst, type Call, callFor, callWhile, percentile, randomText, throughput } from "../workload/calls.js";
import { incrementOf } from "../workload/counter-app.js";
import {
  connectCounter,
  type Deployment,
  deploy,
  type Keyspace,
  LONG_TIMEOUT,
  type Site,
} from "../workload/deployment.js";
import type { Turn } from "./figures.js";
import { evictStateFiles } from "./page-cache.js";

/** A multiple of the number of hosts, so that all lead equally many. */
const SHARDS = 6;
const CALLERS = 256;
/** With 1 kB each, these fill enough pages that some are still cold in the last turn, as with a million small objects. */
const DISK_OBJECTS = 50_000;

/** CPU time counts from the end of the previous turn, to include the work that a build defers into its pause. */
function writeTurn({ cluster }: Deployment, turnMs: number, call: Call): Turn {
  let cpuMs = usageOf(cluster.pids).cpuMs;
  return async () => {
    const outcome = await callFor(CALLERS, turnMs, call);
    const beforeMs = cpuMs;
    cpuMs = usageOf(cluster.pids).cpuMs;
    const serverUs = (1_000 * (cpuMs - beforeMs)) / Math.max(1, outcome.succeeded);
    const memoryMiB = Math.max(...cluster.pids.map(privateMiB));
    return { perSecond: throughput(outcome), serverUs, memoryMiB, failed: outcome.failed };
  };
}

/** Reports throughput instead of the duration, which a build could shorten by rejecting calls. */
export function burstTurn(count: number, call: Call): Turn {
  return async () => {
    const outcome = await burst(count, call);
    return { perSecond: throughput(outcome), failed: outcome.failed };
  };
}

async function importAccounts({ client }: Keyspace, count: number, noteLength = 0): Promise<void> {
  function* records() {
    for (let number = 0; number < count; number++)
      yield { type: "account", key: `a${number}`, state: { ...recordOf(number), note: randomText(noteLength) } };
  }
  await client.import(records());
}

async function waitUntilSettled({ cluster, spreadLeaders }: Deployment): Promise<void> {
  const areHealthy = async () => (await cluster.control.shards()).every(({ state }) => state === "healthy");
  await eventually("all shards are healthy", areHealthy);
  await spreadLeaders();
}

export async function hotWrites(site: Site): Promise<Turn> {
  const deployment = await deploy(site);
  const { account } = await deployment.createKeyspace("main", { shards: SHARDS });
  return writeTurn(deployment, 400, (number) => account(number % ACCOUNTS).deposit(0));
}

/** The hosts restart on a cold page cache, because otherwise every page would still be cached from the import. */
export async function diskWrites(site: Site): Promise<Turn> {
  const deployment = await deploy(site);
  const { cluster } = deployment;
  const keyspace = await deployment.createKeyspace("main", { shards: SHARDS, storage: "disk" });
  await importAccounts(keyspace, DISK_OBJECTS, 840);
  await Promise.all(cluster.hosts.map((host) => host.process.stop()));
  evictStateFiles(site.directory);
  await Promise.all(cluster.hosts.map((host) => cluster.restartHost(host)));
  await waitUntilSettled(deployment);
  return writeTurn(deployment, 1_000, () => keyspace.account(randomInt(DISK_OBJECTS)).deposit(0));
}

export async function distantWrites(site: Site): Promise<Turn> {
  const { account } = await (await deploy(site, { roundTripMs: 60 })).createKeyspace("main", { shards: SHARDS });
  return async () => {
    const outcome = await callFor(2_048, 1_500, (number) => account(number % ACCOUNTS).deposit(0));
    return { perSecond: throughput(outcome), failed: outcome.failed };
  };
}

export async function smallBurst(site: Site): Promise<Turn> {
  const { account } = await (await deploy(site)).createKeyspace("main", { shards: SHARDS });
  return burstTurn(20_000, (number) => account(number % ACCOUNTS).deposit(0));
}

export async function largeBurst(site: Site): Promise<Turn> {
  const { account } = await (await deploy(site)).createKeyspace("main", { shards: SHARDS });
  return burstTurn(400, (number) => account(number).depositWithNote(randomText(100_000)));
}

/** Each command waits for 6 s of its default timeout of 10 s. */
export async function workerPool(site: Site): Promise<Turn> {
  const { account } = await (await deploy(site)).createKeyspace("main", { shards: 1 });
  return async () => {
    const outcome = await callWhile(
      24,
      (number) => number < 48,
      (number) => account(number).deposit(250),
    );
    return { perSecond: throughput(outcome), failed: outcome.failed };
  };
}

/** Small proposals go to the shard of an upload, which takes 6 s. The median is that of the small proposals. */
export async function mixedSizes(site: Site): Promise<Turn> {
  const { addresses } = await deploy(site, { hasCounter: true });
  const { client, shardId } = await connectCounter(site.home, addresses);
  const large = incrementOf(0, 40, 300_000);
  return async () => {
    let isUploading = true;
    const latenciesMs: number[] = [];
    const proposeSmall = async (): Promise<void> => {
      await sleep(100);
      const startMs = performance.now();
      const proposal = client.propose(shardId, incrementOf(1, 0), { timeoutMs: 4_000 });
      await proposal.finally(() => latenciesMs.push(performance.now() - startMs));
    };
    const small = callWhile(4, () => isUploading, proposeSmall);
    const upload = await burst(150, () => client.propose(shardId, large, LONG_TIMEOUT));
    isUploading = false;
    const failed = upload.failed + (await small).failed;
    return { perSecond: throughput(upload), medianMs: percentile(latenciesMs, 50), failed };
  };
}

/** Each turn takes out another host while callers are active, and brings it back when all calls have finished. */
export async function failover(site: Site, signal: "SIGKILL" | "SIGSTOP"): Promise<Turn> {
  const deployment = await deploy(site);
  const { cluster } = deployment;
  const { account } = await deployment.createKeyspace("main", { shards: SHARDS });
  const call: Call = (number) => Promise.all([account(number % ACCOUNTS).deposit(0), sleep(20)]);
  let turns = 0;
  return async () => {
    const host = cluster.hosts[turns++ % cluster.hosts.length] ?? assert.fail();
    await waitUntilSettled(deployment);
    await callFor(24, 1_000, call);
    const calls = callFor(24, 1_000, call);
    await sleep(200);
    host.process.signal(signal);
    const { longestMs, failed } = await calls;
    if (signal === "SIGSTOP") host.process.signal("SIGCONT");
    else await cluster.restartHost(host);
    return { longestMs, failed };
  };
}

export async function scrub(site: Site): Promise<Turn> {
  const shards = 12;
  const deployment = await deploy(site);
  await importAccounts(await deployment.createKeyspace("main", { shards, storage: "disk" }), 12_000);
  await waitUntilSettled(deployment);
  return async () => {
    const startMs = performance.now();
    const { equal, findings } = await deployment.cluster.control.scrub(LONG_TIMEOUT);
    assert.equal(equal, shards, JSON.stringify(findings));
    return { tookMs: performance.now() - startMs };
  };
}
