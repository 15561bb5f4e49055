import { isOfOtherCluster, viaHeader } from '../../cluster/access/system-names.js';
import type { BusEvent, SubscribeOptions } from '../../cluster/bus/api.js';
import type { Clock, MonotonicMs } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import { toHeapBytes } from '../../base/heap-bytes.js';
import { HeldWorks } from '../../base/time/held-works.js';
import { type Sliced, SliceQueue } from '../../base/time/slices.js';
import { shareOfHeap } from '../../base/heap-table.js';
import { isLongToStringify, stringifyInSlices } from '../../io/codec/json-writer.js';
import type { Message } from '../../io/mqtt/machine/message.js';
import { readHeapLimit } from '../../io/nodejs/read-heap.js';
import { eventToMessage, hasTooManyBytes, valueToPayload } from './api/event-message.js';
import type { ClientReports } from './client-reports.js';

/** For a subscription whose events wait here. In its own queue they would hold up all topics, and be dropped. */
export const withoutQueue: SubscribeOptions = { concurrencyMax: Infinity };

/** When ready payloads take this much, an edge can add no further one. At twice as much, `HeldWorks` does all at once. */
const readyBytesMax = 33_554_432;
/** About the memory of a waiting event without its payload. */
const eventBytes = 1024;
const messagesPerSlice = 1024;

/** What the waiting events need. */
export interface WaitingEventsDeps {
  readonly clock: Clock;
  readonly reports: Pick<ClientReports, 'add'>;
}

/** An event that waits. Both subscriptions of a broker may get it, and then share this. */
interface Waiting {
  readonly event: BusEvent;
  /** The MQTT topic. */
  readonly topic: string;
  readonly kind: Kind;
  /** Missing for a long value. */
  readonly payload: Uint8Array | undefined;
  readonly bytes: number;
  readonly arrivedAt: MonotonicMs;
  readonly takes: Take[];
  taken?: Taken;
}

/** Resolves when the broker has a message, or with the reason for its refusal, which is counted already. Rejects for a value without JSON. */
export type Taken = Promise<ClusterError | undefined>;

type Kind = 'long' | 'ready';
type Take = (message: Message) => void;

/**
 * Writes the JSON of the long values of edges in slices. Later events with the same publisher or topic wait behind such a value, and so do those behind
 * them. All others pass, and so do the messages of this broker's own clients.
 */
export class WaitingEvents {
  readonly #deps: WaitingEventsDeps;
  readonly #works: HeldWorks;
  /** The last waiting event of each topic and of each publisher. */
  readonly #lastOfTopic = new Map<string, Waiting>();
  readonly #lastOfPublisher = new Map<string, Waiting>();
  readonly #refusals = new WeakMap<BusEvent, Taken>();
  readonly #bytes = { long: 0, ready: 0 };
  /** Messages until the next pause. New ones add to it, so the queue gets shorter also while a publisher is fast. */
  #messagesLeft = 0;
  #isStopped = false;

  constructor(deps: WaitingEventsDeps) {
    this.#deps = deps;
    this.#works = new HeldWorks(new SliceQueue(deps.clock));
  }

