/**
 * Types of settings, as zod schemas. Each accepts the usual spellings in flags, environment variables and files, and
 * its error message says what it expects.
 */
import { isIPv6 } from "node:net";
import { z } from "zod";
import { BANDWIDTH_FORMAT_HINT, parseBandwidth } from "../input/bandwidth.js";
import { parseHostPort, parseMasterList, splitCommaList } from "../input/host-port.js";
import { findSettingTextMistake } from "../input/input-text.js";
import { HOST_NAME_FORMAT_HINT, ORIGIN_FORMAT_HINT, parseHostName, parseOrigin } from "../input/origins.js";
import { parseReservation, RESERVATION_FORMAT_HINT } from "../input/reservation.js";
import { isObject } from "../kinds.js";
import { exactDurationText, isMonthsOrMinutes, MONTHS_OR_MINUTES_HINT, parseDuration } from "../text/duration.js";

/**
 * Creates a zod schema from the function `read`. That function returns either the parsed value, or a `Refused` object
 * that describes the expected input.
 */
function form<T>(read: (value: unknown) => T | Refused) {
  return z.unknown().transform((value, context) => {
    const result = read(value);
    if (!(result instanceof Refused)) return result;
    context.addIssue({ code: "custom", message: result.expected });
    return z.NEVER;
  });
}

class Refused {
  readonly expected: string;
  constructor(expected: string) {
    this.expected = expected;
  }
}

const trimmed = (value: unknown): unknown => (typeof value === "string" ? value.trim() : value);

/** Returns the schema of a setting that is a duration within limits, such as "5s". It parses to milliseconds. */
export function durationSetting(minMs: number, maxMs: number) {
  return form(durationReader(minMs, maxMs, ""));
}

/** Like `durationSetting`, but the schema also accepts `off`, which gives 0. */
export function durationOrOffSetting(minMs: number, maxMs: number) {
  const read = durationReader(minMs, maxMs, ", or off");
  return form((value) => (value === "off" ? 0 : read(value)));
}

function durationReader(minMs: number, maxMs: number, orElse: string): (value: unknown) => number | Refused {
  const fits = (ms: number | undefined): ms is number => ms !== undefined && ms >= minMs && ms <= maxMs;
  const examples = ["500ms", "5s", "5m", "5h"].filter((example) => fits(parseDuration(example))).slice(0, 2);
  const range = `from ${exactDurationText(minMs)} to ${exactDurationText(maxMs)}`;
  const expected = `expected a duration ${range}, such as ${examples.join(" or ")}${orElse}`;
  return (value) => {
    if (isMonthsOrMinutes(String(value)))
      return new Refused(
        fits(parseDuration("30d")) ? MONTHS_OR_MINUTES_HINT : `which could mean months or minutes: ${expected}`,
      );
    const ms = typeof value === "string" ? parseDuration(value) : undefined;
    return fits(ms) ? ms : new Refused(expected);
  };
}

/**
 * Returns the schema of a setting that is an integer written in digits. The schema also accepts 7500.0 from
 * spreadsheets. It rejects 7.5E+3, which may have been rounded.
 */
export function integerSetting(min: number, max: number) {
  const error = `expected an integer from ${min} to ${max}`;
  return z.preprocess(
    (value) => (typeof value === "string" && /^\s*\d+(\.0+)?\s*$/.test(value) ? Number(value) : value),
    z.int({ error }).min(min, { error }).max(max, { error }),
  );
}

/** The schema of a bandwidth setting, in bytes per second; 0 = no limit. */
export const bandwidthSetting = form((value) => {
  const typed = String(value).trim();
  return typed === "0"
    ? 0
    : (parseBandwidth(typed) ?? new Refused(`expected 0 for no limit, or ${BANDWIDTH_FORMAT_HINT}`));
});

