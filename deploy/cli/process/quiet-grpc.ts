/** grpc-js logs errors that it also throws. Programs import this file, so that each error is reported once. */
import { logVerbosity, setLogVerbosity } from "@grpc/grpc-js";

setLogVerbosity(logVerbosity.NONE);
