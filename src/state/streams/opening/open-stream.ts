import { ClusterError } from '../../../base/errors.js';
import { type BuryIn, HostedStream } from '../hosted-stream.js';
import { findLastTime } from '../record-time.js';
import type { LocalStreamsParts } from '../stream-context.js';
import type { StreamLeader } from '../stream-leader.js';

/** What `openStream` needs besides the parts. */
export interface Opening {
  /** See `StoredStream.stoppedMs`. */
  readonly stoppedMs: number | undefined;
  readonly bury: BuryIn;
  readonly isStopped: () => boolean;
}

/** Starts an unreplicated stream. If that fails, nothing of it runs, and its log is closed for the next try. */
export async function openStream(
  leader: StreamLeader,
  parts: LocalStreamsParts,
  { stoppedMs, bury, isStopped }: Opening,
): Promise<HostedStream> {
  let stream: HostedStream | undefined;
  try {
    await leader.open();
    // A node that did not shut down gracefully knows of its last moments what its newest record says.
    const sinceMs = stoppedMs ?? (leader.definition.topics === undefined ? undefined : await findLastTime(leader.log));
    stream = new HostedStream(leader, parts, bury);
    // Positions that were corrected after a loss are safe before new records come. Without any, a full disk must not stop the start.
    if (stream.hasCorrected) await parts.store.stored();
    if (isStopped()) throw new ClusterError('unavailable', `node ${parts.self}, the leader of this stream, stops`);
    if (sinceMs !== undefined) stream.missedSince(sinceMs);
    return stream;
  } catch (error) {
    stream?.retire(ClusterError.from(error, 'internal'));
    leader.release();
    // The caller gets the first error.
    await Promise.allSettled([leader.log.close()]);
    throw error;
  }
}
