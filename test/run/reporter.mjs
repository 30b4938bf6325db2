/**
 * The reporter in each test process. It sends every result to test/run/group.mjs immediately, as a line of JSON on file
 * descriptor 3, so that it mixes with nothing that the tests print.
 */
import { writeFileSync } from "node:fs";
import { inspect } from "node:util";

const RESULTS_FD = 3;

// biome-ignore lint/style/noDefaultExport: node:test takes a reporter's default export
export default async function* report(source) {
  for await (const { type, data } of source) {
    // This is how node:test reports an error that came after its test had ended.
    if (type === "test:diagnostic" && data.message.startsWith("Error")) yield `${data.message}\n`;
    const result = type === "test:pass" ? passed(data) : type === "test:fail" ? failed(data) : undefined;
    if (result === undefined) continue;
    writeFileSync(RESULTS_FD, `${toJsonLine({ file: data.file, name: data.name, ...result })}\n`);
  }
}

/** Also escapes U+2028 and U+2029, which `readline` takes for line breaks. */
function toJsonLine(value) {
  return JSON.stringify(value).replaceAll("\u2028", "\\u2028").replaceAll("\u2029", "\\u2029");
}

function passed(data) {
  const reason = reasonOf(data.skip) ?? reasonOf(data.todo);
  if (reason !== undefined) return { kind: "skipped", text: reason };
  return data.details.type === "suite" ? undefined : { kind: "passed" };
}

function failed({ details: { error } }) {
  if (error?.failureType === "subtestsFailed") return undefined; // the subtest was reported
  return { kind: "failed", text: inspect(error?.cause ?? error, { depth: 6 }) };
}

/** `skip` and `todo` are true or a reason when set. */
function reasonOf(mark) {
  if (mark === undefined || mark === false) return undefined;
  return typeof mark === "string" && mark !== "" ? mark : "no reason given";
}
