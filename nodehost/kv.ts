/**
 * `import … from "drumline/kv"`: the key-value apps `kv` and `kv-disk`, and a client for their shards. Every host that
 * is started by the `drumline` command offers both apps. docs/internals/formats.md describes the byte formats of
 * commands, queries and answers.
 */
export {
  decodeKvAnswer,
  decodeKvNumber,
  decodeKvPage,
  encodeKvCommand,
  encodeKvQuery,
  KV_DISK_KEY_BYTES_MAX,
  KV_KEY_BYTES_MAX,
  KV_VALUE_BYTES_MAX,
  type KvAnswer,
  KvClient,
  type KvCommand,
  type KvEntry,
  type KvList,
  type KvListOptions,
  type KvOptions,
  type KvPage,
  type KvQuery,
  type KvShards,
  KvStatus,
  type KvWriter,
  kvApp,
  kvDiskApp,
} from "./apps/index.js";
