/** Converts between the types of shared/types/deployment.ts and proto/deployments.proto. Decoding throws MalformedError. */
import { drumline } from "#gen/drumline.js";
import { ANCESTORS_MAX, type Ancestry, type DeploymentRef } from "../types/deployment.js";
import { checkListField, checkPositiveField, checkUintField } from "./check.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;

type AncestryOnWire = drumline.v1.Ancestry.$Properties;
export type AncestorsOnWire = AncestryOnWire["ancestors"];

export function ancestorsFromWire(refs: AncestorsOnWire): DeploymentRef[] {
  return checkListField(refs, ANCESTORS_MAX, "ancestors").map(({ deploymentId, foundingId }) => ({
    deploymentId: checkPositiveField(deploymentId, "deploymentId"),
    foundingId: checkUintField(foundingId, "foundingId"),
  }));
}

export function ancestryFromWire(m: AncestryOnWire | null | undefined): Ancestry {
  return { foundingId: checkUintField(m?.foundingId, "foundingId"), ancestors: ancestorsFromWire(m?.ancestors) };
}

export function ancestryToWire({ foundingId, ancestors }: Ancestry): AncestryOnWire {
  return { foundingId, ancestors: [...ancestors] };
}

export function encodeAncestry(ancestry: Ancestry): Uint8Array {
  return v1.Ancestry.encode(ancestryToWire(ancestry)).finish();
}

export function decodeAncestry(bytes: Uint8Array): Ancestry {
  return ancestryFromWire(decodeProtobuf(v1.Ancestry, bytes));
}