  /** Says whether an event must go through `add`. */
  mustWait(event: BusEvent): boolean {
    if (this.#works.isEmpty) return isLong(event);
    return this.#lastOfTopic.has(event.topic) || this.#lastOfPublisher.has(publisherOf(event)) || isLong(event);
  }

  /** Gives `take` the message for the MQTT topic, when it is its turn. */
  add(event: BusEvent, topic: string, take: Take): Taken {
    const last = this.#lastOfTopic.get(event.topic);
    if (last?.event === event && last.taken !== undefined) {
      last.takes.push(take);
      return last.taken;
    }
    const refusal = this.#refusals.get(event);
    if (refusal !== undefined) return refusal;
    const kind = isLong(event) ? 'long' : 'ready';
    const bytesMax = kind === 'long' ? shareOfHeap('longEventsOfEdges', readHeapLimit()) : readyBytesMax;
    if (!isOfOtherCluster(event) || this.#bytes[kind] < bytesMax) return this.#hold(event, topic, kind, take);
    const refused = Promise.resolve(this.#refuse(event, 'overloaded', tooManyWait));
    this.#refusals.set(event, refused);
    return refused;
  }

  /** Resolves when the events that wait now are taken or refused; `undefined` if none waits. */
  whenTaken(): Promise<void> | undefined {
    if (this.#works.isEmpty) return undefined;
    return new Promise((resolve) => this.#works.add(callAfterPause(resolve), 0));
  }

  /** Refuses the events that wait. */
  stop(): void {
    this.#isStopped = true;
    this.#works.finish();
  }

  #hold(event: BusEvent, topic: string, kind: Kind, take: Take): Taken {
    // A program may change its value after `publish`.
    const payload = kind === 'ready' ? valueToPayload(event.value) : undefined;
    const bytes = eventBytes + (payload?.length ?? toHeapBytes(event.value));
    const arrivedAt = this.#deps.clock.now();
    const waiting: Waiting = { event, topic, kind, payload, bytes, arrivedAt, takes: [take] };
    this.#lastOfTopic.set(event.topic, waiting);
    this.#lastOfPublisher.set(publisherOf(event), waiting);
    this.#bytes[kind] += bytes;
    this.#messagesLeft += 1;
    waiting.taken = new Promise((resolve, reject) => {
      this.#works.add(this.#give(waiting, resolve, reject), kind === 'ready' ? bytes : 0);
    });
    return waiting.taken;
  }

  *#give(waiting: Waiting, resolve: (refusal?: ClusterError) => void, reject: (error: unknown) => void): Sliced<void> {
    const { event } = waiting;
    try {
      const payload = yield* this.#untilStop(event, this.#findPayload(waiting));
      if (payload instanceof ClusterError) resolve(payload);
      else {
        const message = eventToMessage(event, waiting.topic, waiting.arrivedAt, payload);
        for (const take of waiting.takes) take(message);
        resolve();
      }
    } catch (error) {
      reject(error);
    }
    const publisher = publisherOf(event);
    if (this.#lastOfTopic.get(event.topic) === waiting) this.#lastOfTopic.delete(event.topic);
    if (this.#lastOfPublisher.get(publisher) === waiting) this.#lastOfPublisher.delete(publisher);
    this.#bytes[waiting.kind] -= waiting.bytes;
  }

  *#untilStop<Result>(event: BusEvent, work: Sliced<Result>): Sliced<Result | ClusterError> {
    while (!this.#isStopped) {
      const step = work.next();
      if (step.done === true) return step.value;
      yield;
    }
    return this.#refuse(event, 'stopped', 'the broker has stopped before it took a message of the bus');
  }

  *#findPayload({ event, payload }: Waiting): Sliced<Uint8Array | ClusterError> {
    this.#messagesLeft -= 1;
    if (payload !== undefined && this.#messagesLeft > 0) return payload;
    yield;
    const found = payload ?? (yield* this.#write(event));
    this.#messagesLeft = messagesPerSlice;
    return found;
  }

  /** The step before it reads the whole value, and the step after it copies the payload. */
  *#write(event: BusEvent): Sliced<Uint8Array | ClusterError> {
    if (hasTooManyBytes(event.value, readHeapLimit())) return this.#refuse(event, 'too-large', tooManyBytes);
    const payload = yield* stringifyInSlices(event.value);
    yield;
    return payload;
  }

  #refuse({ topic }: BusEvent, code: 'overloaded' | 'stopped' | 'too-large', why: string): ClusterError {
    this.#deps.reports.add('messagesRefused', '', why, topic);
    return new ClusterError(code, why);
  }
}

const tooManyBytes = 'an object of an edge has too many bytes for JSON: publish the bytes themselves';
const tooManyWait = 'too many messages of edges wait for the JSON of long values: publish strings or bytes';

function isLong(event: BusEvent): boolean {
  const { value } = event;
  return (
    typeof value === 'object' && !(value instanceof Uint8Array) && isOfOtherCluster(event) && isLongToStringify(value)
  );
}

/** The edge that has given the event to this cluster, or else its node. */
function publisherOf({ headers, source }: BusEvent): string {
  const via = headers[viaHeader];
  return via === undefined ? source : ` ${via.slice(via.lastIndexOf(' ') + 1)}`;
}

/** Lets the works before it end their slice first. */
function* callAfterPause(run: () => void): Sliced<void> {
  yield;
  run();
}
