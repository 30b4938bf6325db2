/**
 * Clients with sessions. Each has one proposal open and repeats it under the same series id through any replica until
 * it is answered. Sometimes a client gives a proposal up, sends an old one again, or closes its session and opens
 * another. With more clients than the shard keeps sessions, live sessions are evicted. R15 checks the answers.
 */
import { EntryType } from "../../../shared/raft/block.js";
import { SERIES_ID_CLOSE_SESSION, SERIES_ID_MAX, SERIES_ID_OPEN_SESSION } from "../../../shared/types/session.js";
import { keyNumber, type SessionOutcome } from "./machine.js";
import type { SimNode, World } from "./model.js";
import type { Prng } from "./prng.js";

const GIVE_UP = 0.02;
const SEND_OLD = 0.06;
const TWICE = 0.15;

interface Client {
  clientId: string;
  seriesId: number;
  /** The highest answered series id that the client reports; it may lag behind the answers received. */
  respondedTo: number;
  command: Uint8Array;
  /** Number of the current proposal; answers to earlier ones are ignored. */
  request: number;
  /** Time of the last attempt; -1 = not sent yet. */
  sentAt: number;
  /** The state of the previous session, which was closed or lost. */
  old: { readonly clientId: string; readonly seriesId: number; readonly respondedTo: number } | undefined;
}

const NOTHING = new Uint8Array(0);

export class SessionClients {
  readonly #world: World;
  readonly #random: Prng;
  readonly #clients: Client[];
  readonly #asked = new Map<number, { readonly client: Client; readonly request: number }>();

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
    this.#clients = Array.from({ length: world.options.sessionClients }, () => this.#born());
  }

  get count(): number {
    return this.#clients.length;
  }

  /** A random client acts through `node`. */
  act(node: SimNode): void {
    const r = this.#random;
    const client = r.pick(this.#clients);
    if (client.old !== undefined && r.chance(SEND_OLD)) {
      node.desk.propose(EntryType.Application, [Uint8Array.of(1)], client.old, true);
      return;
    }
    const waited = this.#world.now - client.sentAt;
    if (client.sentAt >= 0 && waited < this.#world.options.sessionRetryMs && !r.chance(TWICE)) return;
    if (client.sentAt >= 0 && r.chance(GIVE_UP)) this.#giveUp(client);
    const { clientId, seriesId, respondedTo, request } = client;
    const repeats = client.sentAt >= 0;
    client.sentAt = this.#world.now;
    const session = { clientId, seriesId, respondedTo };
    const key = node.desk.propose(EntryType.Application, [client.command], session, repeats);
    if (key !== undefined) this.#asked.set(keyNumber(key), { client, request });
  }

  answered(key: number, outcome: SessionOutcome): void {
    const asked = this.#asked.get(key);
    this.#asked.delete(key);
    if (asked === undefined || asked.client.request !== asked.request) return;
    const { client } = asked;
    if (outcome.kind === "DL_ERR_SESSION_RESULT_LOST") this.#next(client, client.seriesId);
    else if (outcome.result === undefined || client.seriesId === SERIES_ID_CLOSE_SESSION) this.#leave(client);
    else if (client.seriesId === SERIES_ID_OPEN_SESSION) this.#next(client, outcome.result.value);
    else if (this.#random.chance(this.#world.options.sessionChurn)) this.#close(client);
    else this.#next(client, client.seriesId);
  }

  #born(): Client {
    const client: Client = {
      clientId: "",
      seriesId: 0,
      respondedTo: 0,
      command: NOTHING,
      request: 0,
      sentAt: -1,
      old: undefined,
    };
    this.#register(client);
    return client;
  }

  /** Opens a session with a new id and remembers the old one, to send a late proposal under it. */
  #leave(client: Client): void {
    const { clientId, seriesId, respondedTo } = client;
    if (seriesId <= SERIES_ID_MAX) client.old = { clientId, seriesId, respondedTo };
    this.#register(client);
  }

  #register(client: Client): void {
    const half = (): string => ((this.#random.next32() | 1) >>> 0).toString(16).padStart(8, "0");
    Object.assign(client, {
      clientId: half() + half(),
      seriesId: SERIES_ID_OPEN_SESSION,
      respondedTo: 0,
      command: NOTHING,
    });
    this.#begin(client);
  }

  #close(client: Client): void {
    client.seriesId = SERIES_ID_CLOSE_SESSION;
    client.command = NOTHING;
    this.#begin(client);
  }

  #next(client: Client, answered: number): void {
    const { clientId, seriesId, respondedTo } = client;
    if (seriesId <= SERIES_ID_MAX) client.old = { clientId, seriesId, respondedTo };
    const lag = this.#random.int(this.#world.options.sessionLag + 1);
    client.respondedTo = seriesId === SERIES_ID_OPEN_SESSION ? answered : Math.max(respondedTo, answered - lag);
    client.seriesId = answered + 1;
    client.command = Uint8Array.of(this.#random.int(256));
    this.#begin(client);
  }

  #giveUp(client: Client): void {
    const { seriesId } = client;
    if (seriesId <= SERIES_ID_MAX) this.#next(client, seriesId);
  }

  #begin(client: Client): void {
    client.request += 1;
    client.sentAt = -1;
  }
}
