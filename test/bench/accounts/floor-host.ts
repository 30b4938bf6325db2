/**
 * One of the three servers of the floor: the sockets and flushes of a replicated increment, and nothing else. Each
 * leads a third of the accounts. It answers when it and one peer have flushed, but has no Raft, no stored answers and no
 * drafts, and survives no failure. Its port for HTTP is a bare `node:http` handler that counts in memory.
 *
 * Arguments: its number, its directory, and the ports of all three.
 */
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { Out } from "../bare/frames.js";
import { BareWal } from "../bare/wal.js";
import { ANSWER_BYTES, addRecord, CALL_BYTES, type FloorRecord, Kind, readRecords } from "./floor-wire.js";

const HOST = "127.0.0.1";
const NOTHING = Buffer.alloc(0);

interface Link {
  readonly socket: Socket;
  readonly out: Out;
}

/** An entry of this host. It is answered after two flushes, one of them its own. */
interface Open {
  readonly body: Buffer;
  readonly client: Link;
  isFlushed: boolean;
  isAcknowledged: boolean;
}

const [number = "", directory = "", ...ports] = process.argv.slice(2);
const me = Number(number);
const wal = new BareWal(join(directory, `wal-${me}`), 0);
const balances = new Map<string, number>();
const peers = new Map<number, Link>();
const links = new Set<Link>();
const open = new Map<number, Open>();
let unwritten: { readonly body: Buffer; readonly flushed: () => void }[] = [];
let lastSequence = 0;
let isTurnDue = false;

function add(key: string, amount: number): number {
  const balance = (balances.get(key) ?? 0) + amount;
  balances.set(key, balance);
  return balance;
}

/** Returns the answers. */
function apply(calls: Buffer): Buffer {
  const answers = Buffer.allocUnsafe((calls.length / CALL_BYTES) * ANSWER_BYTES);
  for (let at = 0, to = 0; at < calls.length; at += CALL_BYTES, to += ANSWER_BYTES) {
    answers.writeUInt32LE(calls.readUInt32LE(at), to);
    answers.writeDoubleLE(add(calls.toString("latin1", at + 5, at + 5 + (calls[at + 4] ?? 0)), 1), to + 4);
  }
  return answers;
}

function answerIfDurable(sequence: number, change: "isFlushed" | "isAcknowledged"): void {
  const entry = open.get(sequence);
  if (entry === undefined) return;
  entry[change] = true;
  if (!entry.isFlushed || !entry.isAcknowledged) return;
  open.delete(sequence);
  addRecord(entry.client.out, { kind: Kind.Answers, host: me, sequence, body: apply(entry.body) });
}

function lead(body: Buffer, client: Link): void {
  const sequence = ++lastSequence;
  open.set(sequence, { body, client, isFlushed: false, isAcknowledged: false });
  for (const { out } of peers.values()) addRecord(out, { kind: Kind.Entry, host: me, sequence, body });
  unwritten.push({ body, flushed: () => answerIfDurable(sequence, "isFlushed") });
}

function follow({ host, sequence, body }: FloorRecord): void {
  const flushed = (): void => {
    const leader = peers.get(host);
    if (leader !== undefined) addRecord(leader.out, { kind: Kind.Ack, host: me, sequence, body: NOTHING });
    apply(body);
  };
  unwritten.push({ body, flushed });
}

function turnSoon(): void {
  if (!isTurnDue) setImmediate(turn);
  isTurnDue = true;
}

function turn(): void {
  isTurnDue = false;
  for (const { out, socket } of links) out.flush(socket);
  if (wal.busy || unwritten.length === 0) return;
  const written = unwritten;
  unwritten = [];
  const bodies = written.map(({ body }) => body);
  wal.write(bodies, () => {
    for (const { flushed } of written) flushed();
    turnSoon();
  });
}

function linkOf(socket: Socket): Link {
  const link = { socket: socket.setNoDelay(true), out: new Out() };
  links.add(link);
  readRecords(socket, (record) => {
    if (record.kind === Kind.Calls) lead(record.body, link);
    else if (record.kind === Kind.Entry) follow(record);
    else answerIfDurable(record.sequence, "isAcknowledged");
    turnSoon();
  });
  return link;
}

const http = createHttpServer((request, response) => {
  let body = "";
  request.on("data", (chunk: Buffer) => {
    body += chunk;
  });
  request.on("end", () => {
    const json = `${add(request.url ?? "", JSON.parse(body)[0])}\n`;
    response.writeHead(200, ["content-type", "application/json", "content-length", `${json.length}`]).end(json);
  });
});
http.keepAliveTimeout = 600_000;
const port = Number(ports[me]);
const servers = [createServer(linkOf).listen(port, HOST), http.listen(port + 1, HOST)];
await Promise.all(servers.map((server) => once(server, "listening")));
process.on("disconnect", () => process.exit());
process.send?.("listens");
await once(process, "message");
for (const [host, other] of ports.entries()) if (host !== me) peers.set(host, linkOf(connect(Number(other), HOST)));
process.send?.("has its peers");
