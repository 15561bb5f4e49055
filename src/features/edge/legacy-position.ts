/** Compatibility with sources and stored positions of release 23bcc59, whose logs have no generations. */
import { ClusterError } from '../../base/errors.ts';
import type { LocalStreams } from '../../state/streams/api/engine.ts';
import type { FoundLog } from './edge-contract.ts';
import { generationAt, skipTo } from './generation-transfers.ts';

interface Parts {
  readonly source: { readonly text: string };
  readonly target: string;
  readonly local: LocalStreams;
}

/**
 * Migrates the position up to which the stream `target` has copied the log of the stream `source`.
 *
 * A log begins a new generation each time it is opened, and the target stores one position for each generation. An
 * earlier release stored a single position, under the id of the log. This function moves that position to its
 * generation, once.
 *
 * To remember that it has run, it stores the position 2 under a made-up id (`migrationMarker`). An id that was never
 * stored has the position 1.
 *
 * Throws `incompatible` if the position was migrated, but the source is served by an earlier release. The old position
 * is out of date by then, so records would be copied twice.
 */
export async function migrateLegacyPosition(
  { source, target, local }: Parts,
  { log, next, lives: generations }: FoundLog,
): Promise<void> {
  const migrationMarker = `${log} by lives`;
  const isMigrated = (await local.transferPosition(target, migrationMarker)) > 1;
  if (generations === undefined && isMigrated) {
    const text = `${source.text} is served by a node with an earlier release, which would repeat its records: update it`;
    throw new ClusterError('incompatible', text);
  }
  if (generations === undefined || isMigrated) return;
  const position = await local.transferPosition(target, log);
  if (position > 1 && position <= next) {
    // Store the old position under the generation of the last copied record. `skipTo` only advances a position.
    await local.transfer(target, skipTo(generationAt(generations, position - 1).id, position));
  }
  await local.transfer(target, skipTo(migrationMarker, 2));
}
