import { ClusterError } from '../../../base/errors.ts';
import { type AppendDeadLetter, HostedStream } from '../hosted-stream.ts';
import { findLastTime } from '../record-time.ts';
import type { EarlyFeed } from '../recorder-feed.ts';
import type { LocalStreamsParts } from '../stream-context.ts';
import type { StreamLeader } from '../stream-leader.ts';

export interface Opening {
  /**
   * When the stream stopped recording events, if its last graceful shutdown stored that. A gap record covers the time
   * since.
   */
  readonly stoppedMs: number | undefined;
  /** Appends an event that a consumer has given up on to its dead-letter stream. */
  readonly appendDeadLetter: AppendDeadLetter;
  readonly isStopped: () => boolean;
  /** Returns the subscription that has all events since `stoppedMs`, if there is one. */
  readonly findEarlyFeed: () => EarlyFeed | undefined;
}

/**
 * Starts an unreplicated stream. If that fails, nothing is left running, and the log is closed for the next attempt.
 */
export async function openStream(
  leader: StreamLeader,
  parts: LocalStreamsParts,
  { stoppedMs, appendDeadLetter, isStopped, findEarlyFeed }: Opening,
): Promise<HostedStream> {
  let stream: HostedStream | undefined;
  try {
    await leader.open();
    // Without a graceful shutdown, the time of the newest record is the best estimate of when recording stopped.
    const sinceMs = stoppedMs ?? (leader.definition.topics === undefined ? undefined : await findLastTime(leader.log));
    const earlyFeed = findEarlyFeed();
    stream = new HostedStream(leader, parts, appendDeadLetter, earlyFeed);
    // After a power failure, the positions of consumers can lie beyond the end of the log, and were just corrected.
    // That must be durable before new records reuse those sequences. Otherwise do not wait, because a full disk must
    // not prevent the start.
    if (stream.hasCorrected) await parts.store.stored();
    if (isStopped()) throw new ClusterError('unavailable', `node ${parts.self}, the leader of this stream, stops`);
    if (sinceMs !== undefined && earlyFeed?.isComplete !== true) stream.missedSince(sinceMs);
    return stream;
  } catch (error) {
    stream?.retire(ClusterError.from(error, 'internal'));
    leader.releaseIndexes();
    // Ignore a failure to close, so that the caller gets the original error.
    await Promise.allSettled([leader.log.close()]);
    throw error;
  }
}
