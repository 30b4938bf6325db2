/** Opens recorded directories with the present build, at the addresses where they were written. */

import assert from "node:assert/strict";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { type AdminService, startAdminService } from "../../master/api/index.js";
import { deriveDetectorTiming } from "../../master/detect/index.js";
import { Master } from "../../master/loop/index.js";
import type { MasterMember } from "../../master/members/index.js";
import { builtinApps } from "../../nodehost/apps/index.js";
import { type App, exportedIds, importSnapshot, NodeHost } from "../../nodehost/index.js";
import * as objects from "../../nodehost/objects.js";
import { SimBroker } from "../../nodehost/testkit/bus/sim-broker.js";
import type { Bus } from "../../shared/bus/index.js";
import { HostClient, MasterClient } from "../../shared/client/index.js";
import type { Env } from "../../shared/env/env.js";
import { createSteadyEnv, steadyNow } from "../kit/steady.js";
import { tempDir } from "../kit/temp.js";
import { BANK, defineBank, defineClerk } from "./bank-app.js";
import { DIARY, defineDiary } from "./diary-app.js";
import { app as notesApp } from "./notes-app.js";
import { defineOffice, type Line, OFFICE } from "./office-app.js";
import { readRecording, unpack } from "./pack.js";
import { apiOf, HOSTS, labelsOf, MASTERS, raftOf, takePlaces } from "./places.js";
import type { Recording } from "./recording.js";

const RTT_MS = 20;
const TIMING = deriveDetectorTiming(10_000);
const SETTINGS = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 10_000, compactionOverhead: 1_000 };

/** The directories of the hosts and masters of a recording. */
export const DIRECTORIES = [...HOSTS.map((_, i) => `host-${i + 1}`), ...MASTERS.map((_, i) => `master-${i + 1}`)];

/** Hosts and masters on a simulated bus, which needs no NATS server. */
export class Reopened {
  /** It is down, as in the recording. */
  readonly line: Line = { isUp: false };
  readonly #deploymentId: number;
  readonly #env: Env;
  readonly #apps: App[] = [...builtinApps(), notesApp];
  readonly #broker = new SimBroker({ env: createSteadyEnv() });
  readonly #close: (() => Promise<unknown>)[] = [];
  #clockOffsetMs = 0;
  #buses = 0;
  #control: MasterClient | undefined;

  /** With objects the wall clock continues at the end of the recording, because their answers and alarms have times. */
  constructor({
    deploymentId,
    objects: recorded,
    offices,
    diaries,
  }: Pick<Recording, "deploymentId" | "objects" | "offices" | "diaries">) {
    this.#deploymentId = deploymentId;
    this.#env = createSteadyEnv();
    if (recorded === undefined) return;
    this.#clockOffsetMs = recorded.atMs - steadyNow();
    this.#env = { ...this.#env, wallClockMs: () => Math.floor(steadyNow() + this.#clockOffsetMs) };
    const clerks = offices === undefined ? [] : [defineClerk(objects)];
    this.#apps.push(objects.objectApp(BANK, [...Object.values(defineBank(objects)), ...clerks]));
    if (offices !== undefined)
      this.#apps.push(objects.objectApp(OFFICE, Object.values(defineOffice(objects, this.line))));
    if (diaries !== undefined) this.#apps.push(objects.objectApp(DIARY, [defineDiary(objects, 2, this.line)]));
  }

  /** Sets the wall clock forward, in a recording with objects. */
  skip(ms: number): void {
    this.#clockOffsetMs += ms;
  }

  /** Closes the client together with the hosts. */
  async keep(connecting: Promise<objects.ObjectClient>): Promise<objects.ObjectClient> {
    const client = await connecting;
    this.#close.push(async () => client.close());
    return client;
  }

