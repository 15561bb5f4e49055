import { ClusterError } from '../../base/errors.js';
import { sinkId } from './sink-entry.js';
import type { TopicSinks } from './sink-index.js';
import type { OnDelivered } from './sink-queue.js';
import type { SinkList } from './sink-list.js';

/** An event that was published after the lease of the list had ended. */
export interface UncheckedEvent {
  readonly topic: string;
  /** The sinks that it was given to. */
  readonly known: TopicSinks;
  /** On the monotonic clock. */
  readonly untilMs: number;
  readonly done: OnDelivered;
}

/** Why a node whose lease has ended acknowledges nothing. */
export function createUnknownSinksError(): ClusterError {
  const text = 'this node does not know which streams, bridges and rules take the event: the registry does not answer';
  return new ClusterError('unavailable', text);
}

/**
 * Holds back the acknowledgements of events while the lease has ended, so that a stall of some seconds disconnects nobody. An event is
 * acknowledged only if the renewed list has no sink for it that it has missed.
 */
export class UncheckedEvents {
  readonly #list: Pick<SinkList, 'isFresh' | 'find'>;
  readonly #events: UncheckedEvent[] = [];

  constructor(list: Pick<SinkList, 'isFresh' | 'find'>) {
    this.#list = list;
  }

  add(event: UncheckedEvent): void {
    this.#events.push(event);
  }

  /** Answers all events if the lease is renewed, and otherwise those that have waited until `nowMs`. */
  settle(nowMs: number): void {
    for (const event of this.#events.splice(0)) {
      if (this.#list.isFresh) event.done(this.#findMissed(event));
      else if (nowMs >= event.untilMs) event.done(createUnknownSinksError());
      else this.#events.push(event);
    }
  }

  #findMissed({ topic, known }: UncheckedEvent): ClusterError | undefined {
    const { sinks } = this.#list.find(topic);
    if (sinks === known.sinks) return undefined;
    const ids = new Set(known.sinks.map((sink) => sinkId(sink)));
    const missed = sinks.find((sink) => !ids.has(sinkId(sink)));
    return missed && new ClusterError('unavailable', `${sinkId(missed)} has begun while the registry did not answer`);
  }
}
