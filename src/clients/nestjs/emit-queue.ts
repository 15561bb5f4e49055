import type { Clock } from '../../base/clock.ts';
import { BoundedQueue } from '../../base/collections/bounded-queue.ts';
import { ClusterError } from '../../base/errors.ts';
import { every } from '../../base/time/every.ts';
import { captureContext } from '../../io/nodejs/async-context.ts';

/**
 * Limits the unconfirmed events of one `ScalebusClient`, and lets further ones wait in order. The bus drops what does
 * not fit into its send window, whereas programs written for the TCP transport of NestJS emit any number of events in a
 * loop. A waiting event needs no deadline of its own, because each event before it has one.
 *
 * The order has one exception, so that a hung subscriber does not stop all other topics. A topic is *stuck* if it has
 * had no confirmation for about a second. While there is no room for its events, those of healthy topics overtake them.
 */
export class EmitQueue {
  readonly #clock: () => Clock;
  readonly #healthy = createPartition();
  readonly #stuck = createPartition();
  /** The topics that have waiting or unconfirmed events. */
  readonly #topics = new Map<string, TopicState>();
  #lastSequence = 0;
  /** Set from when an event has to wait until all events have their result. */
  #backlog: { readonly ended: Promise<void>; readonly end: () => void } | undefined;

  constructor(clock: () => Clock) {
    this.#clock = clock;
  }

  /** Resolves when the events that had to wait have their results. `undefined` if there are none. */
  get drained(): Promise<void> | undefined {
    return this.#backlog?.ended;
  }

  /**
   * Calls `send` as soon as there is room, synchronously if possible, and returns its result. `send` must reject unless
   * the event is confirmed. `size` is the number of bytes of the event as JSON. Rejects with `overloaded` if too much
   * waits already.
   */
  run<T>(name: string, size: number, send: () => Promise<T>): Promise<T> {
    const topic = this.#topics.get(name) ?? createTopicState(name, this.#healthy);
    const { partition } = topic;
    const isNext = partition.waiting.size === 0 && this.#healthy.waiting.size === 0;
    const canSend = isNext && this.#hasRoom(partition, size);
    if (!canSend && this.#isFull(partition)) {
      const text = `${this.#waitingCount} events wait to be sent: await some before emitting more`;
      return Promise.reject(new ClusterError('overloaded', text));
    }
    this.#topics.set(name, topic);
    topic.pendingCount += 1;
    if (canSend) return this.#send(topic, size, send);
    // The event is sent when another one is confirmed, and must not take over the context of that one.
    const context = captureContext();
    return new Promise((resolve) => {
      const start = (): void => resolve(context.runInAsyncScope(() => this.#send(topic, size, send)));
      this.#lastSequence += 1;
      enqueue({ sequence: this.#lastSequence, topic, size, start });
      if (this.#backlog === undefined) this.#beginBacklog();
    });
  }

  get #waitingCount(): number {
    return this.#healthy.waiting.size + this.#stuck.waiting.size;
  }

  /** Each partition has its own limit. Their sum has one too, because events that change partitions are never refused. */
  #isFull({ waiting, waitingSize }: Partition): boolean {
    if (waiting.size >= waitingMax || waitingSize >= waitingSizeMax) return true;
    const totalSize = this.#healthy.waitingSize + this.#stuck.waitingSize;
    return this.#waitingCount >= 2 * waitingMax || totalSize >= 2 * waitingSizeMax;
  }

  #beginBacklog(): void {
    const stopChecks = every(this.#clock(), checkPeriodMs, () => this.#checkTopics());
    let end: () => void;
    const ended = new Promise<void>((resolve) => (end = resolve));
    this.#backlog = {
      ended,
      end: () => {
        this.#backlog = undefined;
        stopChecks();
        end();
      },
    };
  }

  /**
   * A partition may use half of what the other leaves, so its own events count twice. Stuck topics thus leave room for
   * the healthy ones, and a receiver of both does not overflow its send window.
   */
  #hasRoom({ unconfirmed }: Partition, size: number): boolean {
    if (unconfirmed.count === 0) return true;
    const healthy = this.#healthy.unconfirmed;
    const stuck = this.#stuck.unconfirmed;
    return (
      healthy.count + stuck.count + unconfirmed.count < unconfirmedMax &&
      healthy.size + stuck.size + unconfirmed.size + 2 * size <= unconfirmedSizeMax
    );
  }

  async #send<T>(topic: TopicState, size: number, send: () => Promise<T>): Promise<T> {
    add(topic.unconfirmed, 1, size);
    add(topic.partition.unconfirmed, 1, size);
    try {
      const result = await send();
      topic.checksSinceConfirmation = 0;
      return result;
    } finally {
      add(topic.unconfirmed, -1, -size);
      add(topic.partition.unconfirmed, -1, -size);
      topic.pendingCount -= 1;
      if (topic.pendingCount === 0) this.#topics.delete(topic.name);
      this.#startWaiting();
      if (this.#topics.size === 0) this.#backlog?.end();
    }
  }

  #startWaiting(): void {
    for (let next = this.#findNext(); next !== undefined; next = this.#findNext()) {
      const { partition } = next.topic;
      partition.waiting.shift();
      partition.waitingSize -= next.size;
      next.start();
    }
  }