  #bus(): Bus {
    this.#buses += 1;
    return this.#broker.createBus(`process-${this.#buses}`);
  }

  /** Opens all hosts, and then all masters. Resolves to the hosts. */
  async all(top: string): Promise<NodeHost[]> {
    const hosts = await Promise.all(HOSTS.map((machine, i) => this.host(join(top, `host-${i + 1}`), machine)));
    await Promise.all(MASTERS.map((machine, i) => this.master(join(top, `master-${i + 1}`), machine)));
    return hosts;
  }

  async host(dataDir: string, machine: string): Promise<NodeHost> {
    const nats = this.#bus();
    const host = await NodeHost.open({
      env: this.#env,
      raftAddress: raftOf(machine),
      apiAddress: apiOf(machine),
      dataDir,
      deploymentId: this.#deploymentId,
      rttMs: RTT_MS,
      apps: this.#apps,
      labels: labelsOf(machine),
      master: { nats, reportIntervalMs: 200, peerSilenceMs: TIMING.peerEvidenceMs },
    });
    // A busy machine must not end the process of the test.
    if (this.#apps.some(({ name }) => name === BANK)) objects.objectCalls(host, { commandLimitMs: 0 });
    this.#close.push(async () => {
      await host.close();
      await nats.close();
    });
    return host;
  }

  async master(dataDir: string, machine: string): Promise<Master> {
    const bus = this.#bus();
    const env = this.#env;
    const master = await Master.open({
      env,
      bus,
      deploymentId: this.#deploymentId,
      raftAddress: raftOf(machine),
      members: FIRST_MASTERS,
      dataDir,
      timing: TIMING,
      rttMs: RTT_MS,
    });
    const service = { env, master, address: apiOf(machine), version: "test", settings: SETTINGS };
    const api: AdminService = await startAdminService(service);
    this.#close.push(async () => {
      await api.close();
      await master.close();
      await bus.close();
    });
    return master;
  }

  client(machine: string): HostClient {
    const client = new HostClient(apiOf(machine));
    this.#close.push(async () => client.close());
    return client;
  }

  get control(): MasterClient {
    this.#control ??= new MasterClient(MASTERS.map(apiOf));
    return this.#control;
  }

  async close(): Promise<void> {
    this.#control?.close();
    this.#control = undefined;
    await Promise.all(this.#close.splice(0).map((step) => step()));
  }
}

const FIRST_MASTERS: readonly MasterMember[] = MASTERS.map((machine, i) => {
  return { replicaId: i + 1, raftAddress: raftOf(machine), apiAddress: apiOf(machine) };
});

interface Opened {
  readonly recording: Recording;
  readonly top: string;
  readonly reopened: Reopened;
}

/** Unpacks these directories of a recording for one test. */
export async function open(t: TestContext, release: string, only: readonly string[]): Promise<Opened> {
  const recording = readRecording(release);
  const reopened = new Reopened(recording);
  // Hooks run in order: everything is closed, then the directories are removed, then the addresses are released.
  t.after(() => reopened.close());
  const top = await tempDir();
  t.after(await takePlaces());
  unpack(release, top, only);
  return { recording, top, reopened };
}

/** Imports each export into one directory, with a replica id that its shard never used. */
export async function importAll(
  top: string,
  exports: Recording["exports"],
  to: { directory: string; machine: string },
) {
  for (const { directory } of exports) {
    const from = join(top, directory);
    const replicaId = Math.max(...(await exportedIds(from))) + 1;
    const members = new Map([[replicaId, raftOf(to.machine)]]);
    await importSnapshot({ from, dataDir: join(top, to.directory), replicaId, members });
  }
}

/** Gives a record of today's export the form that the release exported. */
export function asExportedBy(release: string): (record: objects.ObjectRecord) => objects.ObjectRecord {
  const { diaries, objects: recorded } = readRecording(release);
  const records = recorded && (objects.decodeValue(Buffer.from(recorded.records, "base64")) as objects.ObjectRecord[]);
  if (records?.some(({ deleted }) => deleted !== undefined)) return withoutNestedMark;
  return (record) => withoutDeleted(diaries === undefined ? withoutVersions(record) : record);
}

/** A record without the item "[]" of `deleted`, which feature level 12 adds for a state with a nested object. */
function withoutNestedMark(record: objects.ObjectRecord): objects.ObjectRecord {
  return { ...record, ...(record.deleted && { deleted: record.deleted.filter((field) => field !== "[]") }) };
}

/** A record without the field `deleted`, which archives and releases before 0.11 do not export. */
export function withoutDeleted({ deleted: _, ...record }: objects.ObjectRecord): objects.ObjectRecord {
  return record;
}

/**
 * A record without the versions and seeds of its work, which no release before 0.4 has exported. Where today's export
 * has them, they must be those that a record without them means.
 */
function withoutVersions({ wakeVersion, wakeSeed, ...record }: objects.ObjectRecord): objects.ObjectRecord {
  if (wakeVersion !== undefined) assert.equal(wakeVersion, record.version);
  if (wakeSeed !== undefined) assert.equal(wakeSeed, `${record.wakeAt} `);
  const timers = record.timers?.map(({ version, seed, ...timer }) => {
    if (version !== undefined) assert.equal(version, record.version);
    if (seed !== undefined) assert.equal(seed, `${timer.time} ${timer.name}`);
    return timer;
  });
  return { ...record, ...(timers && { timers }) };
}