/** Returns the schema of a setting that is a count of at least 1, or "auto". */
export function countOrAutoSetting(max: number) {
  const count = integerSetting(1, max);
  return form((value) => {
    if (String(value).trim().toLowerCase() === "auto") return "auto";
    const parsed = count.safeParse(value);
    return parsed.success ? parsed.data : new Refused(`expected auto or an integer from 1 to ${max}`);
  });
}

/** The schema of a setting that is a NATS subject to which one can publish. */
export const natsSubjectSetting = form((value) => {
  const typed = String(value).trim();
  const isValid = typed.length <= 200 && /^[\w-]+(\.[\w-]+)*$/.test(typed);
  return isValid ? typed : new Refused("expected letters, digits, _ and - between dots, such as _INBOX.host1");
});

const TRUE = ["true", "yes", "on", "1"];
const FALSE = ["false", "no", "off", "0"];

/** True if `booleanSetting` accepts the word. */
export function isBooleanWord(word: string): boolean {
  return [...TRUE, ...FALSE].includes(word.trim().toLowerCase());
}

/** The schema of a boolean setting; upper and lower case are accepted. */
export const booleanSetting = form((value) => {
  const word = String(value).trim().toLowerCase();
  if (TRUE.includes(word)) return true;
  return FALSE.includes(word) ? false : new Refused("expected true or false");
});

/**
 * Returns the schema of a setting that is a name or path. The value is used exactly as given. Likely mistakes, such as
 * invisible characters or quotes, are refused.
 */
export function textSetting(expected: string) {
  return z
    .string({ error: expected })
    .min(1, { error: expected })
    .superRefine((value, context) => {
      const problem = findSettingTextMistake(value);
      if (problem !== undefined) context.addIssue({ code: "custom", message: problem });
    });
}

/**
 * Returns the schema of a setting that is a password or token. All characters are allowed except line breaks, because a
 * line break is probably a leftover from the file that the secret was read from.
 */
export function secretSetting(expected: string) {
  return z
    .string({ error: expected })
    .min(1, { error: expected })
    .refine((value) => !/[\r\n]/.test(value), { error: "it contains a line break: remove it" });
}

/** Returns the schema of a setting that is one of `words`; upper and lower case are accepted. */
export function enumSetting<const Word extends string>(expected: string, words: readonly Word[]) {
  return form((value) => {
    const given = String(value).trim().toLowerCase();
    return words.find((known) => known === given) ?? new Refused(expected);
  });
}

/** The schema of a setting that is a host name or address, without port. IPv6 addresses may have brackets. */
export const hostNameSetting = form((value) => {
  const given = typeof value === "string" ? value.trim().replace(/^\[(.*)\]$/, "$1") : "";
  const isName = /^[^\s:/@[\]]{1,253}$/.test(given) && findSettingTextMistake(given) === undefined;
  return isName || isIPv6(given) ? given : new Refused("expected a host name or address, without port");
});

const ADDRESS_EXPECTED = "expected host:port";

/** The schema of a setting that is an address as host:port. */
export const addressSetting = form((value) => {
  const given = trimmed(value);
  const isOne =
    typeof given === "string" && parseHostPort(given) !== undefined && findSettingTextMistake(given) === undefined;
  return isOne ? given : new Refused(ADDRESS_EXPECTED);
});

/** Returns the schema of a list setting, which may be given as a comma-separated string or as a list. */
export function listSetting(expected: string) {
  return z.preprocess(
    (value) => (typeof value === "string" ? splitCommaList(value) : Array.isArray(value) ? value.map(trimmed) : value),
    z.array(textSetting(expected), { error: expected }),
  );
}

function listWith(parse: (item: string) => string | undefined, itemForm: string) {
  const error = `expected ${itemForm}, or a list of them`;
  return listSetting(error).refine((items) => items.every((item) => parse(item) !== undefined), { error });
}

/** The schema of a setting that lists browser origins. */
export const originListSetting = listWith(parseOrigin, ORIGIN_FORMAT_HINT);
/** The schema of a setting that lists host names. */
export const hostNameListSetting = listWith(parseHostName, HOST_NAME_FORMAT_HINT);

