/** An on-disk machine gets the entries of different sessions in one batch, with the effect of applying them one by one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { EntrySession } from "../../shared/raft/block.js";
import { SERIES_ID_CLOSE_SESSION, SERIES_ID_OPEN_SESSION } from "../../shared/types/session.js";
import { fc } from "../../test/kit/fast-check.js";
import { block, drain, NEVER } from "../../test/kit/rsm/rsm-kit.js";
import { diskRig } from "../../test/kit/rsm/simulated-disk-machine.js";
import type { SmEntry } from "./state-machine.js";

const CLIENTS = ["00000000000000aa", "f0000000000000bb", "00000000000000cc"];
const REGISTRATIONS = CLIENTS.map((clientId) => ({ clientId, seriesId: SERIES_ID_OPEN_SESSION, respondedTo: 0 }));

/** Applies the entries in blocks of `blockSize`. The machine ends each batch after `appliedMax` entries. */
async function play(sessions: readonly (EntrySession | undefined)[], blockSize: number, appliedMax: number) {
  const { rsm, sink, machine } = diskRig();
  const batches: number[] = [];
  const tables = new Map<number, string | undefined>();
  const apply = (entries: readonly SmEntry[]) => {
    batches.push(entries.length);
    return machine.update(entries.slice(0, appliedMax));
  };
  Object.assign(machine, { partialUpdate: { replaces: machine.update, apply } });
  await rsm.start({ snapshot: undefined, last: 0 }, NEVER);
  const entries = [...REGISTRATIONS, ...sessions].map((session, at) => ({ cmd: `${at}`, ...(session && { session }) }));
  for (let at = 0; at < entries.length; at += blockSize) {
    rsm.enqueue([block(at + 1, entries.slice(at, at + blockSize))]);
    await drain(rsm);
    tables.set(rsm.applied, rsm.sessionHash());
  }
  return { batches, tables, outcome: { applied: machine.applied, results: sink.results, refused: sink.refused } };
}

test("proposals share a batch while the series of each session rise", async () => {
  const round = (seriesId: number) => CLIENTS.map((clientId) => ({ clientId, seriesId, respondedTo: seriesId - 1 }));
  assert.deepEqual((await play([...round(10), undefined, ...round(12), ...round(11)], 100, 100)).batches, [7]);
  const late = round(11).map((session) => ({ ...session, respondedTo: 0 }));
  const early = round(12).map((session) => ({ ...session, respondedTo: 0 }));
  assert.deepEqual((await play([...early, ...late], 100, 100)).batches, [3, 3]);
});

test("results, refusals and the session table do not depend on the batches", async () => {
  const session = fc.record({
    clientId: fc.constantFrom(...CLIENTS),
    seriesId: fc.constantFrom(2, 10, 11, 12, 13, 14, 15, 16, SERIES_ID_OPEN_SESSION, SERIES_ID_CLOSE_SESSION),
    respondedTo: fc.constantFrom(0, 0, 9, 10, 12),
  });
  const entries = fc.array(fc.option(session, { nil: undefined }), { minLength: 10, maxLength: 40 });
  const size = fc.integer({ min: 1, max: 8 });
  await fc.assert(
    fc.property(entries, size, size, async (sessions, blockSize, appliedMax) => {
      const single = await play(sessions, 1, 1);
      const batched = await play(sessions, 1 + blockSize, appliedMax);
      assert.deepEqual(batched.outcome, single.outcome);
      for (const [index, hash] of batched.tables) assert.equal(hash, single.tables.get(index), `table at ${index}`);
    }),
    { numRuns: 200 },
  );
});
