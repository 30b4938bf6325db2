/** Planted bugs in the replacement of a shard by a restored one: the seal, and the order of the masters' steps. */
import type { Mutant } from "./mutant.js";

const APPLIER = "nodehost/rsm/applier.ts";
const REPLICA = "nodehost/engine/replica/replica.ts";
const BY_SEAL_RUN = {
  unseen: "only the seeds of seal-run.ts seal a shard",
  tests: ["test/sim/hosts/seal.integration.test.ts"],
};
const REPLACER = "master/backup/replacer.ts";
const BY_REPLACER_RUN = {
  unseen: "only the seeds of replacer.test.ts replace a shard",
  tests: ["master/backup/replacer.test.ts"],
};

export const SEALS: readonly Mutant[] = [
  {
    id: "seal-applies-later-commands",
    file: APPLIER,
    find: "if (isClosed(this.seal)) return void",
    replace: "if (isClosed(this.seal) && this.seal.sealedAt === 0) return void",
    invariant: "a command that is in the log behind the seal is applied and acknowledged",
    ...BY_SEAL_RUN,
  },
  {
    id: "seal-spares-open-reads",
    file: REPLICA,
    find: 'if (!request.readsSealed) request.fail("rejected", error);',
    replace: 'if (request.readsSealed) request.fail("rejected", error);',
    invariant: "a replica that learns of the seal late answers a read that began after the seal",
    ...BY_SEAL_RUN,
  },
  {
    id: "seal-not-in-snapshot",
    file: "nodehost/rsm/rsm.ts",
    find: "return header.seal ?? UNSEALED;",
    replace: "return UNSEALED;",
    invariant: "a replica that starts from a snapshot forgets the seal",
    ...BY_SEAL_RUN,
  },
  {
    id: "seal-keeps-effects-running",
    file: "nodehost/objects/object-replica.ts",
    find: 'onSealed: () => this.#stopWork("DL_ERR_SHARD_SEALED"),',
    replace: "onSealed: () => {},",
    invariant: "the effects of a sealed shard continue beside those of its replacement",
    ...BY_SEAL_RUN,
  },
  {
    id: "replacement-skips-unsealed-shard",
    file: REPLACER,
    find: "if (why !== undefined) return why;",
    replace: 'if (why !== undefined && to === "done") return why;',
    invariant: "the name moves although an old shard has not confirmed its seal",
    ...BY_REPLACER_RUN,
  },
  {
    id: "replacement-begins-without-quorum",
    file: REPLACER,
    find: "[...replacement.oldShardIds, ...replacement.newShardIds]",
    replace: "[...replacement.oldShardIds]",
    invariant: "the old shards are sealed although their successors cannot serve",
    ...BY_REPLACER_RUN,
  },
  {
    id: "replacement-overlaps-split",
    file: "master/db/update-replacements.ts",
    find: "({ keyspace }) => keyspace === name)",
    replace: '({ keyspace }) => keyspace === "")',
    invariant: "a split gives the slots of a sealed shard to shards that are not sealed",
    ...BY_REPLACER_RUN,
  },
];
