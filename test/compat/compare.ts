/** Compares two records of record.mjs. Anything removed, narrowed or changed is a difference; additions are not. */
import { compareApis, parseApi } from "./api.js";

/** Names with their properties, in the format of record.mjs. */
type Table = Readonly<Record<string, string>>;

export interface Surface {
  readonly proto: Table;
  readonly commands: Table;
  readonly settings: Table;
  readonly errors: Table;
  readonly metrics: Table;
  readonly api: readonly string[];
}

const equal = (old: string, now: string): boolean => old === now;
/** For each part, whether everything that worked with the old form works with the new one. */
const TABLES = {
  proto: equal,
  commands: isFormWidened,
  settings: equal,
  errors: equal,
  metrics: isSameMetric,
} as const;

/** Returns one line for everything that a program or a user would lose. */
export function compareSurfaces(old: Surface, now: Surface): string[] {
  const found = Object.entries(TABLES).flatMap(([part, fits]) => {
    const [from, to]: Table[] = [old[part as keyof typeof TABLES], now[part as keyof typeof TABLES]];
    return Object.entries(from ?? {}).flatMap(([name, form]) => {
      const other = to?.[name];
      if (other === undefined) return [`${name} is removed`];
      return fits(form, other) ? [] : [`${name} is ${JSON.stringify(other)}, was ${JSON.stringify(form)}`];
    });
  });
  const apis = compareApis(apiOf(old), apiOf(now));
  return [...found, ...newDemands(old.commands, now.commands), ...apis];
}

/** The compiler prints a union of strings in the order in which it has first met them anywhere, so they are sorted. */
function apiOf({ api }: Surface): ReturnType<typeof parseApi> {
  return parseApi(api.join("\n").replaceAll(/"\w+"( \| "\w+")+/g, (union) => union.split(" | ").sort().join(" | ")));
}

/** New required flags of verbs that the old record has. */
function newDemands(old: Table, now: Table): string[] {
  const added = Object.entries(now).filter(([name, form]) => !(name in old) && form.includes("must be given"));
  return added
    .map(([name]) => name)
    .filter((name) => name.slice(0, name.lastIndexOf(" ")) in old)
    .map((name) => `${name} is required`);
}

/** A `<>` argument may become `[]`, a single value may become several, and optional arguments may be added. */
function isFormWidened(old: string, now: string): boolean {
  const split = (form: string): [values: string[], marks: string[]] => {
    const words = form.split(" ").filter((word) => word !== "");
    return [words.filter((word) => /^[<[]/.test(word)), words.filter((word) => !/^[<[]/.test(word))];
  };
  const [[values, marks], [others, otherMarks]] = [split(old), split(now)];
  const isTaken = (value: string, other = ""): boolean => {
    return (
      (other.startsWith("[") || value.startsWith("<")) && (other.includes("…") || !value.includes("…")) && other !== ""
    );
  };
  const isKept = values.every((value, i) => isTaken(value, others[i]));
  const isFree = others.slice(values.length).every((other) => other.startsWith("["));
  const hasName = marks.filter((mark) => mark.startsWith("DRUMLINE_")).every((mark) => otherMarks.includes(mark));
  return isKept && isFree && hasName && (marks.includes("given") || !otherMarks.includes("given"));
}

/** Additional labels do not affect queries for a metric by its name. */
function isSameMetric(old: string, now: string): boolean {
  const [[type, ...labels], [otherType, ...others]] = [old.split(" "), now.split(" ")];
  return type === otherType && labels.every((label) => others.includes(label));
}
