import { isFromOtherCluster, viaHeader } from '../../cluster/access/system-names.ts';
import type { BusEvent, SubscribeOptions } from '../../cluster/bus/api.ts';
import type { Clock, MonotonicMs } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { toHeapBytes } from '../../base/heap-bytes.ts';
import { OrderedTaskQueue } from '../../base/time/ordered-task-queue.ts';
import { type Sliced, SliceQueue } from '../../base/time/slices.ts';
import { shareOfHeap } from '../../base/heap-table.ts';
import { isLongToStringify, stringifyInSlices } from '../../io/codec/json-writer.ts';
import type { Message } from '../../io/mqtt/machine/message.ts';
import { readHeapLimit } from '../../io/nodejs/read-heap.ts';
import { eventToMessage, hasTooManyBytes, valueToPayload } from './api/event-message.ts';
import type { ClientReports } from './client-reports.ts';

/**
 * Options for a bus subscription whose events may have to wait in `WaitingEvents`. With a concurrency limit, the bus
 * would queue further events while a handler is pending, so one slow event would block all topics, and a full queue
 * would drop events. Without a limit, the bus never queues.
 */
export const withoutQueue: SubscribeOptions = { concurrencyMax: Infinity };

/**
 * Limit for the bytes of the waiting events that are already encoded. Above it, further such events from edges are
 * refused. Other events cannot be refused, so at twice this size `OrderedTaskQueue` stops yielding and runs tasks
 * synchronously.
 */
const encodedBytesMax = 33_554_432;
/** Approximate memory of a waiting event, without its payload. */
const eventBytes = 1024;
/** Number of already encoded events that are converted between two yields to the event loop. */
const messagesPerSlice = 1024;

export interface WaitingEventsDeps {
  readonly clock: Clock;
  readonly reports: Pick<ClientReports, 'add'>;
}

/** A waiting event. A broker has two bus subscriptions. If both receive the same event, they share this object. */
interface WaitingEvent {
  readonly event: BusEvent;
  /** The MQTT topic. */
  readonly topic: string;
  readonly kind: Kind;
  /** The encoded payload. Undefined for a large value, which is encoded later. */
  readonly payload: Uint8Array | undefined;
  readonly bytes: number;
  readonly arrivedAt: MonotonicMs;
  /** The callbacks that get the message, one for each subscription that has received the event. */
  readonly handlers: MessageHandler[];
  /** The promise that `add` returns for this event. */
  result?: ConversionResult;
}

/**
 * Resolves when the broker has the message, or with the reason for its refusal, which is already counted. Rejects if
 * the value cannot be serialized as JSON.
 */
export type ConversionResult = Promise<ClusterError | undefined>;

/**
 * `long`: a large value that is serialized in time slices. `ready`: an event that is already encoded, and waits only to
 * preserve the order.
 */
type Kind = 'long' | 'ready';
type MessageHandler = (message: Message) => void;

/**
 * Converts bus events with large values to MQTT messages without blocking the event loop, by serializing their JSON in
 * time slices. Only values from _edges_ are serialized in this way. An edge is a node or cluster elsewhere that sends
 * events to this cluster. `BusRoutes` calls `add` for each event for which `mustWait` is true.
 *
 * To preserve the order, a later event with the same publisher or topic as a waiting event waits too. All other events
 * bypass this queue, as do the messages of this broker's own clients.
 *
 * Each waiting event is a task of `#tasks`. A task is a generator (`Sliced`), and each `yield` in it lets the event
 * loop run.
 */
export class WaitingEvents {
  readonly #deps: WaitingEventsDeps;
  readonly #tasks: OrderedTaskQueue;
  /** The last waiting event of each topic. `#lastOfPublisher` is the same for each publisher. */
  readonly #lastOfTopic = new Map<string, WaitingEvent>();
  readonly #lastOfPublisher = new Map<string, WaitingEvent>();
  /** Refused events, so that the second subscription gets the same refusal and it is counted once. */
  readonly #refusals = new WeakMap<BusEvent, ConversionResult>();
  /** Estimated memory of the waiting events of each kind. */
  readonly #bytes = { long: 0, ready: 0 };
  /**
   * Number of already encoded events that may still be converted before the next yield. It is reset to
   * `messagesPerSlice` after a yield, and each new event adds one. With a fixed number per slice, a fast publisher
   * could add events more quickly than they are converted.
   */
  #messagesLeft = 0;
  #isStopped = false;

  constructor(deps: WaitingEventsDeps) {
    this.#deps = deps;
    this.#tasks = new OrderedTaskQueue(new SliceQueue(deps.clock));
  }

