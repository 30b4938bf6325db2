/** Formats the demo's live status as lines of text. */
import { styleText } from "node:util";

/** The data for one host's line in the demo's live status. */
export interface DemoHostStatus {
  readonly name: string;
  /** The state that masters report. "killed" if the process has ended and no master has noticed yet. */
  readonly state: string;
  readonly replicas: number;
  readonly leaders: number;
}

/** The data for one shard's cell in the demo's live status. */
export interface DemoShardStatus {
  readonly shardId: number;
  readonly state: string;
  /** One entry per member, with the number of the member's host and the member's state. */
  readonly members: readonly { readonly host: string; readonly is: "leader" | "running" | "missing" }[];
}

/** The data that the demo's live status shows at one moment (not a Raft snapshot). */
export interface DemoStatus {
  readonly hosts: readonly DemoHostStatus[];
  readonly shards: readonly DemoShardStatus[];
  readonly operationsOpen: number;
  readonly acked: number;
  readonly unknown: number;
  readonly writesPerSecond: number;
  readonly maxGapMs: number;
}

/** The data for the line that shows one step of the demo. `tookMs` is undefined while the step runs. */
export interface PhaseLine {
  readonly text: string;
  readonly tookMs: number | undefined;
  readonly failed: boolean;
}

type Style = Parameters<typeof styleText>[0];
type Paint = (style: Style, text: string) => string;

/** Returns a function that styles a string for the terminal, or leaves it unchanged if `colors` is false. */
export function createStylePainter(colors: boolean): Paint {
  return colors ? (style, text) => styleText(style, text, { validateStream: false }) : (_style, text) => text;
}

const HOST_STYLE: Readonly<Record<string, Style>> = { up: "green", down: "red", killed: "red" };
const SHARD_WIDTH = 30;
/** Terminal rows that are reserved for the verdict, the hints, and the lines between hosts, shards and totals. */
const ROWS_ABOVE = 14;

export function renderPhase(phase: PhaseLine, paint: Paint): string {
  const took = phase.tookMs === undefined ? "" : paint("dim", `  ${formatMsAsSeconds(phase.tookMs)}`);
  if (phase.failed) return `${paint("red", "✗")} ${phase.text}${took}`;
  return phase.tookMs === undefined
    ? `${paint("yellow", "…")} ${phase.text}`
    : `${paint("green", "✔")} ${phase.text}${took}`;
}

/** The size of the terminal, in characters. */
export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

/** Formats the live status. On a small screen only unhealthy shards are shown, so that the lines above stay visible. */
export function renderStatus(status: DemoStatus, paint: Paint, { columns, rows: screenRows }: TerminalSize): string[] {
  const perLine = Math.min(4, Math.max(1, Math.floor(columns / SHARD_WIDTH)));
  const hosts = status.hosts.map((host) => {
    const state = paint(HOST_STYLE[host.state] ?? "yellow", host.state.padEnd(12));
    return `  ${host.name.padEnd(8)}${state} ${String(host.replicas).padStart(3)} replicas, leads ${host.leaders}`;
  });
  const freeRows = screenRows - ROWS_ABOVE - hosts.length;
  const isSmall = Math.ceil(status.shards.length / perLine) > freeRows;
  const shown = isSmall ? status.shards.filter((shard) => shard.state !== "healthy") : status.shards;
  const cells = shown.map((shard) => renderShard(shard, paint));
  const rows = isSmall ? [`  ${status.shards.length - shown.length} of ${status.shards.length} shards healthy`] : [];
  for (let i = 0; i < cells.length; i += perLine) rows.push(`  ${cells.slice(i, i + perLine).join("  ")}`);
  return ["", ...hosts, "", ...rows, "", `  ${renderTotals(status)}`];
}

/**
 * Formats one shard, for example "12 healthy ●1 ○4 ✗5". The first number is the shard id, and the others are host
 * numbers. ● marks the leader's host, ○ a follower's host, and ✗ the host of a member that is not running.
 */
function renderShard(shard: DemoShardStatus, paint: Paint): string {
  const members = shard.members.map(({ host, is }) => {
    if (is === "leader") return paint("green", `●${host}`);
    return is === "running" ? `○${host}` : paint("red", `✗${host}`);
  });
  const width = shard.members.reduce((n, { host }) => n + host.length + 2, 0);
  const style: Style = shard.state === "healthy" ? "dim" : "yellow";
  const text = `${String(shard.shardId).padStart(3)} ${paint(style, shard.state.padEnd(11))} ${members.join(" ")}`;
  return text + " ".repeat(Math.max(0, 12 - width));
}

export function renderTotals(status: DemoStatus): string {
  const { acked, unknown, writesPerSecond, maxGapMs, operationsOpen } = status;
  const writes = `${withThousandsSeparators(acked)} writes (${withThousandsSeparators(writesPerSecond)}/s), ${unknown} unknown`;
  return `${writes}, gaps ≤ ${maxGapMs} ms, ${operationsOpen} operations open`;
}

/** 1234567 → "1,234,567". */
export function withThousandsSeparators(value: number): string {
  return Math.round(value).toLocaleString("en-US");
}

/** Formats milliseconds as seconds, for example "1.5 s". */
export function formatMsAsSeconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}
