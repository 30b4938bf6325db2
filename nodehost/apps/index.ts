/** Public API of nodehost/apps: the built-in apps, and loading the app of a module. */
import type { App } from "../rsm/index.js";
import { type KvOptions, kvApp } from "./kv/kv-machine.js";
import { kvDiskApp } from "./kv-disk/kv-disk-machine.js";

export { appFromModule } from "./app-module.js";
export { KvClient, type KvEntry, type KvListOptions, type KvShards, type KvWriter } from "./kv/kv-client.js";
export {
  decodeKvAnswer,
  decodeKvNumber,
  decodeKvPage,
  encodeKvCommand,
  encodeKvQuery,
  encodeKvText,
  KV_KEY_BYTES_MAX,
  KV_VALUE_BYTES_MAX,
  type KvAnswer,
  type KvCommand,
  type KvList,
  type KvPage,
  type KvQuery,
  KvStatus,
} from "./kv/kv-codec.js";
export { type KvOptions, kvApp } from "./kv/kv-machine.js";
export { kvDiskApp } from "./kv-disk/kv-disk-machine.js";
export { KV_DISK_KEY_BYTES_MAX } from "./kv-disk/pair-codec.js";

/** The apps that every host registers. For `options` see KvOptions. */
export function builtinApps(options: KvOptions = {}): App[] {
  return [kvApp(options), kvDiskApp(options)];
}
