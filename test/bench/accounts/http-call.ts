/** Deposits over HTTP with undici, the fastest of the usual clients. */
import assert from "node:assert/strict";
import { Pool } from "undici";
import type { Call } from "./plan.js";

const HEADERS = { "content-type": "application/json" };

/** Servers take turns, as behind a proxy, so two of three requests reach a host that does not lead their shard. */
export function httpCall(addresses: readonly string[]): Call {
  const pools = addresses.map((address) => new Pool(`http://${address}`, { keepAliveTimeout: 600_000 }));
  let turn = 0;
  return async (account) => {
    const pool = pools[turn++ % pools.length] ?? assert.fail();
    const path = `/main/account/a${account}/deposit`;
    const { statusCode, body } = await pool.request({ path, method: "POST", headers: HEADERS, body: "[1]" });
    const text = await body.text();
    if (statusCode !== 200) throw new Error(`status ${statusCode}: ${text}`);
  };
}
