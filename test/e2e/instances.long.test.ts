/**
 * `drumline nodehost --instances`: one command runs several hosts on one machine, restarts one that exits, and stops
 * all with one signal. Instances can be added to a data directory of the released build, which can then run all of
 * them.
 */
import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { oldBuild, PREVIOUS } from "../compat/old-build.js";
import { limitOf, MAIN, tempDir } from "../kit/end-to-end.js";

interface ReadyLine {
  readonly event: string;
  readonly instance?: number;
  readonly hostId: string;
  readonly httpAddress: string;
  readonly pid: number;
}

interface Start {
  readonly cluster: LocalCluster;
  readonly program: string;
  readonly data: string;
  readonly flags?: readonly string[];
}

/** One `drumline nodehost`, and the hosts that it has reported as ready. */
class Command {
  readonly lines: ReadyLine[] = [];
  readonly process: DrumlineProcess;

  constructor(t: TestContext, { cluster, program, data, flags = [] }: Start) {
    const place = ["--config", cluster.configPath, "--data", data, "--ports", "0"];
    this.process = new DrumlineProcess({
      name: "machine",
      args: [program, "nodehost", ...place, "--down-after", "5s", "--json", ...flags],
      logPath: `${data}.log`,
      onLine: (line) => this.lines.push(JSON.parse(line)),
    });
    t.after(() => this.process.stop());
  }

  /** The last start of an instance. */
  of(instance: number): ReadyLine | undefined {
    return this.lines.findLast((line) => line.instance === instance);
  }

  get pids(): number[] {
    return this.lines.map(({ pid }) => pid);
  }
}

function assertGone(pids: readonly number[]): void {
  for (const pid of pids) assert.throws(() => process.kill(pid, 0), /ESRCH/);
}

async function answerOf({ httpAddress }: ReadyLine, path: string): Promise<string> {
  return await (await fetch(`http://${httpAddress}${path}`)).text();
}

test("one command runs, watches and stops all hosts of a machine", async (t) => {
  const limit = limitOf(t);
  const old = (await oldBuild(PREVIOUS)).main;
  const directory = join(await tempDir(), "deployment");
  const data = join(directory, "machine");
  mkdirSync(directory);
  const cluster = new LocalCluster({ directory, downAfterMs: 5_000, program: old });
  t.after(() => cluster.stop());
  await cluster.startBroker();
  await cluster.startMasters(1);
  const start = async (program: string, place: string, ...flags: string[]): Promise<[Command, ReadyLine]> => {
    const command = new Command(t, { cluster, program, data: place, flags });
    await command.process.ready();
    const [line] = command.lines;
    assert.ok(line !== undefined);
    return [command, line];
  };
  const [released, before] = await start(old, data);
  assert.equal(await released.process.stop(60_000), true);

  const [both] = await start(MAIN, data, "--instances", "2");
  const [first, second] = await limit.until("both are ready", () => {
    const [one, two] = [both.of(1), both.of(2)];
    return one === undefined || two === undefined ? undefined : [one, two];
  });
  assert.equal(first?.hostId, before.hostId, "the host with data is the first instance");
  assert.ok(second !== undefined);
  await limit.until("ready", async () => (await answerOf(first, "/readyz")) === "ok\n");
  await limit.until("the masters know both", async () => {
    const rows = await cluster.control.hosts();
    return rows.length === 2 && rows.every((row) => row.state === "up");
  });

  process.kill(second.pid, "SIGKILL");
  await limit.until("the first one says what is missing", async () => {
    return (await answerOf(first, "/readyz")) === "not ready: instance 2\n";
  });
  const again = await limit.until("the second one is back", () => {
    const row = both.of(2);
    return row?.pid === second.pid ? undefined : row;
  });
  assert.equal(again.hostId, second.hostId);
  assert.equal(both.of(1)?.pid, first.pid, "the first one kept running");
  assert.match(readFileSync(both.process.logPath, "utf8"), /"instance":2,.*connected to the message bus/);
  assert.equal(await both.process.stop(60_000), true, "one signal stops all in order");
  assertGone(both.pids);

  const [hurried] = await start(MAIN, data, "--instances", "2");
  hurried.process.signal("SIGINT");
  hurried.process.signal("SIGTERM");
  const { code } = await hurried.process.exited;
  assert.ok(code === 130 || code === 143, `the second signal ends it immediately, exit code ${code}`);
  await limit.until("no host is left", () => {
    assertGone(hurried.pids);
    return true;
  });

  const fewer = new Command(t, { cluster, program: MAIN, data });
  await assert.rejects(fewer.process.ready(), new RegExp(`host drain ${second.hostId}`));
  const [back] = await start(old, data, "--instances", "2");
  await limit.until("the released build runs both", () => back.of(1) !== undefined && back.of(2) !== undefined);
  assert.deepEqual([back.of(1)?.hostId, back.of(2)?.hostId], [first.hostId, second.hostId]);
});
