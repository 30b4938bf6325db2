/** Tests of snapshot transfers that every transport must pass. */
import assert from "node:assert/strict";
import { isOpError, OpError } from "../../../shared/errors.js";
import type { SnapshotHeader } from "../../transport/port.js";
import { createErrorCodeMatcher, SAMPLE_SNAPSHOT_HEADER } from "./suite-kit.js";
import type { ClusterTestRegistrar, TransportTestHost } from "./test-cluster.js";

const CHUNK = 64 * 1024;

async function* source(chunks: number, seen = fresh()): AsyncGenerator<Uint8Array> {
  try {
    for (let i = 0; i < chunks; i++) {
      seen.produced += 1;
      yield new Uint8Array(CHUNK).fill(i & 0xff);
    }
  } finally {
    seen.returned = true;
  }
}

function fresh(): { produced: number; returned: boolean } {
  return { produced: 0, returned: false };
}

/** Yields one chunk, and then stalls permanently. */
async function* slow(): AsyncGenerator<Uint8Array> {
  yield new Uint8Array(10);
  await new Promise(() => {});
}

/** Sends a snapshot with the sample header. */
function sendSample(
  from: TransportTestHost,
  to: TransportTestHost,
  chunks: AsyncIterable<Uint8Array>,
  signal?: AbortSignal,
) {
  return from.transport.sendSnapshot(to.hostId, SAMPLE_SNAPSHOT_HEADER, chunks, signal);
}

export function registerSnapshotTests(clusterTest: ClusterTestRegistrar): void {
  registerTransferTests(clusterTest);
  registerResumeTests(clusterTest);
  registerBreakTests(clusterTest);
  registerEndTests(clusterTest);
  registerBoundTests(clusterTest);
}

function registerTransferTests(clusterTest: ClusterTestRegistrar): void {
  clusterTest("a snapshot arrives whole, with its header, and is acknowledged after it is stored", async (c) => {
    const [a, b] = await c.twoHosts();
    let header: SnapshotHeader | undefined;
    const parts: Uint8Array[] = [];
    let stored = false;
    b.recorder.store = async (from, h, chunks) => {
      assert.equal(from.hostId, a.hostId);
      header = h;
      for await (const chunk of chunks) parts.push(chunk.slice());
      await c.delay(5);
      stored = true;
    };
    const big = new Uint8Array(700_001).map((_, i) => (i * 7) & 0xff);
    async function* chunks(): AsyncGenerator<Uint8Array> {
      yield big.subarray(0, 1);
      yield new Uint8Array(0);
      yield big.subarray(1);
    }
    await sendSample(a, b, chunks());
    assert.ok(stored);
    assert.deepEqual(header, SAMPLE_SNAPSHOT_HEADER);
    assert.equal(Buffer.compare(Buffer.concat(parts), big), 0);
    assert.ok(parts.every((p) => p.length <= 256 * 1024));
    assert.equal(a.transport.stats().snapshotsSent, 1);
    assert.equal(b.transport.stats().snapshotsReceived, 1);
  });

  clusterTest("an empty snapshot is a snapshot", async (c) => {
    const [a, b] = await c.twoHosts();
    await sendSample(a, b, source(0));
    assert.equal(b.transport.stats().snapshotsReceived, 1);
  });

  clusterTest("a receiver that needs nothing more may accept early", async (c) => {
    const [a, b] = await c.twoHosts();
    b.recorder.store = async () => {};
    const seen = fresh();
    await sendSample(a, b, source(2000, seen));
    assert.ok(seen.returned);
    assert.ok(seen.produced < 2000);
  });

  clusterTest("backpressure: the source is read only as fast as the receiver reads", async (c) => {
    const [a, b] = await c.twoHosts();
    const seen = fresh();
    const total = 1024;
    let consumed = 0;
    let furthest = 0;
    b.recorder.store = async (_from, _header, chunks) => {
      for await (const _ of chunks) {
        if (consumed < 30) await c.delay(5);
        consumed += 1;
        furthest = Math.max(furthest, seen.produced - consumed);
      }
    };
    await sendSample(a, b, source(total, seen));
    assert.equal(consumed, total);
    assert.ok(furthest < total / 2, `the source ran ${furthest} of ${total} chunks ahead`);
  });
}

