/** The flags of the commands that set up or run processes on this machine. */
import { required, text, toggleOrText, withDefault } from "./flag.js";
import { COMMA_LIST, DIRECTORY, notEmpty, ONCE } from "./rules.js";

export const DOWN_AFTER = text("<duration>", "how long a host may be unresponsive before its replicas are replaced");

/** Absent flags are taken from the settings. */
export const FOUND_OR_GROW = {
  data: text("<dir>", "data directory of the first machine in --masters", ONCE),
  masters: text("<list>", "name or name:port of each machine that runs a master (default port 7400)", COMMA_LIST),
  nats: text("<list>", "external NATS servers (default: `serve` runs nats-server next to each master)", COMMA_LIST),
  tlsDir: text("<dir>", "certificate directory, which must have the same path on all machines"),
  insecure: toggleOrText("[value]", "run without certificates: whoever reaches a port has full access"),
};

export const DEV = {
  data: text("<dir>", "keep the objects in this directory (default: delete them on exit)", DIRECTORY, ONCE),
  ports: text("<port>", "first of the 34 ports to use; 0 = any free ports; default: 7800, if they are free"),
  objectsHosts: text("<names>", "additional host names to accept in HTTP calls, such as a proxy's", COMMA_LIST),
  objectsOrigins: text("<origins>", "browser origins that may call objects, such as http://localhost:5173", COMMA_LIST),
};

export const BROKER = {
  host: withDefault("127.0.0.1", text("<host>", "address to bind", notEmpty("an address to listen on"))),
  port: withDefault("4222", text("<port>", "port to listen on; 0 = any free port")),
  insecure: toggleOrText("[value]", "allow a host beyond loopback, although the broker has no certificates"),
};

export const INIT = {
  masters: required(text("<list>", "Raft port or host:port of each master, separated by commas", COMMA_LIST)),
  nats: withDefault("nats://127.0.0.1:4222", text("<list>", "NATS servers, separated by commas", COMMA_LIST)),
  downAfter: DOWN_AFTER,
};
