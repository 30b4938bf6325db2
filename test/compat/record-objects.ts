/** The steps of record-deployment.ts for releases with objects and keyspaces, from 0.2 on. */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { ObjectClient, ObjectRecord } from "../../nodehost/objects.js";
import type { HostClient } from "../../shared/client/index.js";
import { hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../shared/codec/slots.js";
import { eventually } from "../kit/wait.js";
import { BANK, type Bank, everyValue, type Objects } from "./bank-app.js";
import type { Build } from "./build.js";
import { apiOf, HOSTS, objectsOf } from "./places.js";
import type { RecordedCall, RecordedObjects, RecordedPayment, RecordedRequest } from "./recording.js";

const KEYSPACE = "main";
export const SHARDS = 2;
const LONG_TIMEOUT = { timeoutMs: 120_000 };
const HOUR_MS = 3_600_000;
/** Almost the longest time for which a shard keeps an answer. */
const KEPT_MS = 290_000;
const EXPORT = join("objects", "export.jsonl");

/** The first key with this beginning that belongs to the shard at this position in the keyspace. */
export function keyIn(position: number, beginning: string): string {
  for (let i = 0; ; i++) {
    if (Math.floor((hashKeyToSlot(`${beginning}-${i}`) * SHARDS) / KEYSPACE_SLOT_COUNT) === position)
      return `${beginning}-${i}`;
  }
}

const PAYER = keyIn(0, "payer");
const FAR_TILL = keyIn(1, "far");
const CLOSED_TILL = keyIn(1, "closed");

export interface ObjectsPlace {
  readonly build: Build;
  readonly objects: Objects;
  readonly top: string;
  readonly clients: readonly HostClient[];
}

export class ObjectsRecorder {
  readonly #place: ObjectsPlace;
  readonly #drumline: ObjectClient;
  readonly #shardIds: readonly number[];
  readonly #calls: RecordedCall[] = [];
  readonly #requests: RecordedRequest[] = [];
  readonly #failing: RecordedPayment[] = [];

  private constructor(place: ObjectsPlace, drumline: ObjectClient, shardIds: readonly number[]) {
    this.#place = place;
    this.#drumline = drumline;
    this.#shardIds = shardIds;
  }

  /** Creates the keyspace, and runs the other admin commands that came with keyspaces. */
  static async create(place: ObjectsPlace): Promise<ObjectsRecorder> {
    const { build, objects } = place;
    await build.command("keyspace", "create", "gone", "--app", BANK, "--shards", "1");
    await build.command("keyspace", "delete", "gone", "--shards", "--yes", "--reason", "not needed");
    await build.command("keyspace", "create", KEYSPACE, "--app", BANK, "--shards", String(SHARDS));
    await build.command("shard", "defaults", "--place", "vary=zone");
    await build.command("scheduler", "limits", "--snapshot-bandwidth", "20MB");
    const drumline = await objects.connect(HOSTS.map(apiOf), { keyspace: KEYSPACE, ...LONG_TIMEOUT });
    const shardIds = (await drumline.status()).map(({ shardId }) => shardId);
    return new ObjectsRecorder(place, drumline, shardIds);
  }

  /** Writes before and after a snapshot on every host, and exports the objects. The backup comes next. */
  async write(): Promise<void> {
    const { build, top } = this.#place;
    await this.#drumline.object<Bank["Till"]>("till", CLOSED_TILL).setClosed(true);
    await this.#round(1);
    for (const shardId of this.#shardIds) await this.#snapshot(shardId);
    await this.#round(2);
    await eventually("only the failing messages wait", async () => {
      const waiting = (await this.#drumline.status()).map(({ messages, failingCount }) => [messages, failingCount > 0]);
      assert.deepEqual(waiting, [
        [0, false],
        [this.#failing.length, true],
      ]);
      return true;
    });
    mkdirSync(join(top, "objects"));
    await build.command("object", "export", KEYSPACE, join(top, EXPORT), "--force");
  }

  async #round(round: number): Promise<void> {
    const drumline = this.#drumline;
    for (const position of [0, 1]) {
      const box = drumline.object<Bank["Box"]>("box", keyIn(position, `values-${round}`));
      await box.keep(everyValue());
      assert.deepEqual(await box.kept(), everyValue());
      await drumline.object<Bank["Box"]>("box", keyIn(position, "stirred")).stir(round);
      await drumline.object<Bank["Wallet"]>("wallet", keyIn(position, `reminded-${round}`)).remind(HOUR_MS);
    }
    const discarded = drumline.object<Bank["Box"]>("box", `discarded-${round}`);
    await discarded.keep(round);
    await discarded.discard();
    await this.#pay({ till: FAR_TILL, amount: round });
    this.#failing.push(await this.#pay({ till: CLOSED_TILL, amount: 10 * round }));
    await this.#leaveAnswers(round);
  }

  async #pay(payment: RecordedPayment): Promise<RecordedPayment> {
    await this.#drumline.object<Bank["Wallet"]>("wallet", PAYER).pay(payment.till, payment.amount);
    return payment;
  }

  /** Makes calls whose answers no client confirms: a payment, a refusal, and a payment over HTTP. */
  async #leaveAnswers(round: number): Promise<void> {
    const { objects, clients } = this.#place;
    for (const [i, amount] of [100 * round, Number.MAX_SAFE_INTEGER].entries()) {
      const id = { client: `unconfirmed-${round}`, number: i + 1, latestMs: Date.now() + KEPT_MS, confirmed: 0 };
      const call = { shardId: this.#shardIds[0] ?? 0, type: "wallet", key: PAYER, name: "pay", id };
      const args = objects.encodeValue([FAR_TILL, amount], "args");
      const ask = (client: HostClient) => client.callObject({ ...call, args });
      const { value, refusal = "" } = await eventually("the leader answers", () => Promise.any(clients.map(ask)));
      this.#calls.push({ ...call, args: base64(args), value: base64(value), refusal });
    }
    const path = `/${KEYSPACE}/wallet/${PAYER}/pay`;
    const headers = { "content-type": "application/json", "idempotency-key": `key-${round}` };
    const body = JSON.stringify([FAR_TILL, 1_000 * round]);
    const response = await fetch(`http://${objectsOf(HOSTS[0] ?? "")}${path}`, { method: "POST", headers, body });
    assert.equal(response.status, 200);
    this.#requests.push({ path, headers, body, answer: await response.text() });
  }

  async #snapshot(shardId: number, clients = this.#place.clients): Promise<void> {
    const args = this.#place.objects.encodeValue([], "args");
    for (const client of clients) {
      // After a query the replica has applied everything that was answered.
      await client.callObject({ shardId, type: "wallet", key: PAYER, name: "balance", args }, LONG_TIMEOUT);
      await client.requestSnapshot(shardId, { compactionOverhead: 1 }, LONG_TIMEOUT);
    }
  }

  /**
   * Leaves messages in an outbox, one in a snapshot and one in the log, by stopping their receiver. The masters must
   * have stopped, or they would restart it.
   */
  async finish(): Promise<RecordedObjects> {
    const { objects, clients } = this.#place;
    const [sender = 0, receiver = 0] = this.#shardIds;
    const records: ObjectRecord[] = [];
    for await (const record of this.#drumline.export(undefined, { force: true })) records.push(record);
    for (const client of clients) {
      const replica = (await client.info()).clusterInfo.find(({ shardId }) => shardId === receiver);
      await client.stopReplica(receiver, replica?.replicaId ?? 0, LONG_TIMEOUT);
    }
    const waiting = [await this.#pay({ till: FAR_TILL, amount: 10_000 })];
    // On one host only, so that the others keep the second round in their logs.
    await this.#snapshot(sender, clients.slice(0, 1));
    waiting.push(await this.#pay({ till: FAR_TILL, amount: 20_000 }));
    this.#drumline.close();
    return {
      keyspace: KEYSPACE,
      shardIds: this.#shardIds,
      atMs: Date.now(),
      exported: EXPORT,
      records: base64(objects.encodeValue(records, "records")),
      payer: PAYER,
      waiting,
      failing: this.#failing,
      calls: this.#calls,
      requests: this.#requests,
    };
  }
}

function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("base64");
}
