/**
 * Limits that several folders share, with their units in their names. Other limits are defined beside their code.
 * Exceeding a limit causes an OpError before anything is appended, and never a growing buffer.
 */
export const LIMITS = {
  /** Size of one command. */
  commandBytesMax: 4 * 1024 * 1024,
  /** Size at which a batch is split into several blocks. */
  blockBytesMax: 4 * 1024 * 1024,
  blockEntriesMax: 4096,
  /** Size of the entries in one Replicate message. */
  replicateBytesMax: 1024 * 1024,
  /** Unacknowledged bytes per follower in state Replicate. */
  inflightBytesMax: 8 * 1024 * 1024,
  inflightMessagesMax: 256,
  /** Not enforced. `proposalQueueBytesMax` and the number of open proposals bound the queue. */
  proposalQueueEntriesMax: 32_768,
  /** Bytes of the proposals of one replica that are queued and not appended yet. */
  proposalQueueBytesMax: 64 * 1024 * 1024,
  /** Proposals of one replica that are appended or forwarded, and not answered yet. */
  pendingRequestsMax: 262_144,
  readIndexQueueMax: 65_536,
  /** Open watches of state machines on one host. */
  watchesMax: 10_000,
  /** Size of the commands in the answer to one log query, and number of concurrent log queries on a host. */
  logQueryBytesMax: 4 * 1024 * 1024,
  logQueriesMax: 64,
  /** Applied entries that one replica keeps in memory for slow followers. */
  logCacheBytesMax: 1024 * 1024,
  /** With more segments than this, replicas with entries in the oldest segment compact their logs. */
  logSegmentsMax: 6,
  /**
   * With more segments than this, entries of the oldest segment that are still needed move to a new one, at no more
   * than `logRelocateBytesPerSecond`.
   */
  logSegmentsRelocate: 8,
  logRelocateBytesPerSecond: 32 * 1024 * 1024,
  /** Entries are moved only if no compaction has shrunk the oldest segment during this time. */
  logRelocatePatienceMs: 2_000,
  /**
   * If needed entries fill more segments than this, the largest logs are compacted even if members still need them to
   * catch up.
   */
  logSegmentsPinned: 8,
  /**
   * Maximum number of segments of needed entries. Above it, the replicas with the most entries accept no proposals.
   * Above `logSegmentsLiveMax`, they also accept no entries from leaders on other hosts.
   */
  logSegmentsLive: 10,
  logSegmentsLiveMax: 14,
  /**
   * With more segments than this, and less than half of their data needed, no replica accepts proposals. This keeps the
   * log below 1 GiB, or below twice the size of the needed entries.
   */
  logSegmentsBusy: 15,
  /**
   * The disk reserve: the free space below which objects may only delete, and the size of a file that is released then.
   */
  diskReserveFreeBytesMax: 64 * 1024 * 1024,
  diskReserveFileBytesMax: 4 * 1024 * 1024,
  /**
   * Budget for concurrent snapshots on one host: two big ones, or more small ones, which mostly wait for the disk. The
   * size of the replica's last snapshot determines the cost.
   */
  snapshotSavesBudget: 8,
  snapshotSaveCost: { small: 1, unknown: 2, big: 4 },
  snapshotSmallBytesMax: 256 * 1024,
  /** After this time a snapshot no longer counts against the budget, because it may hang. */
  snapshotSavePatienceMs: 60_000,
  /** Events that wait for the listeners of a host. If there are more, the oldest are dropped and counted. */
  eventQueueMax: 4096,
  /** Events that are delivered to listeners between two turns. */
  eventsPerDelivery: 64,
  /**
   * Quiesced shards that are woken in one turn, so that the shards of a dead host do not all campaign simultaneously.
   */
  restWakesPerTurnMax: 256,
  /** Messages that wait for the next turn of one replica. */
  inboxMessagesMax: 4096,
  /** Bytes that wait to be written to one peer connection. If there are more, messages are dropped. */
  sendBufferBytesMax: 64 * 1024 * 1024,
  /** Size of one transport frame. */
  frameBytesMax: 64 * 1024 * 1024,
  /** Memory of a gRPC server for requests, and for answers that clients have not received yet. */
  callBytesMax: 160 * 1024 * 1024,
  /** The part of `callBytesMax` that every connection may always use. */
  connectionCallBytesMin: 256 * 1024,
  /** HTTP/2 window of gRPC streams and connections. It is renewed when half is used, so half moves per round trip. */
  flowWindowBytes: 8 * 1024 * 1024,
  /**
   * Drumline's own state machines save a snapshot when the log since the last one is as large as their state, and at
   * least this large.
   */
  snapshotLogBytesMin: 8 * 1024 * 1024,
  snapshotChunkBytes: 256 * 1024,
  snapshotStreamsOutMax: 4,
  snapshotStreamsInMax: 4,
  snapshotsKeptMax: 2,
  /** Number of external files of one snapshot, and size of the metadata of each. */
  snapshotFilesMax: 1024,
  snapshotFileMetadataBytesMax: 4096,
  /**
   * Default limit for the snapshot bytes that a host sends per second over all streams. The same limit applies to
   * receiving.
   */
  snapshotBytesPerSecond: 50_000_000,
  /** For this long after its start, a process receives leaderships only if no other process can take them. */
  coldProcessMs: 15_000,
  /** Maximum time between two syncs of an on-disk state machine. */
  machineSyncIntervalMs: 180_000,
  /** All replicas must apply the same session limits, so versions that run together must have the same values. */
  sessionsPerShardMax: 4096,
  /** Results that are stored per session. A client with one proposal in flight needs only one. */
  sessionResultsMax: 16,
  /** Size of all results that are stored for the sessions of one shard. */
  sessionResultBytesMax: 8 * 1024 * 1024,
  /** Range of the time after which unused sessions expire. */
  sessionTimeoutMsMin: 1_000,
  sessionTimeoutMsMax: 30 * 24 * 3_600_000,
  /** Time limit for the check of an LMDB environment before it is opened: a fixed part, plus time for its size. */
  lmdbWalkMs: 60_000,
  lmdbWalkBytesPerMs: 10_000,
  /**
   * Larger environments are checked in place instead of in a copy, and their checksums are skipped after a clean close.
   */
  lmdbCopyBytesMax: 256 * 1024 * 1024,
  /** Default time between two checks of all data of a host. */
  dataCheckIntervalMs: 7 * 24 * 3_600_000,
  /** Minimum of that interval. */
  dataCheckIntervalMsMin: 1_000,
  /** Rate at which a check reads. */
  dataCheckBytesPerSecond: 100_000_000,
  /** Size of the state of one replicated object, and of the arguments of a message or the answer of a command. */
  objectStateBytesMax: 1024 * 1024,
  objectCallBytesMax: 64 * 1024,
  /** Size of the arguments of a command or query, and of the answer of a query. */
  objectArgumentBytesMax: 1024 * 1024,
  objectQueryBytesMax: 4 * 1024 * 1024,
  /** Size of one row of a collection. */
  objectRowBytesMax: 1024 * 1024,
  /**
   * Size of everything that a command with rows writes. It shares a log entry of 4 MiB with up to 512 KiB of other
   * commands.
   */
  objectOutcomeBytesMax: 3 * 1024 * 1024,
  /** Number and size of the rows that one `list` of a collection returns. */
  objectListRowsMax: 10_000,
  objectListBytesMax: 16 * 1024 * 1024,
  /** Characters of the key of a row, and of all strings in one value of an index. */
  objectOrderedCharsMax: 512,
  /**
   * Characters of the seed of an imported timer. The seed of a timer of version 0.3 contains the timer's name and time.
   */
  objectSeedCharsMax: 544,
  /** Items of a list that is a value of an index. */
  objectIndexItemsMax: 16,
  /** Collections and indexes of one type of objects. */
  objectCollectionsMax: 64,
  objectIndexesMax: 16,
  /** Memory for the decoded objects and rows of all shards on disk that run one app on one host. */
  objectCacheBytes: 64 * 1024 * 1024,
  /** The bound of the change log of one shard: its default and its range. */
  changeLogBytes: 4 * 1024 * 1024,
  changeLogBytesMin: 1024,
  changeLogBytesMax: 1024 * 1024 * 1024,
  /** Effects in the definition of one type. */
  objectEffectNamesMax: 64,
  /** Default and highest `timeoutMs` of an effect. */
  objectEffectMs: 300_000,
  objectEffectMsMax: 86_400_000,
  /** Highest `retry.minMs` and `retry.maxMs` of an effect: 30 days. */
  objectEffectPauseMsMax: 2_592_000_000,
  /** Size of the result of an effect. */
  objectResultBytesMax: 1024 * 1024,
  /**
   * Size of the unfinished effects of one object, and of a shard. Above the shard's limit, the objects that use the
   * most are refused.
   */
  objectEffectsBytesMax: 64 * 1024 * 1024,
  shardEffectsBytesMax: 128 * 1024 * 1024,
  /** Default number of effects that run concurrently on a host: in total, and with the same type and name. */
  objectRunningEffects: 1024,
  objectRunningEffectsEach: 256,
  /** Time for which a host that stops lets its running effects finish. */
  objectEffectsFinishMs: 10_000,
  /** The overdue timers of an expired object go ahead of a backlog if it has at most this many timers. */
  objectHurriedTimersMax: 10_000,
  /**
   * For effects that were given up and have no `failed` handler: how long a shard lists them, and their maximum number
   * and size. These values affect how entries are applied, so they must not change.
   */
  objectGivenUpMs: 7 * 86_400_000,
  shardGivenUpMax: 1000,
  shardGivenUpBytesMax: 2 * 1024 * 1024,
  /** Keys in the answer to one listing of objects. */
  objectListMax: 1000,
  /** Calls of objects that wait or run on one host for one shard. */
  objectCallsMax: 16_384,
  /** Calls of objects in one packed block of a call stream. */
  blockCallsMax: 256,
  /** Maximum time for which a backup holds back the messages of a keyspace: a fixed part, plus a part per shard. */
  backupHoldMs: 30_000,
  backupHoldMsPerShard: 50,
  /** Size of the pieces in which a stored backup is read, and sent to a host. */
  backupPieceBytes: 1024 * 1024,
  /** A download is aborted when its caller has read nothing for this long, because it blocks all other backups. */
  backupStallMs: 300_000,
  /** Size of the answers that a shard keeps for repeated calls. Above it, the callers that use the most are refused. */
  objectAnswersBytesMax: 64 * 1024 * 1024,
  /** Total size of the messages that one command sends. Each counts 300 bytes besides its key and arguments. */
  objectSentBytesMax: 512 * 1024,
  /** Size of a shard's undelivered messages for one other shard, and of its received messages that wait to run. */
  objectMessagesBytesMax: 64 * 1024 * 1024,
  /**
   * Size of a shard's failed messages. Above it, the objects with the most failed messages accept no further messages.
   */
  objectParkedBytesMax: 128 * 1024 * 1024,
  /** How far ahead a client may set `latestMs` of a call. Hosts accept twice this, to allow for clock skew. */
  objectCallLatestMs: 300_000,
  /** If a command or query of an object runs longer, the host exits, because its event loop is blocked. */
  objectCommandMs: 10_000,
  /** If a write to the log takes longer, the host stops. */
  walWriteDeadlineMs: 10_000,
  /** Time for applying entries in one turn. Then the event loop continues. */
  applyBudgetMs: 2,
  /** If one update of a state machine takes longer, the host logs a warning. */
  slowMachineMs: 10_000,
  /** A state machine in a worker thread returns its results after this time, and then gets the next entries. */
  workerAnswerMs: 10,
  /** Unanswered lookups of one state machine in a worker thread. */
  workerLookupsMax: 16_384,
  /** Size of a snapshot chunk from a worker thread. The next chunk follows when this one is consumed. */
  workerChunkBytesMax: 256 * 1024,
  /** Larger NATS messages are split. */
  busPayloadBytesMax: 900 * 1024,
  /** How far the stored log sequence of a peer may lag behind the sequence that it has acknowledged. */
  peerSequenceLagMs: 1_000,
  /** Interval at which a writing host tells the hosts of all other members how far its log is durable. */
  peerBeatMs: 1_000,
  /** Number of data directories of peers, and of replicas of peers, that a host remembers. */
  peerDataSetsMax: 10_000,
  peerReplicasMax: 262_144,
  /** Messages from one peer or replica that wait until its identity is durable. */
  heldMessagesMax: 64,
  reportShardsMax: 200_000,
  /** Reports that wait to be processed by a master. More are dropped; the hosts repeat them. */
  reportsWaitingMax: 1024,
  eventRingEntriesMax: 1000,
  /** Keys of deleted shards that masters remember, so that a late retry of a create request creates no new shard. */
  spentKeysMax: 100_000,
  /** Length of ids, names, addresses, and label keys and values in control messages. */
  wireNameCharsMax: 256,
  /** Length of free text in control messages. The sender truncates longer text, the receiver refuses it. */
  wireTextCharsMax: 4096,
  /** Number of labels, of apps and of silent peers of one host. */
  wireListMax: 10_000,
  /** Members of one shard in control messages. */
  wireMembersMax: 1000,
  /** Requests in one reply to a host. */
  requestsPerReplyMax: 10_000,
  registryHostsMax: 10_000,
  registryShardsMax: 1_000_000,
} as const;