  /** Returns the oldest waiting event if there is room for it. Only the events of stuck topics can be skipped. */
  #findNext(): WaitingEvent | undefined {
    const healthy = this.#healthy.waiting.peek();
    const stuck = this.#stuck.waiting.peek();
    const isStuckOldest = stuck !== undefined && stuck.sequence < (healthy?.sequence ?? Infinity);
    if (isStuckOldest && this.#hasRoom(this.#stuck, stuck.size)) return stuck;
    return healthy !== undefined && this.#hasRoom(this.#healthy, healthy.size) ? healthy : undefined;
  }

  /** Moves the topics that have become stuck or have recovered, with their events, to the other partition. */
  #checkTopics(): void {
    let hasMoved = false;
    for (const topic of this.#topics.values()) {
      const { count, size } = topic.unconfirmed;
      if (count > 0) topic.checksSinceConfirmation += 1;
      const partition = topic.checksSinceConfirmation >= checksUntilStuck ? this.#stuck : this.#healthy;
      if (partition === topic.partition) continue;
      add(topic.partition.unconfirmed, -count, -size);
      add(partition.unconfirmed, count, size);
      topic.partition = partition;
      hasMoved = true;
    }
    if (!hasMoved) return;
    const events = [...takeWaiting(this.#healthy), ...takeWaiting(this.#stuck)];
    for (const event of events.toSorted((a, b) => a.sequence - b.sequence)) enqueue(event);
    this.#startWaiting();
  }
}

/** A number of events, and their size in bytes. */
interface Load {
  count: number;
  size: number;
}

/** The events of all healthy topics, or those of all stuck topics. */
interface Partition {
  readonly unconfirmed: Load;
  readonly waiting: BoundedQueue<WaitingEvent>;
  waitingSize: number;
}

interface TopicState {
  readonly name: string;
  readonly unconfirmed: Load;
  /** The number of events that wait or are unconfirmed. */
  pendingCount: number;
  /** Counts only the checks at which the topic had unconfirmed events. */
  checksSinceConfirmation: number;
  partition: Partition;
}

interface WaitingEvent {
  /** Higher for an event that was emitted later. */
  readonly sequence: number;
  readonly topic: TopicState;
  readonly size: number;
  readonly start: () => void;
}

function createPartition(): Partition {
  return { unconfirmed: { count: 0, size: 0 }, waiting: new BoundedQueue(2 * waitingMax), waitingSize: 0 };
}

function createTopicState(name: string, partition: Partition): TopicState {
  return { name, unconfirmed: { count: 0, size: 0 }, pendingCount: 0, checksSinceConfirmation: 0, partition };
}

function add(load: Load, count: number, size: number): void {
  load.count += count;
  load.size += size;
}

function enqueue(event: WaitingEvent): void {
  const { partition } = event.topic;
  partition.waiting.push(event);
  partition.waitingSize += event.size;
}

function takeWaiting(partition: Partition): WaitingEvent[] {
  const events = partition.waiting.toArray().filter((event) => event !== undefined);
  partition.waiting.clear();
  partition.waitingSize = 0;
  return events;
}

/**
 * Checks are counted instead of measuring the time, because a process that is blocked, for example by emitting a burst,
 * reads no confirmations either.
 */
const checksUntilStuck = 4;
const checkPeriodMs = 250;

/** The events that a send window holds by default. Without stuck topics, half of them remain for the node's other events. */
const unconfirmedMax = 16_384;

/** Half of the default size of a send window, because an encoded event can be larger than its JSON. */
const unconfirmedSizeMax = 4_194_304;

const waitingMax = 100_000;
const waitingSizeMax = 67_108_864;