/** The schema of a setting that lists the addresses of the masters as host:port. A bare port means this machine. */
export const masterListSetting = form((value) => {
  const addresses = parseMasterList(value);
  const hasProblem = addresses?.some((item) => findSettingTextMistake(item) !== undefined) ?? true;
  return addresses === undefined || hasProblem ? new Refused("expected host:port, or a list of them") : [...addresses];
});

const NATS_EXPECTED =
  'expected nats://host:port, or a list of them; in a user name or password "/" is %2F, "," is %2C and "@" is %40';

/** The schema of a setting that lists the servers of one NATS cluster. The default URL scheme is `nats://`. */
export const natsServersSetting = form((value) => {
  const items = typeof value === "string" ? splitCommaList(value) : value;
  if (!Array.isArray(items) || items.length === 0) return new Refused(NATS_EXPECTED);
  const servers = items.map(natsServer);
  return servers.every((server) => server !== undefined) ? servers : new Refused(NATS_EXPECTED);
});

const NATS_FORM = /^(?:(nats|tls):\/\/)?((?:.*@)?)([^\s/@]+)\/?$/i;

function natsServer(item: unknown): string | undefined {
  const [, scheme = "nats", user = "", place = ""] = NATS_FORM.exec(String(item).trim()) ?? [];
  const hasPort = /:\d+$/.test(place.replace(/^\[.*\]/, ""));
  const isPlace = parseHostPort(hasPort ? place : `${place}:0`) !== undefined;
  return isPlace && !/[\s/]/.test(user) ? `${scheme.toLowerCase()}://${user}${place}` : undefined;
}

const LABELS_EXPECTED = "expected key=value pairs with keys of letters, digits and . _ - /, separated by commas";
const LABEL_KEY = /^[A-Za-z0-9._/-]{1,128}$/;
/** Matches a second pair inside a value, as in "zone=a machine=m1". */
const SECOND_PAIR = /\s[\w./-]+\s*=/;

/** The schema of a host's labels: a string such as "zone=a,machine=m1", a list of such pairs, or a map. */
export const labelsSetting = form((value) => {
  const given = typeof value === "string" ? splitCommaList(value) : value;
  if (!isObject(given)) return new Refused(LABELS_EXPECTED);
  const pairs = Array.isArray(given) ? given.map(splitPair) : Object.entries(given);
  const found = new Map<string, string>();
  for (const [key, label] of pairs) {
    if (!LABEL_KEY.test(key) || typeof label !== "string" || label.includes(";")) return new Refused(LABELS_EXPECTED);
    if (SECOND_PAIR.test(label)) return new Refused(`of ${key}: it contains another label: separate labels by commas`);
    if (found.has(key)) return new Refused(`${key} occurs twice`);
    const problem = findSettingTextMistake(label);
    if (problem !== undefined) return new Refused(`of ${key}: ${problem}`);
    found.set(key, label);
  }
  return Object.fromEntries(found);
});

/** The schema of the label for which a host is reserved, such as "pool=big". */
export const reservationSetting = textSetting(`expected ${RESERVATION_FORMAT_HINT}`).refine(
  (text) => parseReservation(text) !== undefined,
  { error: `expected ${RESERVATION_FORMAT_HINT}` },
);

function splitPair(pair: unknown): [string, unknown] {
  const given = String(pair);
  const at = given.indexOf("=");
  return at < 0 ? [given, undefined] : [given.slice(0, at).trim(), given.slice(at + 1)];
}

const CRON_EXPECTED = "expected a cron expression such as 0 3 * * * (minute hour day month weekday)";

/**
 * The schema of a cron expression: five or six fields, or a name such as @daily. Only checks the form; the masters
 * check the meaning.
 */
export const cronSetting = form((value) => {
  const fields = String(value).trim().split(/\s+/);
  const isOne = fields.length === 5 || fields.length === 6 || /^@[a-z]+$/.test(fields[0] ?? "");
  return isOne ? fields.join(" ") : new Refused(CRON_EXPECTED);
});
