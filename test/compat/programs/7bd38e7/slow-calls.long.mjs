/** Sends more calls than a slow state machine answers in ten seconds, and then some more, all with time to spare. */
import { setTimeout as pause } from "node:timers/promises";
import { NodeHost } from "drumline";
import { ShardClient } from "drumline/client";
import { bytes, journal, PATIENT, startAlone, works } from "../kit.mjs";

const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0", dataDir: "host" });
await startAlone(host, 1, () => journal(20));
const client = new ShardClient(async () => [host.apiAddress]);
const send = async (length) => {
  const answers = await Promise.all(Array.from({ length }, () => client.propose(1, bytes("a"), PATIENT)));
  return new Set(answers.map(({ value }) => value)).size;
};
await works("answered", () => Promise.all([send(1_200), pause(11_000).then(() => send(20))]));
client.close();
await host.close();
