/**
 * Dashboard queries. A query is a path with parameters, and the leading master answers it as JSON. Every answer has a
 * limited size, whatever the size of the deployment, and is computed in short steps that yield to the
 * event loop, so that it does not block the planner.
 *
 *   overview                                   hosts as cells, shards with problems, open operations, latest events
 *   hosts?state=&search=&after=                rows of hosts, without the first `after` ones
 *   host/<id>                                  one host, with curves of its load during the last hour
 *   load                                       curves of the whole deployment and of its busiest hosts
 *   shards?state=&search=&host=&after=&limit=  rows of shards with ids above `after`
 *   shards?sort=writes|reads|size&…            the shards with the highest load or size
 *   shard/<id or name>                         one shard: output of `shard show` and `plan --shard`, and its history
 *   keyspaces?name=                            a summary of all keyspaces, and the details of the named one
 *   settings                                   limits and times of repair and balancing
 *   operations                                 open and recently finished operations
 *   events?before=                             the latest events, or those below the sequence `before`
 */

import { OpError } from "../../../shared/errors.js";
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { PlanView } from "../../plan/index.js";
import { getEventPage } from "./dashboard-events.js";
import { getHostPanel, getHostTablePage, hostDisplayName } from "./dashboard-hosts.js";
import { getKeyspacePanel } from "./dashboard-keyspaces.js";
import { getLoadPanel } from "./dashboard-load.js";
import { getOperationPanel } from "./dashboard-operations.js";
import { buildCommonDashboardFields, type DashboardContext, getDashboardOverview } from "./dashboard-overview.js";
import { getShardPanel, getShardTablePage } from "./dashboard-shards.js";
import { parseWholeNumberParam } from "./query-params.js";

const QUERIES = "overview, load, hosts, host/<id>, shards, shard/<id>, keyspaces, operations, settings, events";
/** The longest search of the page has 150 characters, and each can take nine when it is escaped. */
const QUESTION_LENGTH_MAX = 2_000;
const NAMES_MAX = 2_000;
const HOST_ID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g;

/**
 * Answers a dashboard query with JSON. Rejects with DL_ERR_INVALID_ARGUMENT. Also rejects if a host, shard or keyspace
 * is not found.
 */
export async function answerDashboardQuery(dashboard: DashboardContext, question: string): Promise<string> {
  if (question.length > QUESTION_LENGTH_MAX || !URL.canParse(question, "look:/")) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `expected a path of at most ${QUESTION_LENGTH_MAX} characters`);
  }
  const { pathname, searchParams } = new URL(question, "look:/");
  return await dashboard.slicer.run(answerText(dashboard, pathname.slice(1), searchParams), "background");
}

function* answerText(dashboard: DashboardContext, path: string, params: URLSearchParams): SteppedComputation<string> {
  const body = yield* answer(dashboard, path, params);
  yield;
  const json = JSON.stringify({ head: buildCommonDashboardFields(dashboard), ...body });
  yield;
  const names = yield* namesIn(dashboard, json);
  return `${json.slice(0, -1)},"names":${JSON.stringify(names)}}`;
}

function* answer(dashboard: DashboardContext, path: string, params: URLSearchParams): SteppedComputation<object> {
  const [subject, id = ""] = path.split("/");
  switch (subject) {
    case "overview":
      return yield* getDashboardOverview(dashboard);
    case "hosts":
      return yield* getHostTablePage(dashboard.view, params);
    case "host":
      return getHostPanel(dashboard.view, id);
    case "load":
      return yield* getLoadPanel(dashboard.view);
    case "shards":
      return yield* getShardTablePage(dashboard, params);
    case "shard":
      return getShardPanel(dashboard, id);
    case "keyspaces":
      return yield* getKeyspacePanel(dashboard, params.get("name"));
    case "settings":
      return { settings: settingsShown(dashboard.view) };
    case "operations":
      return getOperationPanel(dashboard);
    case "events":
      return getEventPage(dashboard.view, parseWholeNumberParam("before", params.get("before") ?? "0"));
    default:
      throw new OpError("DL_ERR_INVALID_ARGUMENT", `${JSON.stringify(path)} is asked, expected ${QUERIES}`);
  }
}

/** Returns the names of the hosts whose ids appear in `json`. A host's name is its label `name`, or its address. */
function* namesIn({ view }: DashboardContext, json: string): SteppedComputation<Record<string, string>> {
  const names: Record<string, string> = {};
  let count = 0;
  for (const [hostId] of json.matchAll(HOST_ID)) {
    if (names[hostId] !== undefined) continue;
    const host = view.db.hosts.get(hostId);
    if (host === undefined) continue;
    names[hostId] = hostDisplayName(host);
    count += 1;
    if (count === NAMES_MAX) break;
    yield;
  }
  return names;
}

interface Setting {
  readonly text: string;
  readonly value: number;
  readonly unit: "" | "ms";
}

/** Returns the limits and durations that the masters currently use for repair and balancing. */
function settingsShown({ db, config }: PlanView): readonly Setting[] {
  const { repairsMax, repairsPerHostMax } = db.limits;
  const { movesMax, movesPerHostMax, transfersMax, calmMs, coolMs, timing } = config;
  const count = (text: string, value: number): Setting => ({ text, value, unit: "" });
  const time = (text: string, value: number): Setting => ({ text, value, unit: "ms" });
  return [
    time("Hosts report every", timing.reportIntervalMs),
    count("Concurrent repairs", repairsMax),
    count("Concurrent repairs to one host", repairsPerHostMax),
    count("Concurrent balancing moves", movesMax),
    count("Concurrent moves from or to one host", movesPerHostMax),
    count("Concurrent leader transfers", transfersMax),
    time("Balancing begins after hosts have been healthy for", calmMs),
    time("Time between two moves of a shard", coolMs),
  ];
}