function registerResumeTests(clusterTest: ClusterTestRegistrar): void {
  const whole = new Uint8Array(700_001).map((_, i) => (i * 7) & 0xff);
  const header = {
    ...SAMPLE_SNAPSHOT_HEADER,
    snapshot: { ...SAMPLE_SNAPSHOT_HEADER.snapshot, sizeBytes: whole.length },
  };
  /** Returns the bytes that the receiver got, and the offsets that the sender was asked for. */
  const transfer = async (c: Parameters<Parameters<ClusterTestRegistrar>[1]>[0], goOnAt: number) => {
    const [a, b] = await c.twoHosts();
    const parts: Uint8Array[] = [];
    const asked: number[] = [];
    b.recorder.store = async (_from, _header, chunks) => {
      chunks.goOnAt?.(goOnAt);
      for await (const chunk of chunks) parts.push(chunk.slice());
    };
    async function* from(offset: number): AsyncGenerator<Uint8Array> {
      asked.push(offset);
      yield whole.subarray(offset);
    }
    await a.transport.sendSnapshot(b.hostId, header, { from });
    return { asked, got: Buffer.concat(parts) };
  };

  clusterTest("a transfer continues where the receiver says, behind what came before", async (c) => {
    const { asked, got } = await transfer(c, 300_000);
    assert.deepEqual(asked, [300_000]);
    assert.equal(Buffer.compare(got, whole.subarray(300_000)), 0);
  });

  clusterTest("all of it may be there already", async (c) => {
    const { asked, got } = await transfer(c, whole.length);
    assert.deepEqual([asked, got.length], [[whole.length], 0]);
  });

  clusterTest("a stream that can be read only once cannot continue: that is an error, not a gap", async (c) => {
    const [a, b] = await c.twoHosts();
    b.recorder.store = async (_from, _header, chunks) => {
      chunks.goOnAt?.(5);
      for await (const _ of chunks);
    };
    async function* once(): AsyncGenerator<Uint8Array> {
      yield whole;
    }
    await assert.rejects(
      a.transport.sendSnapshot(b.hostId, header, once()),
      createErrorCodeMatcher("DL_ERR_MALFORMED"),
    );
    assert.equal(b.transport.stats().snapshotsReceived, 0);
  });
}

function registerBreakTests(clusterTest: ClusterTestRegistrar): void {
  clusterTest("the receiver's error reaches the sender with its code", async (c) => {
    const [a, b] = await c.twoHosts();
    b.recorder.store = async (_from, _header, chunks) => {
      for await (const _ of chunks) throw new OpError("DL_ERR_DISK_FULL", "no room");
    };
    const seen = fresh();
    const sent = sendSample(a, b, source(2000, seen));
    await assert.rejects(sent, createErrorCodeMatcher("DL_ERR_DISK_FULL"));
    assert.ok(seen.returned);
    assert.equal(b.transport.stats().snapshotsReceived, 0);
  });

  clusterTest("a refused hello refuses the stream with its code", async (c) => {
    const a = await c.host({ host: 1 });
    const b = await c.host({ host: 2, deploymentId: 78 });
    const sent = sendSample(a, b, source(1));
    await assert.rejects(sent, createErrorCodeMatcher("DL_ERR_DEPLOYMENT_MISMATCH"));
  });

  clusterTest("abort: the sender gets DL_ERR_CANCELED, the receiver's reader an error", async (c) => {
    const [a, b] = await c.twoHosts();
    const abort = new AbortController();
    const broken = Promise.withResolvers<void>();
    let error: unknown;
    b.recorder.store = async (_from, _header, chunks) => {
      try {
        for await (const _ of chunks) abort.abort();
      } catch (e) {
        error = e;
        broken.resolve();
        throw e;
      }
    };
    const sent = sendSample(a, b, slow(), abort.signal);
    await assert.rejects(sent, createErrorCodeMatcher("DL_ERR_CANCELED"));
    await broken.promise;
    assert.ok(isOpError(error));
    const again = sendSample(a, b, source(1), abort.signal);
    await assert.rejects(again, createErrorCodeMatcher("DL_ERR_CANCELED"));
  });
}

