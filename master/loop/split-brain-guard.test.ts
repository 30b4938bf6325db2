/**
 * Tests when masters may initialise a deployment, and when they must only observe. Uses a simulated bus and virtual
 * time.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimBroker } from "../../nodehost/testkit/bus/sim-broker.js";
import { DISCOVER_DEPLOYMENT_SUBJECT, rollCallSubject } from "../../shared/bus/subjects.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { decodeDiscoverRequest, encodeDiscoverReply } from "../../shared/wire/index.js";
import { info } from "../../test/kit/detect/detect-fixtures.js";
import { ManualClock } from "../../test/kit/manual-clock.js";
import { MasterState } from "../db/index.js";
import { ReportStore } from "../detect/index.js";
import { SplitBrainGuard, type SplitBrainGuardOptions } from "./split-brain-guard.js";

const DEPLOYMENT = 7;
const LISTEN_MS = 9_000;

async function open(move?: SplitBrainGuardOptions["move"]) {
  const time = new ManualClock(1);
  const broker = new SimBroker({ env: time.env });
  const [bus, other] = [broker.createBus("a"), broker.createBus("b")];
  await time.run(0);
  const reports = new ReportStore(1_000);
  const env = { ...createRealEnv(), ...time.env };
  const bootstrapGuard = new SplitBrainGuard({
    env,
    bus,
    reports,
    deploymentId: DEPLOYMENT,
    listenMs: LISTEN_MS,
    move,
  });
  return { time, broker, bus, other, reports, bootstrapGuard };
}

function obeyed(lineage: number, term: number) {
  return { ...info("h1", 1), highestMasterLineage: lineage, highestMasterTerm: term };
}

test("the first leader listens without interruption before it initializes the deployment", async () => {
  const { time, broker, bootstrapGuard } = await open();
  assert.match(bootstrapGuard.whyNotInitialised(), /checking for other masters/);
  await time.run(LISTEN_MS - 100);
  broker.cut("a", { noticedAfterMs: 1 });
  await time.run(50);
  assert.match(bootstrapGuard.whyNotInitialised(), /not connected/);
  broker.heal("a");
  for (let i = 0; i < 1_000 && /not connected/.test(bootstrapGuard.whyNotInitialised()); i++) await time.run(10);
  assert.match(
    bootstrapGuard.whyNotInitialised(),
    /checking for other masters/,
    "what was heard before the gap is not enough",
  );
  await time.run(LISTEN_MS);
  assert.equal(bootstrapGuard.whyNotInitialised(), "");
});

test("the guard ends early when hosts have answered its call, and none has obeyed a master", async () => {
  const { time, other, reports, bootstrapGuard } = await open();
  other.subscribe(rollCallSubject(DEPLOYMENT), () => reports.onReport(obeyed(0, 0)));
  bootstrapGuard.whyNotInitialised();
  await time.run(900);
  assert.match(bootstrapGuard.whyNotInitialised(), /checking/, "other masters and hosts get time to object");
  await time.run(100);
  assert.equal(bootstrapGuard.whyNotInitialised(), "");
});

test("a host that objects after an early end stops the masters permanently; a registered one does not", async () => {
  const { time, reports, bootstrapGuard } = await open();
  const db = new MasterState().view();
  const own = { lineage: 0, term: 5 };
  reports.onReport({ ...obeyed(0, 0), hostId: "h2" });
  bootstrapGuard.whyNotInitialised();
  await time.run(1_000);
  assert.equal(bootstrapGuard.whyNotInitialised(), "");
  reports.onDeltaOnlyHost(obeyed(0, 3));
  const registered = Object.create(db, { hosts: { value: new Map([["h1", {}]]) } });
  assert.equal(bootstrapGuard.whyObserveOnly(registered, own), "");
  assert.match(bootstrapGuard.whyObserveOnly(db, own), /refused: host h1 has obeyed masters/);
  await time.run(LISTEN_MS);
  assert.match(bootstrapGuard.whyObserveOnly(registered, own), /refused: host h1 has obeyed masters/);
});

test("leading masters of the same deployment are detected; those of another one are not asked", async () => {
  for (const [answered, refused] of [
    [DEPLOYMENT, true],
    [DEPLOYMENT + 1, false],
  ] as const) {
    const { time, other, bootstrapGuard } = await open();
    other.subscribe(DISCOVER_DEPLOYMENT_SUBJECT, ({ payload }) => {
      other.publish(
        decodeDiscoverRequest(payload).replyTo,
        encodeDiscoverReply({ deploymentId: answered, masters: ["m:1", "n:1"], takesDeltas: true }),
      );
    });
    bootstrapGuard.whyNotInitialised();
    await time.run(LISTEN_MS);
    const why = bootstrapGuard.whyNotInitialised();
    assert.equal(/refused: deployment 7 has masters already, at m:1 n:1/.test(why), refused, why);
    assert.equal(why === "", !refused);
  }
});

test("hosts that obeyed masters show that the deployment existed before", async () => {
  const { time, reports, bootstrapGuard } = await open();
  reports.onReport(obeyed(0, 0));
  bootstrapGuard.whyNotInitialised();
  await time.run(LISTEN_MS);
  assert.equal(bootstrapGuard.whyNotInitialised(), "", "hosts that never obeyed anybody are no reason against it");
  reports.onReport(obeyed(0, 3));
  assert.match(
    bootstrapGuard.whyNotInitialised(),
    /refused: host h1 has obeyed masters of deployment 7 \(lineage 0, term 3\)/,
  );
});

test("a host that sends only changes to its former masters also shows it", async () => {
  const { time, reports, bootstrapGuard } = await open();
  bootstrapGuard.whyNotInitialised();
  const change = obeyed(0, 3);
  assert.equal(reports.takesDelta(change), false);
  reports.onDeltaOnlyHost(change);
  await time.run(LISTEN_MS);
  assert.match(
    bootstrapGuard.whyNotInitialised(),
    /refused: host h1 has obeyed masters of deployment 7 \(lineage 0, term 3\)/,
  );
});

test("masters only observe with an older term than hosts have obeyed, and in an unconfirmed lineage", async () => {
  const { reports, bootstrapGuard } = await open();
  const db = new MasterState();
  reports.onReport(obeyed(1, 5));
  const why = (lineage: number, term: number): string => bootstrapGuard.whyObserveOnly(db.view(), { lineage, term });
  db.confirmedLineage = 1;
  assert.equal(why(1, 5), "");
  assert.equal(why(1, 6), "");
  assert.match(why(1, 4), /host h1 has obeyed higher masters \(lineage 1, term 5\)/);
  assert.match(why(0, 9), /higher masters/);
  assert.match(why(2, 1), /shard 0 was rebuilt \(lineage 2\)/);
  db.confirmedLineage = 2;
  assert.equal(why(2, 1), "");
});

test("a master that has only moved asks for no review, unless a recovery came before or after the move", async () => {
  const { bootstrapGuard } = await open({ lineageBefore: 1, lineage: 2 });
  const db = new MasterState();
  const why = (lineage: number): string => bootstrapGuard.whyObserveOnly(db.view(), { lineage, term: 1 });
  assert.match(why(2), /recover --confirm/);
  db.confirmedLineage = 1;
  assert.match(why(2), /^the only master has moved/);
  assert.match(why(3), /recover --confirm/);
});
