/** A fake of a host's gRPC API, whose answers come from the test. */
import type { Server } from "@grpc/grpc-js";
import { CallStreams } from "../../nodehost/grpc/call-streams.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import {
  CALLS_STREAM_METHOD,
  createGrpcHandlers,
  type GrpcHandlers,
  NODE_HOST_SERVICE,
} from "../../shared/wire/index.js";

/** Proposals and reads reach their handlers through the call stream too, as on a real host. */
export function addFakeHost(server: Server, handlers: GrpcHandlers<typeof NODE_HOST_SERVICE>): void {
  const streams = new CallStreams({ calls: handlers, env: createRealEnv() });
  server.addService(
    { ...NODE_HOST_SERVICE, calls: CALLS_STREAM_METHOD },
    {
      ...createGrpcHandlers(NODE_HOST_SERVICE, handlers, () => {}),
      calls: (duplex: Parameters<CallStreams["serve"]>[0]) => streams.serve(duplex),
    },
  );
}
