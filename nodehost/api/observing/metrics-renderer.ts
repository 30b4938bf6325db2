/**
 * Renders the metrics of a host in the Prometheus text format, optionally with metrics per replica. Gauges are measured
 * only when the text is requested.
 *
 * If Dragonboat has the same metric, we use Dragonboat's name for it, with a different prefix.
 */

import { sumOf } from "../../../shared/collections/sum.js";
import { setBuildInfoMetric } from "../../../shared/env/build-info.js";
import type { MetricLabels } from "../../../shared/env/env.js";
import { WRITE_REFUSAL_CAUSES } from "../../../shared/types/capacity.js";
import { VERSION } from "../../../shared/version.js";
import type { Replica } from "../../engine/index.js";
import type { Parts } from "../parts/parts.js";

/** Measures a host's gauges, and renders all its metrics in the Prometheus text format. */
export class MetricsRenderer {
  readonly #parts: Parts;
  /**
   * Other components keep some of the counters. This map holds the last value seen of each, so that its metric can be
   * increased by the difference.
   */
  readonly #counted = new Map<string, number>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  text(shardMetrics: boolean): string {
    const { engine, metrics, env } = this.#parts;
    setBuildInfoMetric(env.metrics, VERSION);
    const replicas = [...engine.replicas()];
    this.#ofReplicas(replicas);
    this.#ofLog();
    this.#ofTransport();
    this.#ofOverload();
    return metrics.render() + (shardMetrics ? perReplica(replicas) : "");
  }

  #ofReplicas(replicas: readonly Replica[]): void {
    const sum = (of: (replica: Replica) => number): number => sumOf(replicas, of);
    this.#set("drumline_replicas", "Replicas on this host", replicas.length);
    this.#set("drumline_leaders", "Replicas that are leaders", sum(leads));
    const faulty = sum(({ fault }) => Number(fault !== ""));
    this.#set("drumline_replicas_faulty", "Replicas that stopped because of a fault", faulty);
    const troubled = sum(({ working, trouble }) =>
      Number(working && trouble !== undefined && trouble.kind !== "damaged"),
    );
    this.#set("drumline_replicas_stalled", "Replicas that run, but are stalled, slow or stuck", troubled);
    const damaged = sum(({ rsm }) => Number(rsm.damage !== undefined));
    this.#set("drumline_replicas_damaged", "Replicas whose state machines have damaged data", damaged);
    const catchingUp = sum(({ working, isCatchingUp }) => Number(working && isCatchingUp));
    this.#set(
      "drumline_replicas_catching_up",
      "Replicas that have not caught up since their start, or need a snapshot",
      catchingUp,
    );
    const unchecked = sum(({ rsm }) => Number(rsm.isUnchecked === true));
    this.#set(
      "drumline_replicas_unchecked",
      "On-disk replicas whose data is still being checked after a crash",
      unchecked,
    );
    const causes = replicas.map(({ refusal }) => refusal?.cause);
    for (const cause of WRITE_REFUSAL_CAUSES) {
      const count = causes.filter((one) => one === cause).length;
      this.#set("drumline_replicas_refusing_writes", "Replicas that refuse writes, by cause", count, { cause });
    }
    const { writes } = this.#parts.engine.capacity;
    this.#set("drumline_writes_under_way_bytes", "Large writes that are proposed and not applied", writes.bytes);
    this.#set("drumline_replicas_resting", "Idle replicas that are quiesced", this.#parts.engine.hosts.quiescedCount);
    this.#set(
      "drumline_open_proposals",
      "Upper bound on pending proposals",
      sum(({ openProposals }) => openProposals),
    );
    this.#set(
      "drumline_open_reads",
      "Pending linearizable reads",
      sum(({ openReads }) => openReads),
    );
    this.#set("drumline_apply_lag_entries", "Entries committed and not applied", sum(applyLag));
    const memory = sum(({ raft }) => raft.memoryBytes);
    this.#set("drumline_log_memory_bytes", "Entries in memory, not yet both applied and durable", memory);
  }

  #ofOverload(): void {
    const { meter } = this.#parts.engine.slicer.calls;
    const overload = meter.overload();
    this.#set(
      "drumline_overloaded",
      "1 while this host gets more calls than it can serve",
      Number(overload !== undefined),
    );
    const { host, client } = meter.rejected;
    this.#count("drumline_overload_rejections_total", "Attempts that this host rejected because of its load", host);
    this.#count(
      "drumline_overload_client_rejections_total",
      "Calls that clients rejected while waiting for this host",
      client,
    );
    this.#count(
      "drumline_http_dropped_calls_total",
      "HTTP calls that did not run because of overload, after their callers had disconnected",
      meter.droppedHttpCalls,
    );
    // Replace all series of this metric (its family). An ordinary gauge would keep the series of a shard that no longer
    // causes overload.
    this.#parts.env.metrics.family?.({
      name: "drumline_overload_hot_shard",
      help: "1 for up to five shards that overload this host",
      kind: "gauge",
      samples: (overload?.shardIds ?? []).map((shardId) => ({ labels: { shardid: `${shardId}` }, value: 1 })),
    });
  }

  #ofLog(): void {
    const { logDb } = this.#parts;
    const { appends, bytesWritten, diskBytes, segments } = logDb.metrics();
    this.#set("drumline_log_disk_bytes", "Bytes of log on disk", diskBytes);
    this.#set("drumline_log_segments", "Segments of the log", segments);
    this.#set("drumline_log_append_age_ms", "How long the append in flight has been waiting", logDb.appendAgeMs());
    this.#count("drumline_log_appends_total", "Appends to the log", appends);
    this.#count("drumline_log_written_bytes_total", "Bytes written to the log", bytesWritten);
  }

  #ofTransport(): void {
    const stats = this.#parts.transport.stats();
    const prefix = "drumline_transport_";
    this.#set(`${prefix}message_connections`, "Open connections for Raft messages", stats.connections);
    this.#count(`${prefix}message_send_success_total`, "Messages sent", stats.messagesSent);
    this.#count(`${prefix}message_send_failure_total`, "Messages dropped", stats.messagesDropped);
    this.#count(`${prefix}received_message_total`, "Messages received", stats.messagesReceived);
    this.#count(`${prefix}sent_bytes_total`, "Bytes of messages sent", stats.bytesSent);
    this.#count(`${prefix}snapshot_send_success_total`, "Snapshots sent", stats.snapshotsSent);
    this.#count(`${prefix}received_snapshot_total`, "Snapshots received", stats.snapshotsReceived);
    const { delivered, dropped } = this.#parts.events.stats();
    this.#count("drumline_events_delivered_total", "Events delivered to listeners", delivered);
    this.#count("drumline_events_dropped_total", "Events dropped because a listener was too slow", dropped);
  }

  #set(name: string, help: string, value: number, labels?: MetricLabels): void {
    this.#parts.env.metrics.gauge(name, help, labels).set(value);
  }

  #count(name: string, help: string, value: number): void {
    this.#parts.env.metrics.counter(name, help).add(value - (this.#counted.get(name) ?? 0));
    this.#counted.set(name, value);
  }
}

