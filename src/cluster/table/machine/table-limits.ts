/**
 * Limits of every shared table. A *part* is the rows that one node writes in a table, and the *readers* are the peers
 * that replicate it. A writer rejects a row that exceeds a limit; a reader drops and counts it.
 */
export interface TableLimits {
  /** Rows of one node's part of one table: enough for 100,000 device subscriptions. */
  readonly rowsMax: number;
  /** UTF-8 bytes of a key: enough for the longest topic pattern. */
  readonly keyBytesMax: number;
  /** Bytes of a value: enough for a contract with several hundred methods. */
  readonly valueBytesMax: number;
  /** Bytes of all keys and values of one part. */
  readonly partBytesMax: number;
  /** Number of recent changes in the log. A reader that is further behind gets a snapshot. */
  readonly logMax: number;
  /**
   * Size at which a chunk is closed; rows are never split. Small, so that other streams of the link do not wait long.
   */
  readonly chunkBytes: number;
  /** Max chunks sent on one link in one turn of the event loop. */
  readonly chunksPerTurnMax: number;
  /** How long a reader waits for rows before it requests them, once gossip has shown that its replica is behind. */
  readonly pullDelayMs: number;
}

/** The limits in production. */
export const tableLimits: TableLimits = {
  rowsMax: 131_072,
  keyBytesMax: 4096,
  valueBytesMax: 16_384,
  partBytesMax: 64 * 1024 * 1024,
  logMax: 65_536,
  chunkBytes: 16_384,
  chunksPerTurnMax: 8,
  pullDelayMs: 1500,
};

/** Max tables of one node. Gossip carries at most as many digests. */
export const tablesMax = 16;

/** Max length of a table name in bytes. */
export const tableNameBytesMax = 32;

/**
 * Max nodes whose newest epoch (the number of a node's run) is remembered, so that late messages cannot bring back the
 * rows of a removed node.
 */
export const latestEpochsMax = 8192;
