/** The module and settings of `drumline serve`, on one machine or on several. */

import type { LoadedConfig } from "../../../shared/config/index.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";
import type { Output } from "../common/output.js";

/** A start of `serve`, with its checked settings. */
export interface Serving {
  readonly output: Output;
  /** Path of the module of objects. */
  readonly module: string | undefined;
  readonly shards: number | undefined;
  readonly storage: ObjectStorage | undefined;
  readonly config: LoadedConfig<"serve">;
}
