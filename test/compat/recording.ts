/**
 * The description of a recording (`recording.json.gz` beside its archives), written from the answers of the recorded
 * build. Tests compare the present build with it.
 */
import type { SessionState } from "../../nodehost/index.js";
import type { ObjectCall } from "../../nodehost/objects.js";

/** Texts are encoded as latin1, so that they can contain any byte. */
export type Pair = readonly [key: string, value: string];

export interface RecordedShard {
  readonly name: string;
  readonly shardId: number;
  readonly app: "kv" | "kv-disk" | "notes";
  readonly pairs: readonly Pair[];
}

/** A proposal whose answer the shard still stores. */
export interface RecordedProposal {
  readonly session: SessionState;
  /** The command in Base64. */
  readonly command: string;
  /** The recorded answer. */
  readonly value: number;
}

/** A replica according to the last report of its host. */
export interface RecordedReplica {
  readonly shardId: number;
  readonly replicaId: number;
  readonly app: string;
  readonly role: string;
  readonly applied: number;
  readonly stateHash: string;
  readonly members: RecordedMembership;
}

export interface RecordedMembership {
  readonly configChangeIndex: number;
  readonly lineage: number;
  readonly voters: readonly (readonly [number, string])[];
  readonly nonVotings: readonly (readonly [number, string])[];
  readonly witnesses: readonly (readonly [number, string])[];
  readonly removed: readonly number[];
}

export interface RecordedHost {
  readonly directory: string;
  /** See places.ts. */
  readonly machine: string;
  readonly hostId: string;
  readonly dataSetId: string;
  readonly incarnation: number;
  readonly masterTerm: number;
  readonly replicas: readonly RecordedReplica[];
}

/** A call of an object whose answer the shard still stores. Bytes are in Base64. */
export interface RecordedCall extends Omit<ObjectCall, "args"> {
  readonly args: string;
  readonly value: string;
  /** Empty if the command returned. */
  readonly refusal: string;
}

/** An HTTP request with an `Idempotency-Key` whose answer the shard still stores. */
export interface RecordedRequest {
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
  readonly answer: string;
}

export interface RecordedPayment {
  readonly till: string;
  readonly amount: number;
}

/** A keyspace of bank-app.ts. Its alarms are due an hour after `atMs`. */
export interface RecordedObjects {
  readonly keyspace: string;
  /** In the order of their slots. */
  readonly shardIds: readonly number[];
  /** Wall clock at the end of the recording. The stored answers expire a few minutes later. */
  readonly atMs: number;
  /** The file that `drumline object export` wrote. */
  readonly exported: string;
  /** The objects as they are in that file and in the backup: a list of ObjectRecord as one value, in Base64. */
  readonly records: string;
  /** Key of the wallet that made all payments. */
  readonly payer: string;
  /** Payments after the backup, whose messages are still in the outbox. */
  readonly waiting: readonly RecordedPayment[];
  /** Payments whose messages have arrived at a closed till. */
  readonly failing: readonly RecordedPayment[];
  readonly calls: readonly RecordedCall[];
  readonly requests: readonly RecordedRequest[];
}

/** A keyspace of office-app.ts, which is named after its storage. */
export interface RecordedOffice {
  readonly keyspace: string;
  readonly shardIds: readonly number[];
  /** The file that `drumline object export` wrote. */
  readonly exported: string;
  /** As in RecordedObjects. */
  readonly records: string;
  /** The whole index `byParity`. */
  readonly hits: readonly unknown[];
}

export interface RecordedOffices {
  readonly keyspaces: readonly RecordedOffice[];
  /** Directory of an earlier backup, which was downloaded. */
  readonly download: string;
  /** A keyspace that was restored from it, and is not resumed. */
  readonly copy: { readonly keyspace: string; readonly of: string; readonly records: string };
  /** Keys of the desks that have a timer, two effects and a reply open: the first in snapshots, the second in logs. */
  readonly desks: readonly string[];
  /** Key of the registry that holds back those replies. */
  readonly closedRegistry: string;
}

/** A keyspace of diary-app.ts that has grown from one shard to three. record-diary.ts says what it holds. */
export interface RecordedDiary extends Omit<RecordedOffice, "hits"> {
  /** The id of the effect that is open, by the key of its object. */
  readonly effectIds: Readonly<Record<string, readonly string[]>>;
  /** From 0.5 on: a diary that an import has replaced, and the number of effects that it lists as given up. */
  readonly replaced?: { readonly key: string; readonly givenUpCount: number } | undefined;
}

type Rows = readonly Readonly<Record<string, unknown>>[];

/** Answers of `drumline … --json`. */
export interface RecordedAnswers {
  readonly hosts: Rows;
  readonly shards: Rows;
  readonly operations: Rows;
  readonly events: Rows;
}

export interface Recording {
  readonly release: string;
  readonly deploymentId: number;
  readonly hosts: readonly RecordedHost[];
  readonly shards: readonly RecordedShard[];
  readonly proposals: readonly RecordedProposal[];
  /** Answers of the masters before they stopped. */
  readonly masters: RecordedAnswers;
  /** Answers of the master restored from the backup. */
  readonly restored: RecordedAnswers;
  /** Directory of each export, with its shard. */
  readonly exports: readonly { readonly directory: string; readonly shardId: number }[];
  /** Absent before 0.2. */
  readonly objects?: RecordedObjects | undefined;
  /** Absent before 0.3. */
  readonly offices?: RecordedOffices | undefined;
  /** Absent before 0.4. */
  readonly diaries?: readonly RecordedDiary[] | undefined;
  /** SHA-256 of every file. */
  readonly files: Readonly<Record<string, string>>;
}
