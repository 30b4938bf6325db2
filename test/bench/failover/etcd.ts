/** Three members of etcd and its own Go client, all with default settings (peers/etcd/failover). */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { freePortTriples } from "../../../deploy/cli/local/ports.js";
import { eventually } from "../../kit/wait.js";
import type { Site } from "../workload/deployment.js";
import type { Subject } from "./subject.js";

const SHARD_IDS = [1];
/** At SIGQUIT a Go program prints its stacks and exits, as it does after a panic. */
const SIGNALS = { kill: "SIGKILL", crash: "SIGQUIT", freeze: "SIGSTOP" } as const;

type Ask = (operation: string, key: string) => Promise<number>;

function startClient(program: string, endpoints: readonly string[]): Ask {
  const { stdin, stdout } = spawn(program, ["client", ...endpoints], { stdio: ["pipe", "pipe", "inherit"] });
  const waiting: ((words: readonly string[]) => void)[] = [];
  createInterface(stdout).on("line", (line) => waiting[Number.parseInt(line, 10)]?.(line.split(" ")));
  return (operation, key) =>
    new Promise((resolve, reject) => {
      const settle = ([, status, result]: readonly string[]): void =>
        status === "ok" ? resolve(Number(result)) : reject(new Error(`${operation} failed`));
      stdin.write(`${waiting.push(settle) - 1} ${operation} ${key}\n`);
    });
}

/** `home` is the built Go program. */
export async function startEtcd({ home: program, directory }: Site): Promise<Subject> {
  const ports = await freePortTriples(3);
  const endpoints = ports.map((port) => `http://127.0.0.1:${port}`);
  const peers = ports.map((port) => `http://127.0.0.1:${port + 1}`);
  const cluster = peers.map((url, i) => `m${i}=${url}`).join(",");
  const start = (i: number): ChildProcess =>
    spawn(program, ["member", `m${i}`, join(directory, `m${i}`), `${endpoints[i]}`, `${peers[i]}`, cluster], {
      stdio: "ignore",
    });
  const members = ports.map((_, i) => start(i));
  process.prependOnceListener("exit", () => {
    for (const member of members) member.kill("SIGKILL");
  });
  const ask = startClient(program, endpoints);
  return {
    lanes: [
      { shardIds: SHARD_IDS, isWrite: true, call: () => ask("put", "n") },
      { shardIds: SHARD_IDS, isWrite: false, call: () => ask("version", "n") },
    ],
    async nextVictim() {
      const [leader] = await eventually("a leader of etcd", async () => {
        const terms = await Promise.all(endpoints.map((endpoint) => ask("leader", endpoint)));
        return terms.filter(Boolean).length === 1 ? ([terms.findIndex(Boolean)] as const) : undefined;
      });
      const member = members[leader] ?? assert.fail();
      const exited = new Promise((resolve) => member.once("exit", resolve));
      return {
        shardIds: SHARD_IDS,
        async inflict(fault) {
          if (fault !== "transfer") member.kill(SIGNALS[fault]);
          else await ask("transfer", `${endpoints[leader]},${endpoints[(leader + 1) % 3]}`);
        },
        async recover(fault) {
          if (fault === "freeze") member.kill("SIGCONT");
          else if (fault !== "transfer") members[leader] = await exited.then(() => start(leader));
        },
      };
    },
    countWrites: () => ask("version", "n"),
  };
}
