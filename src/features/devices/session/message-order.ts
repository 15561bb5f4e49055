import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.ts';
import type { Clock } from '../../../base/clock.ts';
import { readField } from '../../../base/errors.ts';
import { findWriteTimeSlice } from '../../../io/transport/write-time-slice.ts';
import type { MessageOutcome } from '../api/device.ts';

/** The outcome of a message. A promise means that the message is published, and only awaits its confirmation. */
export type Outcome = MessageOutcome | Promise<MessageOutcome>;

/** The object keeps a promise for it from also waiting for the outcome. */
interface Dispatched {
  readonly outcome: Outcome;
}

/** A message that is neither published nor refused yet, for example during a login or a directory lookup. */
export class Waiting {
  readonly dispatched: Promise<Dispatched>;

  constructor(dispatched: Promise<Dispatched>) {
    this.dispatched = dispatched;
  }
}

/** The result of handling a message, or a part of it. */
export type Step = Outcome | Waiting;

/** The outcome of a step for which no later message waits. */
export function outcomeOf(step: Step): Outcome {
  return step instanceof Waiting ? step.dispatched.then(({ outcome }) => outcome) : step;
}

interface OrderDeps {
  readonly clock: Clock;
  readonly pause: () => Promise<void>;
}

/**
 * Keeps the messages of one client in order. Later messages queue behind one that is `Waiting`, but never behind one that
 * only awaits its confirmation: a stuck sink would keep them from all others, and a handler could not get the reply to a
 * command that it sends to the same device.
 *
 * The queue is a promise chain. This class counts its promises, so that the caller can refuse messages when too many wait.
 */
export class MessageOrder {
  /** Settles when the last queued work has finished. `undefined` if nothing is pending. */
  tail: Promise<unknown> | undefined;
  readonly #deps: OrderDeps;
  readonly #tenant: string | undefined;
  #count = 0;
  #bytes = 0;
  #bytesSincePause = 0;

  constructor(deps: OrderDeps, tenant: string | undefined) {
    this.#deps = deps;
    this.#tenant = tenant;
  }

  /** True once so many messages are queued that `waitingBytesMax` applies. A shorter queue has no size limit. */
  get isCrowded(): boolean {
    return this.#count >= crowdedCountMin;
  }

  /** True if no further message may be queued. */
  get isFull(): boolean {
    return this.isCrowded && this.#bytes >= waitingBytesMax;
  }

  /** True if the client's tenant has had its share of this turn of the event loop. */
  get isSliceUsedUp(): boolean {
    return this.#tenant !== undefined && tenantTurnsOf(this.#deps.clock).mustWait(this.#tenant);
  }

  /** Resolves when the last queued message no longer blocks later ones: with true if it has been published. */
  async whenPublished(): Promise<boolean> {
    return readField(await this.tail, 'outcome') instanceof Promise;
  }

  /**
   * Continues a step after a wait, within the tenant's share of the event loop. Otherwise all messages that have waited
   * would be published in one burst.
   */
  after<Value>(wait: Promise<Value>, resume: (value: Value) => Step): Waiting {
    return new Waiting(wait.then((value) => this.#inSlice(() => resume(value))));
  }

  /** Takes the step of a message that was handled while nothing was queued. If it waits, later messages queue behind it. */
  hold(step: Step): Outcome {
    return step instanceof Waiting ? outcomeOf(new Waiting(this.track(step.dispatched))) : step;
  }

  /** Handles a message after all queued ones. `bytes` is the size of what stays in memory meanwhile. */
  enqueue(bytes: number, handle: () => Step): Outcome {
    const { clock, pause } = this.#deps;
    const tail = this.tail ?? Promise.resolve();
    // Without pauses the whole chain would run in one callback, and block the node.
    this.#bytesSincePause += bytes;
    const needsPause = this.#bytesSincePause > bytesPerCallbackMax;
    if (needsPause) this.#bytesSincePause = 0;
    // `runBacklog` delays the message while the node has paused its senders because it is behind.
    const dispatched = (needsPause ? tail.then(pause) : tail).then(() =>
      findWriteTimeSlice(clock).runBacklog(() => this.#inSlice(handle)),
    );
    return outcomeOf(new Waiting(this.track(dispatched, bytes + messageOverheadBytes)));
  }

  /** Counts `work` as queued until it settles, and makes it the new `tail`. */
  track<T>(work: Promise<T>, bytes = 0): Promise<T> {
    this.#count += 1;
    this.#bytes += bytes;
    const tail = work.finally(() => {
      this.#count -= 1;
      this.#bytes -= bytes;
      if (this.#count === 0) this.tail = undefined;
    });
    this.tail = tail;
    return tail;
  }

  #inSlice(handle: () => Step): Dispatched | Promise<Dispatched> {
    return tenantTurnsOf(this.#deps.clock).admit(this.#tenant, () => {
      const step = handle();
      return step instanceof Waiting ? step.dispatched : { outcome: step };
    });
  }
}

/**
 * Number of queued messages from which more are accepted only up to `waitingBytesMax`. The node's MQTT broker stops
 * reading from a client before this many of its messages are pending, so MQTT clients never reach the limit.
 */
const crowdedCountMin = 128;
const waitingBytesMax = 1_048_576;
/** Approximate memory of a queued message, excluding its topic and payload. */
const messageOverheadBytes = 1024;
const bytesPerCallbackMax = 16_384;
