/**
 * Measures durable appends: the real log behind the real append queue, compared with a bare asynchronous write of the
 * same bytes to a zero-filled O_DSYNC file. They take turns in the same run.
 *
 * A turn is 64 entries of 16 bytes over 48 groups. As in a host, the next turn is prepared while the previous one is
 * being written, and at most one write is in flight.
 */
import { close as closeFile, constants, open as openFile, type PathLike, write as writeFile } from "node:fs";
import { promisify } from "node:util";
import { LogContestant } from "./append-log.js";
import { type Bench, collect, type Row, ratioRow, secondsSince } from "./report.js";
import { ENTRIES, GROUPS } from "./turns.js";

const MIB = 1024 * 1024;

/** Returns entries per second. */
type Contestant = () => Promise<number>;

export async function appendScenario(bench: Bench): Promise<Row[]> {
  const { quick, directory } = bench;
  const repetitions = quick ? 3 : 25;
  const log = await LogContestant.open(`${directory}/log`, quick ? 50 : 400);
  const bareFile = await BareFile.open(`${directory}/bare`, await log.warmUp(quick ? 200 : 12_000));
  const names = ["log", "bare"] as const;
  const contestants: Readonly<Record<(typeof names)[number], Contestant>> = {
    log: () => log.run(),
    bare: () => bareFile.run(quick ? 50 : 400),
  };
  const rates: Record<(typeof names)[number], number[]> = { log: [], bare: [] };
  try {
    for (let repetition = 0; repetition < repetitions; repetition++) {
      // Each one goes first equally often, so that a drift over time affects both.
      for (let i = 0; i < names.length; i++) {
        const name = names[(i + repetition) % names.length] as (typeof names)[number];
        rates[name].push(await contestants[name]());
      }
      bench.progress("durable appends", (repetition + 1) / repetitions);
    }
  } finally {
    await log.close();
    await bareFile.close();
  }
  const name = `WAL append, ${GROUPS} groups, ${ENTRIES} entries of 16 B per turn`;
  const unit = "entries/s";
  bench.note(`an append writes ${bareFile.bytes} bytes`);
  return [ratioRow(`${name}, to a bare O_DSYNC write`, { ours: rates.log, bare: rates.bare, unit }, 0.8)];
}

/** The fastest possible program, which keeps no log at all. */
class BareFile {
  readonly bytes: number;
  readonly #fd: number;
  readonly #length = 64 * MIB;

  private constructor(fd: number, bytes: number) {
    this.#fd = fd;
    this.bytes = bytes;
  }

  static async open(path: PathLike, bytes: number): Promise<BareFile> {
    const { O_CREAT, O_DSYNC, O_RDWR } = constants;
    const fd = await promisify(openFile)(path, O_CREAT | O_DSYNC | O_RDWR, 0o644);
    const file = new BareFile(fd, bytes);
    for (let at = 0; at < file.#length; at += MIB) await promisify(writeFile)(fd, new Uint8Array(MIB), 0, MIB, at);
    return file;
  }

  async run(turns: number): Promise<number> {
    const bytes = new Uint8Array(this.bytes).fill(7);
    collect();
    const startMs = performance.now();
    await new Promise<void>((resolve, reject) => {
      let done = 0;
      let at = 0;
      const next = (): void => {
        writeFile(this.#fd, bytes, 0, bytes.length, at, (error) => {
          if (error !== null) return reject(error);
          done += 1;
          at = at + 2 * bytes.length > this.#length ? 0 : at + bytes.length;
          if (done === turns) resolve();
          else next();
        });
      };
      next();
    });
    return (turns * ENTRIES) / secondsSince(startMs);
  }

  close(): Promise<void> {
    return promisify(closeFile)(this.#fd);
  }
}
