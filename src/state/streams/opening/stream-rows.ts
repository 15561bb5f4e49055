/** The rows that describe streams in the node's state store. The records themselves are in log files. */
import type { Logger } from '../../../base/logger.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import type { StateChange, StateStore, StateTable } from '../../../io/storage/state-store.ts';
import type { StreamDefinition } from '../api.ts';
import { fromStoredDefinition } from '../definition.ts';

/** The table with a `StoredStream` for each unreplicated stream. */
export const streamsTable = 'streams';

/** The table with a `HeldRow` for each replicated stream; see docs/reference/formats.md. */
export const heldTable = 'stream copies';

/** The row of an unreplicated stream that this node hosts. */
export interface StoredStream {
  readonly definition: StreamDefinition;
  readonly createdMs: number;
  /**
   * When recording stopped: the time of the graceful shutdown, or the start of a failure to record that lasted until
   * then.
   */
  readonly stoppedMs?: number;
}

/** Stores the row of a stream. Throws the errors of the table, such as `disk-full`. */
export function writeRow(rows: StateTable, name: string, stored: StoredStream): void {
  rows.put(name, textToBytes(JSON.stringify(stored)));
}

/**
 * Like `writeRow`, but only logs a failure. Use it to change only `stoppedMs`: without that, the gap that is recorded
 * at the next start merely begins too early.
 */
export function tryWriteRow(rows: StateTable, name: string, stored: StoredStream, logger: Logger): void {
  try {
    writeRow(rows, name, stored);
  } catch (error) {
    logger.info('the next gap of a stream may begin too early', { stream: name, error });
  }
}

/** Returns `undefined` for a stream without a row. */
export function findRow(rows: StateTable, name: string): StoredStream | undefined {
  const bytes = rows.get(name);
  const row: unknown = bytes === undefined ? undefined : JSON.parse(bytesToText(bytes));
  return isRow(row) ? { ...row, definition: fromStoredDefinition(row.definition) } : undefined;
}

/**
 * Returns the rows with a stream's consumer options, consumer positions, and positions in the logs that it collects.
 */
export function readStreamState(store: StateStore, stream: string): readonly StateChange[] {
  return [`consumers/${stream}`, `positions/${stream}`, `origins/${stream}`].flatMap((table) => {
    return Array.from(store.table(table).entries(), ([key, value]) => ({ table, key, value }));
  });
}

/** The changes that delete all consumers and positions of a stream. */
export function listStateDeletions(store: StateStore, stream: string): readonly StateChange[] {
  return readStreamState(store, stream).map(({ table, key }) => ({ table, key }));
}

function isRow(row: unknown): row is StoredStream {
  return typeof row === 'object' && row !== null && 'definition' in row && 'createdMs' in row;
}