  /** Whether an event must go through `add`. */
  mustWait(event: BusEvent): boolean {
    if (this.#tasks.isEmpty) return isLong(event);
    return this.#lastOfTopic.has(event.topic) || this.#lastOfPublisher.has(publisherOf(event)) || isLong(event);
  }

  /** Queues an event, and later calls `handler` with its MQTT message. */
  add(event: BusEvent, topic: string, handler: MessageHandler): ConversionResult {
    const last = this.#lastOfTopic.get(event.topic);
    // The broker's other subscription has just queued the same event.
    if (last?.event === event && last.result !== undefined) {
      last.handlers.push(handler);
      return last.result;
    }
    const refusal = this.#refusals.get(event);
    if (refusal !== undefined) return refusal;
    const kind = isLong(event) ? 'long' : 'ready';
    const bytesMax = kind === 'long' ? shareOfHeap('longEventsOfEdges', readHeapLimit()) : encodedBytesMax;
    if (!isFromOtherCluster(event) || this.#bytes[kind] < bytesMax) return this.#enqueue(event, topic, kind, handler);
    const refused = Promise.resolve(this.#refuse(event, 'overloaded', tooManyWaitingMessage));
    this.#refusals.set(event, refused);
    return refused;
  }

  /**
   * Resolves when the events that are now waiting have been converted or refused. Returns `undefined` if there are
   * none.
   */
  whenDrained(): Promise<void> | undefined {
    if (this.#tasks.isEmpty) return undefined;
    return new Promise((resolve) => this.#tasks.add(callAfterPause(resolve), 0));
  }

  /** Refuses all waiting events. */
  stop(): void {
    this.#isStopped = true;
    this.#tasks.finish();
  }

  #enqueue(event: BusEvent, topic: string, kind: Kind, handler: MessageHandler): ConversionResult {
    // Encode it now, because a program may mutate its value after `publish`.
    const payload = kind === 'ready' ? valueToPayload(event.value) : undefined;
    const bytes = eventBytes + (payload?.length ?? toHeapBytes(event.value));
    const arrivedAt = this.#deps.clock.now();
    const waiting: WaitingEvent = { event, topic, kind, payload, bytes, arrivedAt, handlers: [handler] };
    this.#lastOfTopic.set(event.topic, waiting);
    this.#lastOfPublisher.set(publisherOf(event), waiting);
    this.#bytes[kind] += bytes;
    this.#messagesLeft += 1;
    waiting.result = new Promise((resolve, reject) => {
      this.#tasks.add(this.#convert(waiting, resolve, reject), kind === 'ready' ? bytes : 0);
    });
    return waiting.result;
  }

  *#convert(
    waiting: WaitingEvent,
    resolve: (refusal?: ClusterError) => void,
    reject: (error: unknown) => void,
  ): Sliced<void> {
    const { event } = waiting;
    try {
      const payload = yield* this.#untilStop(event, this.#resolvePayload(waiting));
      if (payload instanceof ClusterError) resolve(payload);
      else {
        const message = eventToMessage(event, waiting.topic, waiting.arrivedAt, payload);
        for (const handler of waiting.handlers) handler(message);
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

  /** Runs `work` to its end, or refuses the event if the broker stops first. */
  *#untilStop<Result>(event: BusEvent, work: Sliced<Result>): Sliced<Result | ClusterError> {
    while (!this.#isStopped) {
      const step = work.next();
      if (step.done === true) return step.value;
      yield;
    }
    return this.#refuse(event, 'stopped', 'the broker has stopped before it took a message of the bus');
  }

  *#resolvePayload({ event, payload }: WaitingEvent): Sliced<Uint8Array | ClusterError> {
    this.#messagesLeft -= 1;
    if (payload !== undefined && this.#messagesLeft > 0) return payload;
    yield;
    const found = payload ?? (yield* this.#serialize(event));
    this.#messagesLeft = messagesPerSlice;
    return found;
  }

  /**
   * Serializes a large value. The size check at the start takes long, and so does the copying of the payload that
   * follows this method. Each gets a slice of its own: the caller yields before the call, and this method yields before
   * it returns.
   */
  *#serialize(event: BusEvent): Sliced<Uint8Array | ClusterError> {
    if (hasTooManyBytes(event.value, readHeapLimit())) return this.#refuse(event, 'too-large', tooManyBytesMessage);
    const payload = yield* stringifyInSlices(event.value);
    yield;
    return payload;
  }

  #refuse({ topic }: BusEvent, code: 'overloaded' | 'stopped' | 'too-large', why: string): ClusterError {
    this.#deps.reports.add('messagesRefused', '', why, topic);
    return new ClusterError(code, why);
  }
}

const tooManyBytesMessage = 'an object of an edge has too many bytes for JSON: publish the bytes themselves';
const tooManyWaitingMessage = 'too many messages of edges wait for the JSON of long values: publish strings or bytes';

function isLong(event: BusEvent): boolean {
  const { value } = event;
  return (
    typeof value === 'object' && !(value instanceof Uint8Array) && isFromOtherCluster(event) && isLongToStringify(value)
  );
}

/** Identifies the publisher of an event: the edge through which it entered this cluster, or else its source node. */
function publisherOf({ headers, source }: BusEvent): string {
  // The header lists the edges that the event has passed, separated by spaces. The leading space in the result keeps
  // the name of an edge distinct from the name of a node.
  const via = headers[viaHeader];
  return via === undefined ? source : ` ${via.slice(via.lastIndexOf(' ') + 1)}`;
}

/** Calls `run` after a yield, so that the tasks before it finish their slice first. */
function* callAfterPause(run: () => void): Sliced<void> {
  yield;
  run();
}
