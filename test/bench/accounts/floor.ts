/** The floor: what three Node processes and a client make at best with the same sockets and flushes (floor-host.ts). */
import { fork } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { freePortTriples } from "../../../deploy/cli/local/ports.js";
import { Out } from "../bare/frames.js";
import { ANSWER_BYTES, addRecord, CALL_BYTES, Kind, readRecords } from "./floor-wire.js";
import { httpCall } from "./http-call.js";
import { ACCOUNTS, type Call, type Driver } from "./plan.js";
import type { System } from "./servers.js";

export const FLOOR: System = {
  name: "floor",
  async start(directory, defer) {
    const ports = await freePortTriples(3);
    const program = new URL("floor-host.js", import.meta.url);
    // Like the hosts of a deployment, each has a session of its own, which the kernel's scheduler goes by.
    const hosts = ports.map((_, i) => fork(program, [`${i}`, directory, ...ports.map(String)], { detached: true }));
    for (const host of hosts) {
      const exited = once(host, "exit");
      defer(() => host.kill() && exited);
    }
    await Promise.all(hosts.map((host) => once(host, "message")));
    await Promise.all(hosts.map((host) => host.send("connect") && once(host, "message")));
    const offer = (operation: string): boolean => operation === "write" || operation === "http";
    return { access: { kind: "floor", ports }, pids: hosts.map(({ pid }) => pid ?? 0), offer };
  },
};

export function floorDriver(ports: readonly number[]): Driver {
  const waiting = new Map<number, (balance: number) => void>();
  /** The last balance that a server has answered, by account. */
  const balances = new Array<number>(ACCOUNTS).fill(0);
  let httpCalls = 0;
  let lastId = 0;
  let isDue = false;
  const hosts = ports.map((port) => {
    const socket = connect({ port, host: "127.0.0.1", noDelay: true });
    readRecords(socket, ({ body }) => {
      for (let at = 0; at < body.length; at += ANSWER_BYTES) {
        const id = body.readUInt32LE(at);
        waiting.get(id)?.(body.readDoubleLE(at + 4));
        waiting.delete(id);
      }
    });
    return { socket, out: new Out(), calls: [] as { readonly id: number; readonly key: string }[] };
  });
  const flush = (): void => {
    isDue = false;
    for (const { socket, out, calls } of hosts) {
      if (calls.length === 0) continue;
      const body = Buffer.allocUnsafe(CALL_BYTES * calls.length).fill(0);
      for (const [i, { id, key }] of calls.splice(0).entries()) {
        body.writeUInt32LE(id, CALL_BYTES * i);
        body[CALL_BYTES * i + 4] = body.write(key, CALL_BYTES * i + 5, "latin1");
      }
      addRecord(out, { kind: Kind.Calls, host: 0, sequence: 0, body });
      out.flush(socket);
    }
  };
  const write: Call = (account) =>
    new Promise((resolve) => {
      lastId += 1;
      waiting.set(lastId, (balance) => {
        balances[account] = Math.max(balances[account] ?? 0, balance);
        resolve(balance);
      });
      hosts[account % hosts.length]?.calls.push({ id: lastId, key: `a${account}` });
      if (!isDue) setImmediate(flush);
      isDue = true;
    });
  const post = httpCall(ports.map((port) => `127.0.0.1:${port + 1}`));
  const countedPost: Call = (account) => {
    httpCalls += 1;
    return post(account);
  };
  return {
    prepare: (operation) => (operation === "http" ? countedPost : write),
    // The bare handler replicates nothing, so its calls are only counted.
    sum: async () => balances.reduce((sum, balance) => sum + balance, httpCalls),
  };
}
