/** The objects of release 0.2 as the subject of the differential test. They have known faults, which it must find. */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Subject } from "../kit/drafts/differential.js";
import { oldBuild } from "./old-build.js";

const MODULES = ["define", "machine", "object-run", "outcome", "run", "snapshot", "value"];

/** Loads the release from its package. */
export async function oldSubject(): Promise<Subject> {
  const folder = join((await oldBuild("d0943532")).home, "dist", "nodehost", "objects");
  const modules = await Promise.all(MODULES.map((name) => import(pathToFileURL(join(folder, `${name}.js`)).href)));
  return Object.assign({}, ...modules);
}
