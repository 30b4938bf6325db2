/**
 * Frames between the processes of the floor (../bare/frames.ts). Each holds records: u8 kind, u8 host, u32 sequence,
 * u32 length, body. The body of calls and of an entry is a row of calls, that of answers a row of answers.
 */
import type { Socket } from "node:net";
import { Framer, type Out } from "../bare/frames.js";

export const Kind = { Calls: 0, Entry: 1, Ack: 2, Answers: 3 } as const;
/** u32 id, u8 length of the key, key, and room for what else a call must carry. */
export const CALL_BYTES = 48;
/** u32 id, f64 balance. */
export const ANSWER_BYTES = 12;
const HEAD_BYTES = 10;

export interface FloorRecord {
  readonly kind: number;
  readonly host: number;
  readonly sequence: number;
  readonly body: Buffer;
}

export function addRecord(out: Out, { kind, host, sequence, body }: FloorRecord): void {
  const head = Buffer.allocUnsafe(HEAD_BYTES);
  head[0] = kind;
  head[1] = host;
  head.writeUInt32LE(sequence, 2);
  head.writeUInt32LE(body.length, 6);
  out.add(head);
  out.add(body);
}

export function readRecords(socket: Socket, take: (record: FloorRecord) => void): void {
  const framer = new Framer((frame) => {
    for (let at = 0; at < frame.length; ) {
      const end = at + HEAD_BYTES + frame.readUInt32LE(at + 6);
      const body = frame.subarray(at + HEAD_BYTES, end);
      take({ kind: frame[at] ?? 0, host: frame[at + 1] ?? 0, sequence: frame.readUInt32LE(at + 2), body });
      at = end;
    }
  });
  // The processes end in any order.
  socket.on("data", (chunk: Buffer) => framer.push(chunk)).on("error", () => {});
}
