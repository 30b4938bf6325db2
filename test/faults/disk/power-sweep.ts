/**
 * Opens many images of disks that lost power in the middle of a run, or whose bits rotted, and checks each:
 *   npm run chaos -- power-sweep [--images 500] [--first-seed 1] [--json]
 * Exit code 1 if an image violates a guarantee; repeat it with --images 1 --first-seed N.
 */
import { SingleBar } from "cli-progress";
import { command, positive, read, whole } from "../../command.js";
import { checkImage, type ImageResult } from "./power.js";

interface Flags {
  readonly images: number;
  readonly firstSeed: number;
  readonly json: boolean;
}

async function main(): Promise<number> {
  const { images, firstSeed, json } = read<Flags>(
    command(
      "chaos -- power-sweep",
      "Opens disks as power losses and rot leave them; code 1 if an acknowledged write is gone",
    )
      .option("--images <n>", "how many", positive, 500)
      .option("--first-seed <n>", "seed of the first one; each has the next", whole, 1)
      .option("--json", "one line of JSON instead of text", false),
  );
  const bar = process.stderr.isTTY
    ? new SingleBar({ format: "{bar} {value}/{total} images", stream: process.stderr })
    : undefined;
  bar?.start(images, 0);
  const results: ImageResult[] = [];
  for (let i = 0; i < images; i++) {
    results.push(await checkImage(firstSeed + i));
    bar?.update(i + 1);
  }
  bar?.stop();
  return report(results, json);
}

function report(results: readonly ImageResult[], json: boolean): number {
  const bad = results.filter((result) => result.problem !== undefined);
  const rot = results.filter((result) => result.kind === "rot");
  const noticed = rot.filter((result) => result.noticed).length;
  const acknowledged = results.reduce((sum, result) => sum + result.acknowledged, 0);
  if (json) {
    const failed = bad.map(({ seed, problem }) => ({ seed, problem }));
    process.stdout.write(
      `${JSON.stringify({ images: results.length, rot: rot.length, noticed, acknowledged, failed })}\n`,
    );
  } else {
    for (const { seed, kind, problem } of bad) process.stdout.write(`image ${seed} (${kind}): ${problem}\n`);
    const lost = results.length - rot.length;
    process.stdout.write(
      `${lost} power losses, ${rot.length} of rot (${noticed} noticed, the others in unused bytes), `,
    );
    process.stdout.write(
      `${acknowledged} acknowledged appends\n${results.length - bad.length} passed, ${bad.length} failed\n`,
    );
  }
  return bad.length === 0 ? 0 : 1;
}

process.exitCode = await main();
