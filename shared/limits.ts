/**
 * The main limits of the system, with their units in their names. Other limits are defined beside their code. Exceeding
 * a limit causes an OpError before anything is appended. It never causes a buffer to grow.
 */
export const LIMITS = {
  /** Size of one command. */
  commandBytesMax: 4 * 1024 * 1024,
  /** Size at which a batch of log entries is split into several blocks (see raft/block.ts). */
  blockBytesMax: 4 * 1024 * 1024,
  blockEntriesMax: 4096,
  /** Size of the entries in one Replicate message. */
  replicateBytesMax: 1024 * 1024,
  /** Bytes that a leader may have in flight (sent, but unacknowledged) to one follower in the state Replicate. */
  inflightBytesMax: 8 * 1024 * 1024,
  inflightMessagesMax: 256,
  /**
   * This limit is not enforced. The queue is bounded by `proposalQueueBytesMax` and the number of pending proposals.
   */
  proposalQueueEntriesMax: 32_768,
  /** Bytes of the proposals of one replica that are queued and not appended yet. */
  proposalQueueBytesMax: 64 * 1024 * 1024,
  /** Proposals of one replica that are appended or forwarded, and not answered yet. */
  pendingRequestsMax: 262_144,
  readIndexQueueMax: 65_536,
  /** Open watches of state machines on one host. */
  watchesMax: 10_000,
  /** Size of the commands in the answer to one log query. */
  logQueryBytesMax: 4 * 1024 * 1024,
  /** Number of concurrent log queries on a host. */
  logQueriesMax: 64,
  /** Applied entries that one replica keeps in memory for slow followers. */
  logCacheBytesMax: 1024 * 1024,
  /**
   * When a host's log has more segment files than this, replicas with entries in the oldest segment compact their logs.
   */
  logSegmentsMax: 6,
  /**
   * When the log has more segments than this, the still-needed entries of the oldest segment are copied to a new
   * segment, at no more than `logRelocateBytesPerSecond`.
   */
  logSegmentsRelocate: 8,
  logRelocateBytesPerSecond: 32 * 1024 * 1024,
  /**
   * Before the entries of the oldest segment are copied (see `logSegmentsRelocate`), the log normally waits until
   * compactions have not shrunk that segment for this long. Copying entries that are about to be compacted would be
   * wasted work.
   */
  logRelocatePatienceMs: 2_000,
  /**
   * This long after a replica's data was removed, a host rewrites its log without that replica's entries. A rewrite
   * copies all entries that are still needed, so one rewrite serves all removals of this period.
   */
  logEraseAfterMs: 300_000,
  /**
   * If the still-needed entries fill more log segments than this, the replicas whose entries use the most space compact
   * their logs, even if lagging members need those entries to catch up.
   */
  logSegmentsPinned: 8,
  /**
   * If the still-needed entries fill more log segments than this, the replicas whose entries use the most space reject
   * proposals.
   */
  logSegmentsLive: 10,
  /**
   * If the still-needed entries fill more log segments than this, the replicas whose entries use the most space also
   * reject entries from leaders on other hosts.
   */
  logSegmentsLiveMax: 14,
  /**
   * No replica accepts proposals while the log has more segments than this and less than half of their data is still
   * needed. A segment has up to 64 MiB, so this keeps the log below 1 GiB, or below twice the size of the needed
   * entries if that is more.
   */
  logSegmentsBusy: 15,
  /**
   * A host's disk reserve has two parts: space that the host keeps free, and a reserve file. This is the maximum size
   * of the first part. When less than the reserved space is free, objects may only delete data.
   */
  diskReserveFreeBytesMax: 64 * 1024 * 1024,
  /**
   * Maximum size of the reserve file, which occupies disk space so that the host can free that space later. The host
   * shrinks this file step by step when the disk is full (nodehost/datadir/disk-reserve.ts).
   */
  diskReserveFileBytesMax: 4 * 1024 * 1024,
  /**
   * Budget for the snapshots that one host saves concurrently. Each save uses `snapshotSaveCost` of the budget,
   * depending on the size of the replica's last snapshot. So a host saves two big snapshots at a time, or a larger
   * number of small snapshots, whose saves mostly wait for the disk.
   */
  snapshotSavesBudget: 8,
  snapshotSaveCost: { small: 1, unknown: 2, big: 4 },
  snapshotSmallBytesMax: 256 * 1024,
  /** A snapshot save that has run for this long no longer counts against the budget, because it may be hanging. */
  snapshotSavePatienceMs: 60_000,
  /** Events that wait for the listeners of a host. If there are more, the oldest are dropped and counted. */
  eventQueueMax: 4096,
  /** Maximum number of events that are delivered to listeners in one batch, before other work gets to run. */
  eventsPerDelivery: 64,
  /**
   * Maximum number of quiesced shards that are woken in one turn. A quiesced shard is idle and sends no heartbeats. A
   * turn is one pass of the host over its ready replicas. The limit prevents all shards of a dead host from starting
   * elections simultaneously.
   */
  restWakesPerTurnMax: 256,
  /** Maximum number of received messages that wait for one replica to process them. */
  inboxMessagesMax: 4096,
  /** Bytes that wait to be written to one peer connection. If there are more, messages are dropped. */
  sendBufferBytesMax: 64 * 1024 * 1024,
  /** Size of one transport frame. */
  frameBytesMax: 64 * 1024 * 1024,
  /** Memory of a gRPC server for requests, and for answers that clients have not received yet. */
  callBytesMax: 160 * 1024 * 1024,
  /** The part of `callBytesMax` that every connection may always use. */
  connectionCallBytesMin: 256 * 1024,
  /**
   * HTTP/2 flow-control window of gRPC streams and connections. The window is renewed when half of it is used, so half
   * of this size can be transferred per round trip.
   */
  flowWindowBytes: 8 * 1024 * 1024,
  /**
   * A replica saves a snapshot when the log written since its last snapshot has reached both the size of its state and
   * this minimum. After a snapshot it keeps at least half as much of its log.
   */
  snapshotLogBytesMin: 8 * 1024 * 1024,
  snapshotChunkBytes: 256 * 1024,
  snapshotStreamsOutMax: 4,
  snapshotStreamsInMax: 8,
  snapshotsKeptMax: 2,
  /** Number of external files of one snapshot. */
  snapshotFilesMax: 1024,
  /** Size of the metadata of each external file of a snapshot. */
  snapshotFileMetadataBytesMax: 4096,
  /**
   * Default limit for the snapshot bytes that a host sends per second over all streams. The same limit applies to
   * receiving.
   */
  snapshotBytesPerSecond: 50_000_000,
  /**
   * For up to this long after its start, a process counts as cold, because its code is not optimized yet. When
   * the masters move leaderships off a host, they prefer other processes to a cold one. A host that hands over its own
   * leaderships avoids a cold process only among equally loaded hosts. Balancing may also wait until a process is warm
   * before giving it leaderships (master/plan/facts/eligibility.ts). Elections are not affected.
   */
  coldProcessMs: 15_000,
  /** Maximum time between two syncs of an on-disk state machine. */
  machineSyncIntervalMs: 180_000,
  /**
   * Sessions of one shard. All replicas must apply the same session limits (this one and the next two), so a limit
   * can rise only with a feature level.
   */
  sessionsPerShardMax: 4096,
  /** Results that are stored per session. */
  sessionResultsMax: 256,
  /** Size of all results that are stored for the sessions of one shard. */
  sessionResultBytesMax: 8 * 1024 * 1024,
  /** Range of the time after which unused sessions expire. */
  sessionTimeoutMsMin: 1_000,
  sessionTimeoutMsMax: 30 * 24 * 3_600_000,
  /** The fixed part of the time limit for checking an LMDB environment before it is opened. */
  lmdbWalkMs: 60_000,
  /** The time limit for checking an LMDB environment grows by one millisecond for this many bytes of its size. */
  lmdbWalkBytesPerMs: 10_000,
  /**
   * An LMDB environment may have to be checked before it is opened, for example after a crash. That check runs on a
   * copy if possible. An environment larger than this is always checked in place.
   */
  lmdbCopyBytesMax: 16 * 1024 * 1024,
  /** Default time between two checks of all data of a host. */
  dataCheckIntervalMs: 7 * 24 * 3_600_000,
  /** The lowest value that may be configured for the time between two data checks. */
  dataCheckIntervalMsMin: 1_000,
  /** How long a data check waits for `verifyData` of a custom state machine. */
  verifyDataMs: 6 * 3_600_000,
  /** Rate at which a data check reads from disk: the periodic check, the check after a crash, or that of a scrub. */
  dataCheckBytesPerSecond: 100_000_000,
  /** Maximum size of the state of one replicated object. */
  objectStateBytesMax: 1024 * 1024,
  /** Maximum size of the arguments of a message, or of the answer of a command. */
  objectCallBytesMax: 64 * 1024,
  /** Maximum size of the arguments of a command or query. */
  objectArgumentBytesMax: 1024 * 1024,
  /** Maximum size of the answer of a query. */
  objectQueryBytesMax: 4 * 1024 * 1024,
  /** Size of one row of a collection. */
  objectRowBytesMax: 1024 * 1024,
  /**
   * If a command changes rows of a collection, this limits the total size of everything that it writes. The limit is
   * below the 4 MiB of a log entry, because the command shares its entry with up to 512 KiB of other commands.
   */
  objectOutcomeBytesMax: 3 * 1024 * 1024,
  /** Number and size of the rows that one `list` of a collection returns. */
  objectListRowsMax: 10_000,
  objectListBytesMax: 16 * 1024 * 1024,
  /** Maximum length of a row's key, and maximum total length of the strings in one indexed value. */
  objectOrderedCharsMax: 512,
  /**
   * Maximum length of the random seed of an imported timer. When a timer runs, it derives the ids of the tasks that it
   * creates from its seed. The limit is this high because timers from Drumline 0.3 have their name and time in the
   * seed.
   */
  objectSeedCharsMax: 544,
  /** Maximum number of items in an array that is used as an indexed value. */
  objectIndexItemsMax: 16,
  /** Collections and indexes of one type of objects. */
  objectCollectionsMax: 64,
  objectIndexesMax: 16,
  /** Size of the cache of decoded objects and rows. On each host, the on-disk shards of one app share this memory. */
  objectCacheBytes: 64 * 1024 * 1024,
  /** The size limit of one shard's change log: its default, and the range in which it can be configured. */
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
   * Total size of the unfinished effects of one object, and of one shard. Above the shard's limit, new effects are
   * refused for the objects whose effects use the most space.
   */
  objectEffectsBytesMax: 64 * 1024 * 1024,
  shardEffectsBytesMax: 128 * 1024 * 1024,
  /** Default total number of effects that run concurrently on a host. */
  objectRunningEffects: 1024,
  /** Default number of effects with the same type and name that run concurrently on a host. */
  objectRunningEffectsEach: 256,
  /** Time that a stopping host gives its running effects to finish. */
  objectEffectsFinishMs: 10_000,
  /**
   * Before an object expires, its timers that were due earlier must run. They run ahead of the shard's other due timers
   * only if the object has at most this many timers. Otherwise they wait their turn.
   */
  objectHurriedTimersMax: 10_000,
  /**
   * Time for which an effect stays in its shard's list of given-up effects. An effect enters that list if it failed
   * permanently and has no `failed` handler, or if an import or an expiry has ended its object. This value and the next
   * two affect how entries are applied, so they must not change.
   */
  objectGivenUpMs: 7 * 86_400_000,
  /** Maximum length of a shard's list of given-up work, without refused messages. It must not change. */
  shardGivenUpMax: 1000,
  /** Maximum size of a shard's list of given-up work, without refused messages. It must not change. */
  shardGivenUpBytesMax: 2 * 1024 * 1024,
  /** Keys in the answer to one listing of objects. */
  objectListMax: 1000,
  /** Number of waiting or running object calls for one shard on one host. */
  objectCallsMax: 16_384,
  /** Maximum number of object calls that are packed into one block (see objects/call-block.ts). */
  blockCallsMax: 256,
  /**
   * Maximum time for which a backup pauses the delivery of messages between the objects of a keyspace: a fixed part,
   * plus a part per shard.
   */
  backupHoldMs: 30_000,
  backupHoldMsPerShard: 50,
  /** Size of the pieces in which a stored backup is read, and sent to a host. */
  backupPieceBytes: 1024 * 1024,
  /**
   * A backup download is aborted when its caller has read nothing for this long, because an open download blocks all
   * other backups.
   */
  backupStallMs: 300_000,
  /**
   * Total size of the stored answers of one shard. Above this size, the shard refuses commands for the individual
   * clients and objects whose answers use the most space. Above 1.5 times this size, it also refuses the callers that
   * use the most space, where all clients with the same caller name count together. Above twice this size, it
   * refuses all callers.
   */
  objectAnswersBytesMax: 64 * 1024 * 1024,
  /** Time for which a shard remembers an idempotency key, unless `hostKeyBytesMax` is used up. */
  objectKeyMs: 86_400_000,
  /** Memory for the remembered idempotency keys of all replicas on a host. A host with a small heap uses less. */
  hostKeyBytesMax: 64 * 1024 * 1024,
  /** Total size of the messages that one command sends. Each message counts as 300 bytes plus its key and arguments. */
  objectSentBytesMax: 512 * 1024,
  /**
   * Maximum size of a shard's undelivered messages to any one other shard. The same limit applies separately to the
   * messages that the shard has received and that wait to run.
   */
  objectMessagesBytesMax: 64 * 1024 * 1024,
  /**
   * Size of a shard's failed and refused messages. Above it, the objects with the most bytes of them accept
   * no further messages.
   */
  objectParkedBytesMax: 128 * 1024 * 1024,
  /**
   * How far in the future a client may set the deadline (`latestMs`) of a call. Hosts accept twice this value, to allow
   * for clock skew.
   */
  objectCallLatestMs: 300_000,
  /** If a command or query of an object runs longer, the host exits, because its event loop is blocked. */
  objectCommandMs: 10_000,
  /** If a write to the log takes longer, the host stops. */
  walWriteDeadlineMs: 10_000,
  /**
   * Time that each replica may spend applying entries in one turn (one pass of the host over its ready replicas). The
   * remaining entries wait for a later turn, so that the event loop can continue.
   */
  applyBudgetMs: 2,
  /** If one update of a state machine takes longer, the host logs a warning. */
  slowMachineMs: 10_000,
  /**
   * A state machine in a worker thread applies entries for this long before it returns the results so far. It then gets
   * the next entries.
   */
  workerAnswerMs: 10,
  /** Unanswered lookups of one state machine in a worker thread. */
  workerLookupsMax: 16_384,
  /** Size of a snapshot chunk from a worker thread. The next chunk is sent only when the previous one is consumed. */
  workerChunkBytesMax: 256 * 1024,
  /** Larger NATS messages are split. */
  busPayloadBytesMax: 900 * 1024,
  /**
   * A host records on disk how far each peer's log is durable: the highest sequence number that the peer has
   * acknowledged. If the peer's log later ends before that number, the peer's data directory was restored from an older
   * copy. The record is written at this interval, so it may be out of date by up to this time.
   */
  peerSequenceLagMs: 1_000,
  /**
   * While a host is writing, it reports at this interval how far its log is durable. It sends the report to the hosts
   * of all other members.
   */
  peerBeatMs: 1_000,
  /** Number of peers' data directories that a host remembers. */
  peerDataSetsMax: 10_000,
  /** Number of peers' replicas that a host remembers. */
  peerReplicasMax: 262_144,
  /**
   * A host durably records the identity of a peer or replica before it uses that sender's messages. While the record is
   * being written, the host buffers up to this many messages per replica, or this many message batches per peer.
   */
  heldMessagesMax: 64,
  reportShardsMax: 200_000,
  /** Reports that wait to be processed by a master. More are dropped; the hosts repeat them. */
  reportsWaitingMax: 1024,
  eventRingEntriesMax: 1000,
  /**
   * A request to create a shard can carry a key that identifies its retries. The masters remember this many such keys
   * for deleted shards, so that a late retry does not create a new shard.
   */
  spentKeysMax: 100_000,
  /** Length of ids, names, addresses, and label keys and values in control messages. */
  wireNameCharsMax: 256,
  /** Length of free text in control messages. The sender truncates longer text, the receiver refuses it. */
  wireTextCharsMax: 4096,
  /**
   * Maximum length of a list in control messages, such as a host's labels, its apps, or the peers that do not respond
   * to it.
   */
  wireListMax: 10_000,
  /** Members of one shard in control messages. */
  wireMembersMax: 1000,
  /** Maximum number of requests that the masters send in one reply to a host's report. */
  requestsPerReplyMax: 10_000,
  registryHostsMax: 10_000,
  registryShardsMax: 1_000_000,
} as const;