function leads({ working, raft }: Replica): number {
  return Number(working && raft.role === "leader");
}

function applyLag({ raft, rsm }: Replica): number {
  return Math.max(0, raft.commit - rsm.applied);
}

interface Series {
  readonly name: string;
  readonly kind: "gauge" | "counter";
  readonly help: string;
  readonly of: (replica: Replica) => number;
}

const PER_REPLICA: readonly Series[] = [
  { name: "has_leader", kind: "gauge", help: "1 if a leader is known", of: ({ raft }) => Number(raft.leaderId !== 0) },
  { name: "is_leader", kind: "gauge", help: "1 if this replica is the leader", of: leads },
  { name: "term", kind: "gauge", help: "Current term of this replica", of: ({ raft }) => raft.term },
  { name: "commit_index", kind: "gauge", help: "Commit index of this replica", of: ({ raft }) => raft.commit },
  { name: "apply_lag_entries", kind: "gauge", help: "Entries committed and not applied", of: applyLag },
  { name: "open_proposals", kind: "gauge", help: "Pending proposals", of: ({ openProposals }) => openProposals },
  {
    name: "campaign_launched_total",
    kind: "counter",
    help: "Elections that this replica started",
    of: ({ raft }) => raft.counters.campaignsLaunched,
  },
  {
    name: "campaign_skipped_total",
    kind: "counter",
    help: "Elections that were due but that this replica could not start",
    of: ({ raft }) => raft.counters.campaignsSkipped,
  },
  {
    name: "replication_rejected_total",
    kind: "counter",
    help: "Appends from a leader rejected because they did not match this replica's log",
    of: ({ raft }) => raft.counters.replicationsRejected,
  },
  {
    name: "snapshot_rejected_total",
    kind: "counter",
    help: "Snapshots from a leader ignored because they were not newer than this replica's state",
    of: ({ raft }) => raft.counters.snapshotsRejected,
  },
  {
    name: "proposal_dropped_total",
    kind: "counter",
    help: "Proposals of this host that were certainly not appended",
    of: ({ requestCounts }) => requestCounts.droppedProposals,
  },
  {
    name: "read_index_dropped_total",
    kind: "counter",
    help: "Read index requests of this host that were refused",
    of: ({ requestCounts }) => requestCounts.droppedReads,
  },
];

function perReplica(replicas: readonly Replica[]): string {
  const lines: string[] = [];
  for (const { name, kind, help, of } of PER_REPLICA) {
    const full = `drumline_raftnode_${name}`;
    lines.push(`# HELP ${full} ${help}`, `# TYPE ${full} ${kind}`);
    for (const replica of replicas) {
      lines.push(`${full}{shardid="${replica.shardId}",replicaid="${replica.replicaId}"} ${of(replica)}`);
    }
  }
  return lines.map((line) => `${line}\n`).join("");
}
