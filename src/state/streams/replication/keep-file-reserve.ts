import { ClusterError } from '../../../base/errors.ts';
import { spaceForFiles } from '../../../io/storage/disk-watch.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { ReplicationUpdate } from './replication-peer.ts';

/**
 * Keeps the replication of uploaded files, each of which is stored as a stream, from filling the disk. Calls `write` to
 * store `batches` on a new replica, or rejects with `disk-full` if that would use the reserve of disk space that files
 * must leave free.
 *
 * An upload checks the space only on the replicas that the file has at that time.
 */
export async function keepFileReserve(
  { readHeadroom, self, arrivingFiles }: ReplicationParts,
  batches: ReplicationUpdate['batches'],
  write: () => Promise<void>,
): Promise<void> {
  const bytes = batches.reduce((sum, batch) => sum + (batch.kind === 'gap' ? 0 : batch.body.length), 0);
  // Count concurrent writes. After the loss of a node all its files arrive together, and each would see the same free
  // space.
  arrivingFiles.bytes += bytes;
  const neededBytes = arrivingFiles.bytes;
  try {
    const headroom = bytes === 0 ? undefined : await readHeadroom?.();
    if (headroom !== undefined && spaceForFiles(headroom) < neededBytes) {
      const message = `the disk of node ${self} has no space for a replica, because files leave a reserve`;
      throw new ClusterError('disk-full', message);
    }
    await write();
  } finally {
    arrivingFiles.bytes -= bytes;
  }
}
