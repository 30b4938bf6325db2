/** Converts between the types of shared/types/deployment.ts and proto/deployments.proto. Decoding throws MalformedError. */
import { drumline, type Received } from "#gen/drumline.js";
import { ANCESTORS_MAX, type Ancestry, type DeploymentRef } from "../types/deployment.js";
import { checkListField } from "./check.js";
import { toPlain } from "./plain.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;

export function ancestorsFromWire(refs: readonly Received.DeploymentRef[]): DeploymentRef[] {
  return checkListField(refs, ANCESTORS_MAX, "ancestors").map(toPlain.DeploymentRef);
}

export function encodeAncestry(ancestry: Ancestry): Uint8Array {
  return v1.Ancestry.encode(ancestry).finish();
}

export function decodeAncestry(bytes: Uint8Array): Ancestry {
  return toPlain.Ancestry(decodeProtobuf(v1.Ancestry, bytes));
}
