/** Locations of the log, WAL and snapshots in a host's data directory. */
import * as path from "node:path";

/** The configured directories of a host, from which `dataPathsOf` derives where each kind of data is stored. */
export interface DataPlace {
  readonly dataDir: string;
  /** Default: the subdirectory `wal` of `dataDir`. */
  readonly walDir?: string | undefined;
}

/** The directories of a host's log database, write-ahead log and snapshots. */
export interface DataPaths {
  readonly logDb: string;
  readonly wal: string;
  readonly snapshots: string;
}

export function dataPathsOf(place: DataPlace): DataPaths {
  const { dataDir, walDir } = place;
  return {
    logDb: path.join(dataDir, "logdb"),
    wal: walDir ?? path.join(dataDir, "wal"),
    snapshots: path.join(dataDir, "snapshots"),
  };
}
