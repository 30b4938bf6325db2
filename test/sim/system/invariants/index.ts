/** All invariants that must hold in the whole system at every moment. */
import type { Invariant, Sight } from "./invariant.js";
import { m1 } from "./m01-keep-quorum.js";
import { m2 } from "./m02-one-membership-step.js";
import { m3 } from "./m03-unique-replica-ids.js";
import { m4 } from "./m04-safe-voter-changes.js";
import { m5 } from "./m05-fenced-requests.js";
import { m6 } from "./m06-confirmed-membership.js";
import { m7 } from "./m07-no-repair-in-outage.js";
import { m8 } from "./m08-masters-agree.js";
import { m9 } from "./m09-replacement-never-weakens.js";
import { m10 } from "./m10-safe-master-changes.js";
import { m11 } from "./m11-silence-is-no-proof.js";
import { m12 } from "./m12-hanging-state-machines.js";
import { m13 } from "./m13-one-shard-per-slot.js";
import { m14 } from "./m14-heap-capacity.js";
import { m15 } from "./m15-additions-fit-their-host.js";
import { m16 } from "./m16-keep-zone-spread.js";
import { m17 } from "./m17-rejected-writes-are-shown.js";
import { m18 } from "./m18-load-is-not-failure.js";
import { m19 } from "./m19-leaders-return.js";
import { m20 } from "./m20-automatic-removal.js";
import { m21 } from "./m21-moves-survive-domains.js";
import { m22 } from "./m22-floor-comes-first.js";
import { m23 } from "./m23-old-lineages-stop.js";
import { m24 } from "./m24-addresses-before-vote.js";
import { m25 } from "./m25-stuck-pairs-end.js";
import { m26 } from "./m26-longest-log-continues.js";
import { m27 } from "./m27-removed-replicas-stop-last.js";
import { m28 } from "./m28-limits-stay-enforced.js";
import { m29 } from "./m29-outages-happened.js";

export type { Invariant, Sight } from "./invariant.js";

export function allInvariants(sight: Sight): readonly Invariant[] {
  const all = [
    m1,
    m2,
    m3,
    m4,
    m5,
    m6,
    m7,
    m8,
    m9,
    m10,
    m11,
    m12,
    m13,
    m14,
    m15,
    m16,
    m17,
    m18,
    m19,
    m20,
    m21,
    m22,
    m23,
    m24,
    m25,
    m26,
    m27,
    m28,
    m29,
  ];
  return all.map((make) => make(sight));
}
