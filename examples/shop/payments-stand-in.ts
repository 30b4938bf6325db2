/**
 * A stand-in for a payment provider, which moves no money. Like a real one, it makes one charge for each idempotency
 * key, and can reverse a charge by that key. The name of the card chooses what goes wrong:
 *
 * - `declined` is refused.
 * - `flaky` gets status 503 at the first request.
 * - `slow` is charged after two seconds.
 * - `dropped` is charged, and the connection of the first request breaks.
 * - `hanging` is charged, and no request is ever answered.
 * - `silent` is charged, and no request is answered until `breakSilence`.
 */
import { once, setMaxListeners } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

interface Charge {
  /** The key of the order. */
  readonly key: string;
  readonly card: string;
  readonly cents: number;
}

export class PaymentsStandIn {
  /** The charges that were made, also the reversed ones, by idempotency key. */
  readonly charges = new Map<string, Charge>();
  /** Keys whose charges were refunded, or blocked before they were made. */
  readonly reversed = new Set<string>();
  /** The number of requests for each key. */
  readonly requests = new Map<string, number>();
  readonly server = createServer((request, response) => {
    this.#answer(request, response).catch(() => response.destroy());
  });
  readonly #speaks = new AbortController();

  constructor() {
    setMaxListeners(0, this.#speaks.signal);
  }

  breakSilence(): void {
    this.#speaks.abort();
  }

  /** The cents that were charged for an order and not refunded. */
  paidFor(order: string): number {
    const kept = [...this.charges].filter(([id, { key }]) => key === order && !this.reversed.has(id));
    return kept.reduce((sum, [, { cents }]) => sum + cents, 0);
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const body = await json(request);
    if (request.url === "/reverse") {
      this.reversed.add((body as { charge: string }).charge);
      return response.end();
    }
    const charge = body as Charge;
    const id = String(request.headers["idempotency-key"]);
    const isFirst = !this.requests.has(id);
    this.requests.set(id, (this.requests.get(id) ?? 0) + 1);
    if (charge.card === "flaky" && isFirst) return response.writeHead(503).end("try again");
    if (charge.card === "slow") await sleep(2000);
    if (charge.card === "declined" || this.reversed.has(id)) return response.writeHead(402).end();
    this.charges.set(id, charge);
    if (charge.card === "dropped" && isFirst) return response.destroy();
    if (charge.card === "hanging") return undefined;
    if (charge.card === "silent" && !this.#speaks.signal.aborted) await once(this.#speaks.signal, "abort");
    return response.end();
  }
}
