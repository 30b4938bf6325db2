/**
 * The dashboard of a master. It serves the files in master/dashboard/page. Under `api/`, it serves the queries to the
 * leading master (master/api/dashboard). `api/masters` lists the dashboards of all masters, so that the web page can
 * switch to another master if its own master fails.
 *
 * Invariants: the dashboard is read-only. It returns only the results of `DashboardOptions.ask` and the files on a
 * fixed list. It calls `ask` for each query at most once per `FRESH_MS`, however many users there are.
 */
import { readFileSync } from "node:fs";
import type { IncomingHttpHeaders } from "node:http";
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import type { Env } from "../../shared/env/env.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import { STATE_LEVELS } from "../../shared/text/state-levels.js";
import { NO_LEADER_VERDICT } from "../views/verdict.js";

export interface DashboardOptions {
  readonly env: Env;
  /** Runs a dashboard query. Resolves to JSON, or to undefined while this master starts. Rejects with OpError. */
  readonly ask: (question: string) => Promise<string | undefined>;
  /** All masters known to this one, with the origins of their dashboards. Default: none. */
  readonly masters?: () => readonly MasterDashboardAddress[];
}

/** Identifies a master, and says where its dashboard is served. */
export interface MasterDashboardAddress {
  readonly raftAddress: string;
  /** `http://host:port` */
  readonly origin: string;
}

/** An HTTP response of the dashboard: a static file, or the JSON answer to a query. */
export interface DashboardResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

/** The parts of an HTTP request that the dashboard reads. */
export interface DashboardRequest {
  readonly url?: string | undefined;
  readonly headers: IncomingHttpHeaders;
}

/** The dashboard's handler for GET requests. It resolves to undefined if the requested page does not exist. */
export type DashboardHandler = (request: DashboardRequest) => Promise<DashboardResponse | undefined>;

const FRESH_MS = 500;
const ANSWERS_MAX = 64;
const GZIP_FROM_BYTES = 2_000;

/** The files of the web page are in the source folder, but this module runs from `dist`. */
const FOLDER = new URL("../../../master/dashboard/page/", import.meta.url);
const FILES: Readonly<Record<string, string>> = {
  "index.html": "text/html; charset=utf-8",
  "style.css": "text/css; charset=utf-8",
  "parts.css": "text/css; charset=utf-8",
  "icon.svg": "image/svg+xml",
  "app.js": "text/javascript; charset=utf-8",
  "masters.js": "text/javascript; charset=utf-8",
  "dom.js": "text/javascript; charset=utf-8",
  "parts.js": "text/javascript; charset=utf-8",
  "overview.js": "text/javascript; charset=utf-8",
  "curves.js": "text/javascript; charset=utf-8",
  "load.js": "text/javascript; charset=utf-8",
  "keyspaces.js": "text/javascript; charset=utf-8",
  "lists.js": "text/javascript; charset=utf-8",
  "details.js": "text/javascript; charset=utf-8",
  "header.js": "text/javascript; charset=utf-8",
  "shared.js": "text/javascript; charset=utf-8",
};
/** The module `shared.js` gives the page the levels and words that it shares with the `drumline` command. */
const SHARED_MODULE = Object.entries({ STATE_LEVELS, NO_LEADER_VERDICT })
  .map(([name, value]) => `export const ${name} = ${JSON.stringify(value)};\n`)
  .join("");
const JSON_TYPE = "application/json; charset=utf-8";

const GUARDS = {
  "x-content-type-options": "nosniff",
  "x-frame-options": "DENY",
  "referrer-policy": "no-referrer",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "cache-control": "no-store",
};

/**
 * Returns the Content-Security-Policy. It allows only scripts, styles and data from this server, and no embedding in
 * frames. A page may also connect to the dashboards of the other masters, to check whether they are alive.
 */
function policy(masters: readonly MasterDashboardAddress[]): string {
  const origins = masters.map(({ origin }) => origin).filter((origin) => PLAIN_ORIGIN.test(origin));
  return (
    `default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; ` +
    `connect-src ${["'self'", ...origins].join(" ")}; ` +
    `base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'`
  );
}

