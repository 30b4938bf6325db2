/** Entry point of the `drumline` command. */
import "./process/quiet-grpc.js";
import { runCli } from "./program/program.js";

// It is not a failure if the output's reader stops reading, as `head` does (EPIPE), or if the terminal is closed (EIO).
process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  if (error.code === "EPIPE" || (error.code === "EIO" && process.stdout.isTTY)) process.exit();
  throw error;
});

runCli(process.argv.slice(2)).then(
  (code) => {
    process.exitCode = code;
  },
  (bug: unknown) => {
    // All expected errors have become exit codes. An error that gets here is a bug, so its stack trace is printed.
    process.stderr.write(`drumline: ${bug instanceof Error ? (bug.stack ?? bug.message) : String(bug)}\n`);
    process.exit(70);
  },
);
