/** Command line of the seeded runs of releases: `npm run sim -- releases …`. */
import { clusterMain } from "../kit/seeds/cluster-command.js";
import { RELEASE_FAULTS, RELEASES, releaseRun } from "./release-run.js";

process.exitCode = await clusterMain({
  name: "releases",
  about: "Releases and rollbacks of objects on virtual time",
  faults: RELEASE_FAULTS,
  steps: { unit: "releases", normal: RELEASES },
  run: ({ seed, steps, faults }) =>
    releaseRun({ seed, releases: steps, faults: faults && RELEASE_FAULTS.filter((one) => faults.includes(one)) }),
});