function registerEndTests(clusterTest: ClusterTestRegistrar): void {
  clusterTest("a source that fails ends the stream on both sides", async (c) => {
    const [a, b] = await c.twoHosts();
    const reading = Promise.withResolvers<void>();
    const broken = Promise.withResolvers<void>();
    b.recorder.store = async (_from, _header, chunks) => {
      try {
        for await (const _ of chunks) reading.resolve();
      } catch (e) {
        broken.resolve();
        throw e;
      }
    };
    async function* failing(): AsyncGenerator<Uint8Array> {
      yield new Uint8Array(10);
      // Tearing down a connection may lose what was written just before, so wait until the receiver reads.
      await reading.promise;
      throw new Error("disk gone");
    }
    await assert.rejects(sendSample(a, b, failing()), createErrorCodeMatcher("DL_ERR_ABORTED"));
    await broken.promise;
    assert.equal(b.transport.stats().snapshotsReceived, 0);
  });

  clusterTest("a host that closes breaks its streams on both sides", async (c) => {
    // Make the stall timeout endless, so that a stream can end only when its host notices the closed connection.
    const limits = { snapshotStallMs: 2_000_000_000 };
    const a = await c.host({ host: 1, limits });
    const b = await c.host({ host: 2, limits });
    const reading = Promise.withResolvers<void>();
    const broken = Promise.withResolvers<void>();
    b.recorder.store = async (_from, _header, chunks) => {
      try {
        for await (const _ of chunks) reading.resolve();
      } catch (e) {
        broken.resolve();
        throw e;
      }
    };
    const sent = sendSample(a, b, slow());
    const rejected = assert.rejects(sent, createErrorCodeMatcher("DL_ERR_UNREACHABLE"));
    await reading.promise;
    await b.transport.close();
    await broken.promise;
    await rejected;
    const closed = assert.rejects(sendSample(b, a, slow()), createErrorCodeMatcher("DL_ERR_CLOSED"));
    await closed;
    const gone = sendSample(a, b, source(1));
    await assert.rejects(gone, createErrorCodeMatcher("DL_ERR_UNREACHABLE"));
  });
}

function registerBoundTests(clusterTest: ClusterTestRegistrar): void {
  clusterTest("too many streams are DL_ERR_SYSTEM_BUSY, at the receiver and at the sender", async (c) => {
    const a = await c.host({ host: 1, limits: { snapshotStreamsOutMax: 2 } });
    const b = await c.host({ host: 2, limits: { snapshotStreamsInMax: 1 } });
    const other = await c.host({ host: 3 });
    const begun = Promise.withResolvers<void>();
    const release = Promise.withResolvers<void>();
    b.recorder.store = async (_from, _header, chunks) => {
      for await (const _ of chunks);
      begun.resolve();
      await release.promise;
    };
    other.recorder.store = b.recorder.store;
    const first = sendSample(a, b, source(1));
    await begun.promise;
    const second = sendSample(a, b, source(1));
    await assert.rejects(second, createErrorCodeMatcher("DL_ERR_SYSTEM_BUSY"));
    const third = sendSample(a, other, source(1));
    const fourth = sendSample(a, other, source(1));
    await assert.rejects(fourth, createErrorCodeMatcher("DL_ERR_SYSTEM_BUSY"));
    release.resolve();
    await first;
    await third;
    await sendSample(a, b, source(1));
    assert.equal(b.transport.stats().snapshotsReceived, 2);
  });

  clusterTest("P56: messages continue while a snapshot streams", async (c) => {
    const [a, b] = await c.twoHosts();
    const release = Promise.withResolvers<void>();
    b.recorder.store = async (_from, _header, chunks) => {
      await release.promise;
      for await (const _ of chunks);
    };
    const sent = sendSample(a, b, source(300));
    await c.sendUntil(a, b.hostId, () => b.recorder.received.length > 5);
    release.resolve();
    await sent;
    assert.equal(b.transport.stats().snapshotsReceived, 1);
  });
}
