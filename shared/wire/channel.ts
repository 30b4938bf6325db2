/** Channel options of all gRPC clients, and a function that waits for the connection before a call. */
import { type Client, connectivityState } from "@grpc/grpc-js";
import { LIMITS } from "../limits.js";

/** Options for both gRPC servers and client channels. The size limits must exceed the size of the largest command. */
export const GRPC_MESSAGE_SIZE_OPTIONS = {
  "grpc.max_receive_message_length": LIMITS.frameBytesMax,
  "grpc.max_send_message_length": LIMITS.frameBytesMax,
} as const;

/** Options of every gRPC channel, both between the processes of a deployment and from clients to those processes. */
export const GRPC_CHANNEL_OPTIONS = {
  ...GRPC_MESSAGE_SIZE_OPTIONS,
  // grpc-js reads this only in clients. CallLimits sets the window of servers.
  "grpc-node.flow_control_window": LIMITS.flowWindowBytes,
  // Without this option, grpc-js sends all calls, even those to this machine, through the web proxy in `http_proxy`.
  "grpc.enable_http_proxy": 0,
  // Without this option, grpc-js asks DNS for a TXT record. If no server answers, the query keeps the process alive.
  "grpc.service_config_disable_resolution": 1,
  // Detects within 20 s that the other side has disappeared, also while there are no calls.
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 10_000,
  "grpc.keepalive_permit_without_calls": 1,
  // Reconnects to a restarted process within half a second, or within 1.5 s if its name resolves to another address.
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 500,
  "grpc.dns_min_time_between_resolutions_ms": 1_000,
  // Gives each client its own connection, so that the clients of one process do not fail together.
  "grpc.use_local_subchannel_pool": 1,
} as const;

/**
 * Waits for the client's connection, and returns "ready" or "refused". Returns "silent" if neither happens within
 * `timeoutMs`, for example because the machine is down. Without this function, a call to such a machine would wait
 * until its own deadline.
 */
export async function connect(client: Client, timeoutMs: number): Promise<"ready" | "refused" | "silent"> {
  const channel = client.getChannel();
  const end = new Date(Date.now() + timeoutMs);
  for (;;) {
    const state = channel.getConnectivityState(true);
    if (state === connectivityState.READY) return "ready";
    if (state === connectivityState.TRANSIENT_FAILURE || state === connectivityState.SHUTDOWN) return "refused";
    const changed = await new Promise<boolean>((resolve) => {
      channel.watchConnectivityState(state, end, (error) => resolve(error === undefined));
    });
    if (!changed) return "silent";
  }
}
