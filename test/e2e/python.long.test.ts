/** A client in another language needs the .proto files and the address of any host. Uses real processes. */
import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { decodeKvAnswer, encodeKvQuery, encodeKvText } from "../../nodehost/apps/index.js";
import { limitOf, ROOT, tempDir } from "../kit/end-to-end.js";
import { HANG_MS } from "../kit/wait.js";
import { LoadedCluster } from "./kit-cluster.js";

const run = promisify(execFile);
const works = (command: string, ...args: string[]): boolean => spawnSync(command, args).status === 0;
/** Packages of the system are visible only to the Python of the system. */
const python = ["/usr/bin/python3", "python3"].find((name) => works(name, "-c", "import grpc, google.protobuf")) ?? "";
const skip =
  python !== "" && works("protoc", "--version") ? false : "needs protoc, and Python with grpcio and protobuf";

test("Python, with the proto files alone, writes through a host without a replica of the shard", {
  skip,
}, async (t) => {
  const [protos, generated] = [join(ROOT, "proto"), await tempDir()];
  const files = readdirSync(protos).filter((name) => name.endsWith(".proto"));
  await run("protoc", ["-I.", `--python_out=${generated}`, ...files], { cwd: protos });

  const limit = limitOf(t);
  const loaded = await LoadedCluster.start(t, { limit, hosts: 4, shards: 1, downAfterMs: 60_000 });
  await loaded.load.stop();
  const [shardId = 0] = loaded.shardIds;
  const infos = await loaded.views.infos(loaded.addresses());
  const outsider = infos.find(({ clusterInfo }) => clusterInfo.length === 0)?.apiAddress;
  const member = loaded.addresses().find((address) => address !== outsider);
  assert.ok(outsider !== undefined && member !== undefined);
  const query = encodeKvQuery({ op: "get", key: encodeKvText("greeting") });
  const read = (address: string) => loaded.views.client(address).read(shardId, query);
  await limit.until("the host has heard of the shard", () => read(outsider));

  const args = [join(ROOT, "test/e2e/python-client.py"), outsider, String(shardId), "greeting", "hello"];
  const { stdout } = await run(python, args, { env: { ...process.env, PYTHONPATH: generated }, timeout: HANG_MS });
  assert.equal(stdout, "hello\n");
  const stored = await limit.until("a member answers", () => read(member));
  assert.equal(new TextDecoder().decode(decodeKvAnswer(stored).bytes), "hello");
  assert.deepEqual((await loaded.views.infos([outsider]))[0]?.clusterInfo, []);
});
