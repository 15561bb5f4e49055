import { Observable } from 'rxjs/internal/Observable';
import { CancelSource } from '../../../base/cancel.js';
import { closableGenerator, closeOnUnsubscribe, readUntil } from '../../../base/closable-items.js';
import { isFailover } from '../../../base/failures.js';
import { retryPauseMs } from '../../../base/time/retry.js';
import { sleep } from '../../../base/time/waiting.js';
import type { EventStream, ReadOptions, StreamEvent, StreamGap, StreamReading } from '../api.js';
import type { NodeStreamParts } from '../stream-context.js';
import { MergedIterator } from './merged-iterator.js';

/**
 * Maximum consecutive attempts. A reader thus waits for the next leader of a partition about as long as a writer does.
 */
const triesMax = 280;
const retryPolicy = { budget: 'streams', pause: 100 };
/** An attempt that lasted this long had a leader, so it resets the count of attempts. */
const healthyAttemptMs = 5000;

/**
 * Implements `read` for a partitioned stream, by reading each of the given `[index, stream]` pairs and merging their
 * events. With `untilNow`, events are ordered by time. Otherwise they are yielded as they arrive, because a quiet
 * partition would block all others.
 */
export function readPartitions(
  partitions: readonly (readonly [number, EventStream])[],
  options: ReadOptions,
  parts: NodeStreamParts,
): StreamReading {
  const rankOf = options.untilNow === true ? ({ timeMs }: StreamEvent): number => timeMs : undefined;
  const open = (): MergedIterator<StreamEvent> => {
    const sources = partitions.map(([index, stream]) => readPartition(stream, index, options, parts));
    return new MergedIterator(sources, { rankOf });
  };
  const reading = { [Symbol.asyncIterator]: open, toObservable: () => toObservable(reading) };
  return closeOnUnsubscribe(reading);
}

/**
 * Reads one partition, and resumes at the next leader after a failover. Partitions also move for rebalancing, without
 * any failure.
 */
function readPartition(
  stream: EventStream,
  partition: number,
  { from, after, onGap, ...otherOptions }: ReadOptions,
  { clock, isReplicated }: NodeStreamParts,
): AsyncIterator<StreamEvent> {
  // After a failover, the read resumes after the last event, so the new leader reports the gaps since then again.
  // Remember them, with their first sequence, until an event has passed them.
  const gaps = new Map<string, number>();
  const notifyOnce = (gap: StreamGap): void => {
    const gapKey = JSON.stringify(gap);
    if (!gaps.has(gapKey)) onGap?.({ ...gap, partition });
    gaps.set(gapKey, gap.from);
  };
  const forgetGaps = ({ sequence }: StreamEvent): void => {
    for (const [gapKey, first] of gaps) if (first < sequence) gaps.delete(gapKey);
  };
  const options = { ...otherOptions, ...(onGap && { onGap: notifyOnce }) };
  return closableGenerator(async function* (closed) {
    let [start, lastEvent] = [from ?? 'start', after];
    for (let tries = 1; !closed.cancelled; tries += 1) {
      const startMs = clock.now();
      try {
        // Fix the start at a sequence, so that a retry does not skip the events that have arrived meanwhile.
        if (start === 'new') start = { sequence: (await stream.info()).next ?? 1 };
        const events = stream.read({
          ...options,
          ...(lastEvent === undefined ? { from: start } : { after: lastEvent }),
        });
        for await (const event of readUntil(closed, events)) {
          [lastEvent, tries] = [event, 0];
          forgetGaps(event);
          yield Object.assign(event, { partition });
        }
        return;
      } catch (error) {
        if (clock.now() - startMs > healthyAttemptMs) tries = 0;
        if (tries >= triesMax || !isFailover(error) || !isReplicated(stream.name)) throw error;
        await sleep(clock, retryPauseMs(clock, retryPolicy, error));
      }
    }
  });
}

function toObservable(events: AsyncIterable<StreamEvent>): Observable<StreamEvent> {
  return new Observable((subscriber) => {
    const closed = new CancelSource();
    const forward = async (): Promise<void> => {
      for await (const event of readUntil(closed, events)) subscriber.next(event);
      subscriber.complete();
    };
    forward().catch((error: unknown) => subscriber.error(error));
    return () => closed.cancel();
  });
}
