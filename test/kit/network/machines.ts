/** Machines in network namespaces that run `drumline serve`, each in a working directory of its own. */
import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { mkdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { childEnvironment } from "../../../deploy/cli/local/drumline-process.js";
import type { Cleanup } from "../cleanup.js";
import { DRUMLINE } from "../end-to-end.js";
import { type Answer, OpenCommand } from "../terminal.js";
import { eventually, HANG_MS } from "../wait.js";
import type { Namespaces } from "./namespaces.js";

export class Machine {
  /** Its number in the network. */
  readonly at: number;
  readonly address: string;
  readonly dir: string;
  /** What all commands on this machine have printed. */
  readonly #commands: OpenCommand[] = [];
  readonly #prefix: string[];
  /** The `drumline` command that later commands run. */
  program = DRUMLINE;
  #child: ChildProcess | undefined;

  constructor(cleanup: Cleanup, net: Namespaces, at: number, root: string) {
    this.at = at;
    this.address = net.address(at);
    this.dir = join(root, `machine ${at} ü`);
    this.#prefix = [...net.prefix(at)];
    mkdirSync(this.dir);
    cleanup.add(() => this.#killAll());
  }

  get data(): string {
    return join(this.dir, "data");
  }

  get log(): string {
    return this.#commands.map(({ output }) => output).join("--- next start\n");
  }

  /** What its network device has received. Needs a running command. */
  get receivedBytes(): number {
    return Number(/eth0:\s*(\d+)/.exec(read(`/proc/${this.#child?.pid}/net/dev`))?.[1]);
  }

  /** Runs all later commands through this one, which must end with `exec`. What it mounts is seen by that command only. */
  wrap(...words: readonly string[]): void {
    this.#prefix.push(...words);
  }

  /** Starts `drumline <words>`, which keeps running. */
  open(words: string): OpenCommand {
    const [name = "", ...args] = this.#argv(words);
    this.#child = spawn(name, args, { cwd: this.dir, env: childEnvironment(), stdio: ["ignore", "pipe", "pipe"] });
    const command = new OpenCommand(this.#child);
    this.#commands.push(command);
    return command;
  }

  /** The one command of every machine, with further flags. */
  serve(flags = ""): OpenCommand {
    return this.open(`serve ./app.mjs --data ./data --host ${this.address} ${flags}`.trimEnd());
  }

  /** Runs `drumline <words>` to its end. */
  run(words: string): Promise<Answer> {
    const [name = "", ...args] = this.#argv(words);
    return new Promise((resolve) => {
      execFile(name, args, { cwd: this.dir, env: childEnvironment(), timeout: HANG_MS }, (error, stdout, stderr) => {
        resolve({ code: error === null ? 0 : Number(error.code), stdout, stderr });
      });
    });
  }

  /** Runs `drumline <words>`, which must succeed, and resolves to its output. */
  async succeeds(words: string): Promise<string> {
    const { code, stdout, stderr } = await this.run(words);
    assert.equal(code, 0, `${words}: ${stdout}${stderr}`);
    return stdout;
  }

  /** Waits until the running command has printed this. Fails immediately if it ends without. */
  async says(pattern: RegExp): Promise<void> {
    const command = this.#commands.at(-1);
    const isOver = (): boolean => command === undefined || !command.running || pattern.test(command.output);
    await eventually(`${this.address} says ${pattern}`, isOver, HANG_MS / 4);
    if (command?.running === false) await command.exited;
    if (!pattern.test(command?.output ?? "")) throw new Error(`${this.address} ended without ${pattern}`);
  }

  /** The processes that the running command has started, whose command line has this text. */
  children(text = ""): number[] {
    const pid = this.#child?.pid;
    const pids = pid === undefined ? [] : read(`/proc/${pid}/task/${pid}/children`).split(" ");
    return pids.filter((child) => child !== "" && read(`/proc/${child}/cmdline`).includes(text)).map(Number);
  }

  /** Kills all its processes at once. The disk stays. */
  async crash(): Promise<void> {
    const pids = this.#killAll();
    await eventually(`the processes of ${this.address} are gone`, () => !pids.some(isAlive));
    await this.#commands.at(-1)?.exited;
  }

  /** Kills all its processes, and removes its data. */
  async lose(): Promise<void> {
    await this.crash();
    rmSync(this.data, { recursive: true });
  }

  #killAll(): number[] {
    const child = this.#child;
    if (child?.pid === undefined || child.exitCode !== null || child.signalCode !== null) return [];
    // It must not start another child while they are listed.
    child.kill("SIGSTOP");
    const pids = this.children();
    for (const pid of pids) process.kill(pid, "SIGKILL");
    child.kill("SIGKILL");
    return pids;
  }

  #argv(words: string): string[] {
    return [...this.#prefix, process.execPath, this.program, ...words.split(" ")];
  }
}

/** False also for a process that has ended and waits to be collected. */
export function isAlive(pid: number): boolean {
  return (
    /^State:\s+[^Z]/m.test(read(`/proc/${pid}/status`)) || /^Threads:\s+(?!1$)\d+$/m.test(read(`/proc/${pid}/status`))
  );
}

function read(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}