/**
 * Matches the origins that are safe to put into the Content-Security-Policy (CSP). It excludes IPv6 addresses, which
 * CSP cannot express. It also excludes host names with special characters: a `;`, for example, would end the policy's
 * list of origins.
 */
const PLAIN_ORIGIN = /^http:\/\/[A-Za-z0-9._-]+:\d+$/;

export function createDashboardHandler({ env, ask, masters = () => [] }: DashboardOptions): DashboardHandler {
  const read = (name: string) =>
    name === "shared.js" ? Buffer.from(SHARED_MODULE) : readFileSync(new URL(name, FOLDER));
  const files = new Map(Object.keys(FILES).map((name) => [name, read(name)]));
  const answers = new Answers(env, ask);
  return async ({ url = "/", headers }) => {
    const path = url.slice(1);
    const [name = ""] = path.split("?");
    const about = { headers, masters: masters() };
    if (name === "api/masters") {
      return await pageOf(200, JSON_TYPE, { ...about, bytes: Buffer.from(JSON.stringify(about.masters)) });
    }
    if (name.startsWith("api/")) {
      const { status, json } = await answers.of(path.slice("api/".length));
      return await pageOf(status, JSON_TYPE, { ...about, bytes: Buffer.from(json) });
    }
    const file = name === "" ? "index.html" : name;
    const bytes = files.get(file);
    return bytes === undefined ? undefined : await pageOf(200, FILES[file] ?? "", { ...about, bytes });
  };
}

interface Content {
  readonly bytes: Uint8Array;
  readonly headers: IncomingHttpHeaders;
  readonly masters: readonly MasterDashboardAddress[];
}

async function pageOf(status: number, type: string, { bytes, headers, masters }: Content): Promise<DashboardResponse> {
  const guards = { ...GUARDS, "content-security-policy": policy(masters) };
  const plain = { ...guards, "content-type": type, vary: "accept-encoding" };
  const takesGzip = /\bgzip\b/.test(String(headers["accept-encoding"] ?? ""));
  if (!takesGzip || bytes.length < GZIP_FROM_BYTES) return { status, headers: plain, body: bytes };
  const body = await promisify(gzip)(bytes, { level: 3 });
  return { status, headers: { ...plain, "content-encoding": "gzip" }, body };
}

interface Answer {
  readonly status: number;
  readonly json: string;
}

/** Caches answers, and lets all callers that ask the same question share one running query. */
class Answers {
  readonly #env: Env;
  readonly #ask: DashboardOptions["ask"];
  readonly #known = new Map<string, { readonly atMs: number; readonly answer: Promise<Answer> }>();

  constructor(env: Env, ask: DashboardOptions["ask"]) {
    this.#env = env;
    this.#ask = ask;
  }

  of(question: string): Promise<Answer> {
    const now = this.#env.now();
    const known = this.#known.get(question);
    if (known !== undefined && now - known.atMs < FRESH_MS) return known.answer;
    this.#known.delete(question);
    for (const [oldest, { atMs }] of this.#known) {
      if (now - atMs < FRESH_MS && this.#known.size < ANSWERS_MAX) break;
      this.#known.delete(oldest);
    }
    const answer = this.#answer(question);
    this.#known.set(question, { atMs: now, answer });
    return answer;
  }

  async #answer(question: string): Promise<Answer> {
    try {
      const json = await this.#ask(question);
      if (json === undefined) throw new OpError("DL_ERR_NOT_LEADER", "this master is starting");
      return { status: 200, json };
    } catch (error) {
      const code = isOpError(error) ? error.code : "DL_ERR_INTERNAL";
      if (!isOpError(error)) this.#env.logger.error({ question, error: errorText(error) }, "a dashboard query failed");
      const message = isOpError(error) ? error.message : "see the log of this master";
      return { status: statusOf(code), json: JSON.stringify({ code, message }) };
    }
  }
}

function statusOf(code: string): number {
  if (code === "DL_ERR_INVALID_ARGUMENT") return 400;
  if (code.endsWith("_NOT_FOUND")) return 404;
  return code === "DL_ERR_INTERNAL" ? 500 : 503;
}
