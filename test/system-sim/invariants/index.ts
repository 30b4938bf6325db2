/** All invariants that must hold in the whole system at every moment. */
import type { Invariant, Sight } from "./invariant.js";
import { m1 } from "./m1.js";
import { m2 } from "./m2.js";
import { m3 } from "./m3.js";
import { m4 } from "./m4.js";
import { m5 } from "./m5.js";
import { m6 } from "./m6.js";
import { m7 } from "./m7.js";
import { m8 } from "./m8.js";
import { m9 } from "./m9.js";
import { m10 } from "./m10.js";
import { m11 } from "./m11.js";
import { m12 } from "./m12.js";
import { m13 } from "./m13.js";
import { m14 } from "./m14.js";
import { m15 } from "./m15.js";
import { m16 } from "./m16.js";
import { m17 } from "./m17.js";
import { m18 } from "./m18.js";
import { m19 } from "./m19.js";

export type { Invariant, Sight } from "./invariant.js";

export function allInvariants(sight: Sight): readonly Invariant[] {
  return [m1, m2, m3, m4, m5, m6, m7, m8, m9, m10, m11, m12, m13, m14, m15, m16, m17, m18, m19].map((make) =>
    make(sight),
  );
}
