/**
 * Intercepts the requests for one path of an HTTP server, before any listener sees them. An ordinary listener could not
 * do that, because the other listeners would answer too: most WebSocket libraries accept or destroy every upgrade.
 *
 * Invariant: all other requests behave as if nothing were intercepted. So Drumline never leaves an `upgrade` listener
 * on the server, because its mere presence would affect other requests in two ways:
 * - Node would no longer emit `request` for a request with the header `Upgrade: h2c`.
 * - Libraries that see another `upgrade` listener expect it to handle the paths that they do not know.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Server } from "node:net";
import type { Duplex } from "node:stream";
import { invalidArgument } from "../input/arguments.js";
import { warnPatchIneffective } from "./no-effect.js";

/** The key under which a server stores the set of its intercepted paths. All copies of this package share it. */
const PATHS = Symbol.for("drumline.attachedPaths");

/** The handlers for intercepted requests: WebSocket upgrades, and requests for the script `client.js`. */
export interface InterceptedRequestHandlers {
  onUpgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void;
  onClientRequest(request: IncomingMessage, response: ServerResponse): void;
}

/**
 * A function that returns true to make Node emit `upgrade` for the request. When it returns true, it must also have
 * added an `upgrade` listener.
 */
type Claim = (request: IncomingMessage) => boolean;

/**
 * Intercepts WebSocket upgrades for `path`, and GET and HEAD requests for `client.js` under that path. Returns a
 * function that ends the interception. Throws DL_ERR_INVALID_ARGUMENT if the path is already attached.
 */
export function interceptServerPath(
  server: Server,
  path: string,
  { onUpgrade, onClientRequest }: InterceptedRequestHandlers,
): () => void {
  if (!(PATHS in server)) Object.defineProperty(server, PATHS, { value: new Set() });
  const paths: Set<string> = Reflect.get(server, PATHS);
  if (paths.has(path)) throw invalidArgument(`the path ${path} of this server is already attached`);
  paths.add(path);
  const clientPath = `${path.replace(/\/$/, "")}/client.js`;
  let isActive = true;
  const isClientUpgrade = (request: IncomingMessage): boolean =>
    isActive &&
    request.method === "GET" &&
    pathOf(request) === path &&
    request.headers.upgrade?.toLowerCase() === "websocket";
  const stopClaiming = claimUpgrades(server, (request) => {
    if (!isClientUpgrade(request)) return false;
    // A one-time listener is enough, because Node emits this upgrade before it reads another request.
    server.once("upgrade", onUpgrade);
    return true;
  });
  let hasWarned = false;
  const before = server.emit;
  const emit = (event: string, ...args: unknown[]): boolean => {
    const request = args[0] as IncomingMessage;
    // Warn if a WebSocket request arrives as an ordinary request, because the patch has then failed. Without the header
    // `Connection: upgrade`, Node never treats a request as an upgrade, so that case causes no warning.
    if (
      event === "request" &&
      !hasWarned &&
      isClientUpgrade(request) &&
      /upgrade/i.test(request.headers.connection ?? "")
    ) {
      hasWarned = true;
      warnPatchIneffective(
        `Taking the WebSockets of ${path}`,
        "a page has reached the server's routes, and cannot connect",
      );
    }
    const isRead = isActive && event === "request" && (request.method === "GET" || request.method === "HEAD");
    if (isRead && pathOf(request) === clientPath) onClientRequest(request, args[1] as ServerResponse);
    else if (event === "upgrade" && isClientUpgrade(request)) {
      server.off("upgrade", onUpgrade);
      onUpgrade(request, args[1] as Duplex, args[2] as Buffer);
    } else return Reflect.apply(before, server, [event, ...args]);
    return true;
  };
  server.emit = emit;
  return () => {
    isActive = false;
    paths.delete(path);
    stopClaiming();
    if (server.emit === emit) server.emit = before;
  };
}

function pathOf({ url = "" }: IncomingMessage): string {
  return url.split("?", 1)[0] ?? "";
}

/** Calls `claim` just before Node decides whether a request is an upgrade. Returns a function that undoes this. */
function claimUpgrades(server: Server, claim: Claim): () => void {
  const before: unknown = Reflect.get(server, "shouldUpgradeCallback");
  // A server that speaks only HTTP/2 has no upgrades.
  if (typeof before !== "function") return () => {};
  const decide: Claim = (request) => claim(request) || Reflect.apply(before, server, [request]);
  Reflect.set(server, "shouldUpgradeCallback", decide);
  return () => {
    if (Reflect.get(server, "shouldUpgradeCallback") === decide) Reflect.set(server, "shouldUpgradeCallback", before);
  };
}
