/** Messages that are dropped before they reach the queue of a replica. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type BlockBody, buildSingleEntryBlockBody, EntryType } from "../../shared/raft/block.js";
import { compressBlockBody } from "../../shared/raft/compressed-block.js";
import { type Message, MessageType } from "../../shared/raft/message.js";
import { compress } from "../rsm/index.js";
import { canDecompressProposal } from "./peer-verifier.js";

const KEY = { replicaId: 1, incarnation: 1, sequence: 1 };

function propose(body: BlockBody): Message {
  return { type: MessageType.Propose, shardId: 1, from: 2, to: 1, term: 1, lineage: 0, body };
}

test("a compressed proposal that cannot be expanded is refused: applied, it would stop every replica", () => {
  const plain = buildSingleEntryBlockBody(EntryType.Application, KEY, Buffer.alloc(1000, "x"));
  const packed = compressBlockBody(plain, compress);
  assert.ok(packed.bytes.length < plain.bytes.length);
  assert.ok(canDecompressProposal(propose(plain)));
  assert.ok(canDecompressProposal(propose(packed)));
  const bytes = packed.bytes.slice();
  bytes.fill(0xff, 70);
  assert.ok(!canDecompressProposal(propose({ ...packed, bytes })));
});
