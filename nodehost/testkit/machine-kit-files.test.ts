/** The conformance check with machines that add files to their snapshots. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FilingMachine, put } from "../../test/kit/rsm/filing-machine.js";
import { textOf } from "../../test/kit/rsm/rsm-kit.js";
import type { KitDisk } from "../rsm/machine-driver.js";
import type { App, SnapshotFileInfo, SnapshotFiles, SnapshotSink, SnapshotSource } from "../rsm/state-machine.js";
import { SimDisk } from "./files/sim-disk.js";
import { checkStateMachine } from "./machine-kit.js";

const COMMANDS = Array.from({ length: 12 }, (_, i) => Buffer.from(`c${i};`));

function kitDisk(files: SimDisk): KitDisk {
  let places = 0;
  const place = async (): Promise<{ dataDir: string }> => {
    places += 1;
    const dataDir = `/kit/${places}`;
    await files.makeDirectory(dataDir);
    return { dataDir };
  };
  return { files, place, crash: place };
}

async function problemsOf(make: (disk: SimDisk, directory: string) => FilingMachine): Promise<string[]> {
  const disk = new SimDisk();
  const app: App = { name: "filing", kind: "memory", create: (_, id) => make(disk, `/machines/${id}`) };
  return (await checkStateMachine(app, COMMANDS, kitDisk(disk))).map(({ check, message }) => `${check}: ${message}`);
}

test("a machine with external files passes with a disk, and needs one", async () => {
  assert.deepEqual(await problemsOf((disk, directory) => new FilingMachine(disk, directory)), []);
  const disk = new SimDisk();
  const app: App = { name: "filing", kind: "memory", create: () => new FilingMachine(disk, "/machines/x") };
  const [problem] = await checkStateMachine(app, COMMANDS);
  assert.match(problem?.message ?? "", /checked on a disk: give one/);
});

test("finds a machine that omits its file", async () => {
  class Forgetful extends FilingMachine {
    override async saveSnapshot(sink: SnapshotSink): Promise<void> {
      await sink.write(Buffer.from(this.text));
    }
    override async recoverFromSnapshot(source: SnapshotSource): Promise<void> {
      this.text = await textOf(source);
      this.filed = "";
    }
  }
  const problems = await problemsOf((disk, directory) => new Forgetful(disk, directory));
  assert.ok(
    problems.some((text) => text.startsWith("recovery: state hash")),
    problems.join("; "),
  );
});

test("finds a machine that uses the snapshot's file after the recovery", async () => {
  class Clinging extends FilingMachine {
    #path: string | undefined;
    override async recoverFromSnapshot(
      source: SnapshotSource,
      signal: AbortSignal,
      files: readonly SnapshotFileInfo[],
    ): Promise<void> {
      await super.recoverFromSnapshot(source, signal, files);
      this.#path = files[0]?.path;
    }
    override getHash(): string {
      const lost = this.#path !== undefined && this.disk.peek(this.#path) === undefined;
      return lost ? "its file is gone" : super.getHash();
    }
  }
  const problems = await problemsOf((disk, directory) => new Clinging(disk, directory));
  assert.ok(
    problems.some((text) => text.includes("its file is gone")),
    problems.join("; "),
  );
});

test("a machine may change the file that it saved from afterwards", async () => {
  class Careless extends FilingMachine {
    override async saveSnapshot(sink: SnapshotSink, signal: AbortSignal, files: SnapshotFiles): Promise<void> {
      await super.saveSnapshot(sink, signal, {
        addFile: async (fileId, path, metadata) => {
          await files.addFile(fileId, path, metadata);
          await put(this.disk, path, Buffer.from("something else"));
        },
      });
    }
  }
  assert.deepEqual(await problemsOf((disk, directory) => new Careless(disk, directory)), []);
});
