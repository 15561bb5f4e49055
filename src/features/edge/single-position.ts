import type { LocalStreams } from '../../state/streams/api/engine.ts';
import type { FoundLog } from './edge-contract.ts';
import { generationAt, skipTo } from './generation-transfers.ts';

/**
 * Migrates the position up to which the stream `target` has copied the log of its source.
 *
 * A log begins a new generation each time it is opened, and the target stores one position for each generation.
 * Releases up to 23bcc59 stored a single position, under the id of the log. This function moves that position to its
 * generation, once.
 *
 * To remember that it has run, it stores the position 2 under a made-up id (`migrationMarker`). An id that was never
 * stored has the position 1.
 */
export async function migrateSinglePosition(
  local: LocalStreams,
  target: string,
  { log, next, lives: generations }: FoundLog,
): Promise<void> {
  const migrationMarker = `${log} by lives`;
  if ((await local.transferPosition(target, migrationMarker)) > 1) return;
  const position = await local.transferPosition(target, log);
  if (position > 1 && position <= next) {
    // Store the old position under the generation of the last copied record. `skipTo` only advances a position.
    await local.transfer(target, skipTo(generationAt(generations, position - 1).id, position));
  }
  await local.transfer(target, skipTo(migrationMarker, 2));
}
