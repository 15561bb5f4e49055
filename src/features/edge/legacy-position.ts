/** Compatibility with sources and stored positions of release 23bcc59, whose logs have no generations (`lives`). */
import { ClusterError } from '../../base/errors.js';
import type { LocalStreams } from '../../state/streams/api/engine.js';
import type { FoundLog } from './edge-contract.js';
import { generationAt, skipTo } from './generation-transfers.js';

interface Parts {
  readonly source: { readonly text: string };
  readonly target: string;
  readonly local: LocalStreams;
}

/**
 * Migrates the position up to which the stream `target` has copied a source log. A generation (`lives`) is the range of
 * records that were appended during one opening of a log, and each now has its own position. An earlier release has
 * only one position, under the id of the log. That position is converted once, and is obsolete from then on. The
 * migration is recorded as the position 2 in a pseudo-log, because a log that was never copied has the position 1.
 *
 * Throws `incompatible` if the position was migrated, but the source is served by an earlier release.
 */
export async function migrateLegacyPosition(
  { source, target, local }: Parts,
  { log, next, lives }: FoundLog,
): Promise<void> {
  const migrationMarker = `${log} by lives`;
  const isMigrated = (await local.transferPosition(target, migrationMarker)) > 1;
  if (lives === undefined && isMigrated) {
    const text = `${source.text} is served by a node with an earlier release, which would repeat its records: update it`;
    throw new ClusterError('incompatible', text);
  }
  if (lives === undefined || isMigrated) return;
  const position = await local.transferPosition(target, log);
  if (position > 1 && position <= next) {
    // Store the old position under the generation of the last copied record. `skipTo` only advances a position.
    await local.transfer(target, skipTo(generationAt(lives, position - 1).id, position));
  }
  await local.transfer(target, skipTo(migrationMarker, 2));
}
