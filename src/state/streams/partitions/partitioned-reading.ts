import { Observable } from 'rxjs/internal/Observable';
import { CancelSource } from '../../../base/cancel.ts';
import { closableGenerator, closeOnUnsubscribe, readUntil } from '../../../base/closable-items.ts';
import type { EventStream, ReadOptions, StreamEvent, StreamGap, StreamReading } from '../api.ts';
import { MergedIterator } from './merged-iterator.ts';

/**
 * Implements `read` for a partitioned stream, by reading each of the given `[index, stream]` pairs and merging their
 * events. With `untilNow`, events are ordered by time. Otherwise they are yielded as they arrive, because a quiet
 * partition would block all others.
 */
export function readPartitions(
  partitions: readonly (readonly [number, EventStream])[],
  options: ReadOptions,
): StreamReading {
  const rankOf = options.untilNow === true ? ({ timeMs }: StreamEvent): number => timeMs : undefined;
  const open = (): MergedIterator<StreamEvent> => {
    const sources = partitions.map(([index, stream]) => readPartition(stream, index, options));
    return new MergedIterator(sources, { rankOf });
  };
  const reading = { [Symbol.asyncIterator]: open, toObservable: () => toObservable(reading) };
  return closeOnUnsubscribe(reading);
}

/** Reads one partition, and adds its index to each event and gap. */
function readPartition(
  stream: EventStream,
  partition: number,
  { onGap, ...otherOptions }: ReadOptions,
): AsyncIterator<StreamEvent> {
  const options = { ...otherOptions, ...(onGap && { onGap: (gap: StreamGap) => onGap({ ...gap, partition }) }) };
  return closableGenerator(async function* (closed) {
    for await (const event of readUntil(closed, stream.read(options))) yield Object.assign(event, { partition });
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
