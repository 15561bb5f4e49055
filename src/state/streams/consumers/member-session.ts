import { after, type CancelTimer } from '../../../base/clock.ts';
import { ClusterError, type ErrorCode } from '../../../base/errors.ts';
import { isTransient } from '../../../base/failures.ts';
import { retryPauseMs } from '../../../base/time/retry.ts';
import type { StreamEvent } from '../api.ts';
import type { LocalMember } from './exclusive-turns.ts';
import { consumerSubject } from './consumer-options.ts';
import type { LogBatch } from '../../../io/storage/log.ts';
import { batchesToSlices, countBytes } from '../reading/cut-batches.ts';
import { EventReader } from '../reading/event-reader.ts';
import { type ReadingCapacity, turnBytes } from '../reading/reading-capacity.ts';
import type { NodeStreamParts } from '../stream-context.ts';
import type { ConsumerRequest, Deliveries, MemberPort, Settlement } from '../stream-host.ts';

/** The receiver of a session's events: a handler or an iterator. */
export interface SessionUser {
  /** Backpressure: while true, events stay queued undecoded. The user MUST call `resume` when it becomes false. */
  readonly isFull?: boolean;
  /** Receives one event. `valueBytes` is the stored size of its value. */
  event(event: StreamEvent, attempt: number, valueBytes: number): void;
  /** Called when the session has ended with a final error and will not rejoin. */
  ended(error: ClusterError): void;
}

/** Deliveries that have not been passed to the user yet, or only in part. */
interface WaitingDeliveries {
  /** The records of `batches` that remain to be decoded, in slices. `attempts` has the attempt number of each event. */
  readonly slices: Iterator<readonly LogBatch[], undefined>;
  readonly attempts: Iterator<number, undefined>;
  readonly batches: readonly LogBatch[];
  /**
   * Set for an event that must run in isolation. It is `needed` until the member has its exclusive turn and the leader
   * has stored the attempt, and then `granted`.
   */
  turn: 'needed' | 'granted' | undefined;
}

/** Delay before a member rejoins its consumer after an error, such as the loss of the leader. */
const rejoinMs = 500;

/**
 * Time for which joins must keep failing with `not-found` before that is final. A stream can briefly be unknown to a
 * node while it moves.
 */
const notFoundGraceMs = 5000;

/** Error codes that a retry cannot fix: the stream or the consumer was removed, or the request is invalid. */
const finalCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'not-found',
  'invalid-options',
  'invalid-topic',
  'invalid-value',
]);

/**
 * Maximum interval at which the acknowledgement deadline (`ackWait`) is extended for events that are queued because of
 * an exclusive turn.
 */
const renewMsMax = 1000;
/** Minimum interval between two logged warnings of one member. */
const warningIntervalMs = 60_000;

/**
 * The client side of a consumer: the membership of one program, on the node of that program. `ConsumerHandler` and the
 * `for await` iterator each own one, and are its _user_. It joins the consumer at the stream's leader, forwards credit,
 * decodes deliveries, and sends settlements (the results of handling events) in batches.
 *
 * A session is joining (no `#port`), joined, or stopped. After any error that is not final, it drops its queued events
 * and rejoins, and the leader redelivers all that were unsettled. Callbacks from an earlier join are ignored.
 *
 * Events reach the user in delivery order. They are queued while the user is full, a large record is being decoded, or
 * `ExclusiveTurns` holds back the node's events. It does that for an exclusive _turn_, in which one event that is
 * suspected of crashing the process runs alone.
 */
export class MemberSession implements LocalMember {
  readonly #request: ConsumerRequest;
  readonly #parts: NodeStreamParts;
  readonly #user: SessionUser;
  readonly #reader: EventReader;
  /** The connection to the consumer at the leader. `undefined` while the session is not joined. */
  #port: MemberPort | undefined;
  /** Generation of the current join. Callbacks of an earlier join, and so of an earlier leader, are ignored. */
  #generation = 0;
  /** Events that the program has requested and not received. They are requested again after a rejoin. */
  #credit = 0;
  /** Queue of deliveries for the user. The credit bounds its size. */
  #queue: WaitingDeliveries[] = [];
  /** True while a large record is being decoded. Later events wait for it. */
  #isDecoding = false;
  #settlements: Settlement[] = [];
  /** Promise of the next batch of settlements, shared by all that are in `#settlements`. */
  #nextBatchStored: Promise<void> | undefined;
  #cancelRejoin: CancelTimer = () => undefined;
  /** Events passed to the program since the last join, minus the settlements that the leader has responded to. */
  #unsettledCount = 0;
  #cancelRenewal: CancelTimer | undefined;
  #isStopped = false;
  /** Start of the current run of joins that failed with `not-found`. */
  #missingSinceMs: number | undefined;
  #clearWarning: (() => void) | undefined;
  #nextWarningAtMs = 0;

  constructor(request: ConsumerRequest, parts: NodeStreamParts, user: SessionUser) {
    this.#request = request;
    this.#parts = parts;
    this.#user = user;
    this.#reader = new EventReader(parts.decoder);
    parts.exclusiveTurns.members.add(this);
    void this.#join();
  }

  get isBusy(): boolean {
    return this.#unsettledCount > 0;
  }

  abandonUnsettled(): void {
    this.#unsettledCount = 0;
  }

  beginTurn(): void {
    void this.#beginTurn();
  }

  /** Adds credit for `count` more events. */
  request(count: number): void {
    this.#credit += count;
    this.#port?.request(count);
  }

  /** Sends a settlement, batched with the others of this microtask. Resolves when the leader has stored it. */
  settle(settlement: Settlement): Promise<void> {
    this.#settlements.push(settlement);
    this.#nextBatchStored ??= Promise.resolve().then(() => this.#sendSettlements());
    return this.#nextBatchStored;
  }

  /** Decodes queued events and passes them to the user, as long as it has capacity. */
  resume(): void {
    const { readingCapacity, exclusiveTurns: turns } = this.#parts;
    for (let [first] = this.#queue; first !== undefined; [first] = this.#queue) {
      if (this.#isDecoding || this.#user.isFull === true) return;
      if (first.turn === 'needed') turns.request(this);
      if (first.turn === 'needed' || (first.turn === undefined && turns.isPaused)) {
        this.#scheduleRenewal();
        return;
      }
      const chunk = first.slices.next().value;
      if (chunk === undefined) this.#queue.shift();
      // `turnBytes` is what may be decoded in one turn of the event loop, which is unrelated to exclusive turns.
      else if (readingCapacity === undefined || countBytes(chunk) <= turnBytes) this.#emitChunk(chunk, first.attempts);
      else void this.#emitLargeChunk(chunk, first, readingCapacity);
    }
  }

  /**
   * Leaves the consumer. `isSettled` says that every event which the program has seen is settled, so the remaining
   * deliveries do not count as attempts.
   */
  stop(isSettled = false): void {
    this.#clearWarning?.();
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#parts.exclusiveTurns.members.delete(this);
    this.#dropEvents();
    this.#cancelRejoin();
    this.#port?.leave(isSettled);
    this.#port = undefined;
  }

  async #sendSettlements(): Promise<void> {
    const settlements = this.#settlements;
    this.#settlements = [];
    this.#nextBatchStored = undefined;
    if (this.#port === undefined) {
      throw new ClusterError('unavailable', 'the leader of the stream is offline; the events will be delivered again');
    }
    const generation = this.#generation;
    try {
      await this.#port.settle(settlements);
    } finally {
      if (generation === this.#generation) this.#countSettled(settlements);
    }
  }

  #countSettled(settlements: readonly Settlement[]): void {
    if (this.#unsettledCount === 0) return;
    // `working` only extends a deadline, and leaves the event unsettled.
    for (const { kind } of settlements) if (kind !== 'working' && this.#unsettledCount > 0) this.#unsettledCount -= 1;
    if (this.#unsettledCount === 0) this.#parts.exclusiveTurns.onIdle(this);
  }

  /** Has the leader store the attempt first, so that it counts even if the event crashes this process again. */
  async #beginTurn(): Promise<void> {
    const [first] = this.#queue;
    const sequence = first?.batches[0]?.first;
    if (first === undefined || sequence === undefined) return;
    try {
      await this.settle({ kind: 'working', sequence, beginsTurn: true });
    } catch (error) {
      if (this.#queue[0] === first) this.#disconnect(ClusterError.from(error, 'unavailable'));
      return;
    }
    first.turn = 'granted';
    this.resume();
  }

  /**
   * Schedules a renewal of `ackWait` for the events that are queued because of an exclusive turn, so that they do not
   * use up their attempts.
   */
  #scheduleRenewal(): void {
    const { clock } = this.#parts;
    const pauseMs = Math.min(renewMsMax, (this.#request.settings.ackWaitMs ?? Number.POSITIVE_INFINITY) / 3);
    this.#cancelRenewal ??= clock.setTimer(after(clock.now(), pauseMs), () => {
      this.#cancelRenewal = undefined;
      const renewals = this.#queue
        .flatMap(({ batches }) => batches)
        .flatMap(({ first, next }) => Array.from({ length: next - first }, (_, index) => first + index))
        .map((sequence) => ({ kind: 'working', sequence }) as const);
      // A failure needs no handling: if the leader is unreachable, the events are redelivered anyway.
      if (renewals.length > 0) this.#port?.settle(renewals).catch(() => undefined);
      this.resume();
    });
  }

  #dropEvents(): void {
    this.#queue = [];
    this.#unsettledCount = 0;
    this.#cancelRenewal?.();
    this.#cancelRenewal = undefined;
    this.#parts.exclusiveTurns.release(this);
  }

  async #join(): Promise<void> {
    const generation = (this.#generation += 1);
    try {
      const host = this.#parts.hostOf(this.#request.stream);
      const port = await host.join(this.#request, {
        deliver: (deliveries) => {
          if (generation === this.#generation && !this.#isStopped) this.#deliver(deliveries);
        },
        end: (error) => {
          if (generation === this.#generation) this.#disconnect(ClusterError.from(error, 'unavailable'));
        },
      });
      if (this.#isStopped || generation !== this.#generation) {
        port.leave();
        return;
      }
      this.#port = port;
      this.#missingSinceMs = undefined;
      this.#clearWarning?.();
      if (this.#credit > 0) port.request(this.#credit);
    } catch (cause) {
      if (generation !== this.#generation) return;
      const error = ClusterError.from(cause, 'unavailable');
      const nowMs = this.#parts.clock.now();
      this.#missingSinceMs = error.code === 'not-found' ? (this.#missingSinceMs ?? nowMs) : undefined;
      this.#disconnect(error, this.#missingSinceMs !== undefined && nowMs - this.#missingSinceMs < notFoundGraceMs);
    }
  }

  /**
   * Leaves the leader after an error and schedules a rejoin. An error in `finalCodes` ends the session instead, unless
   * `mayBeTemporary` is set.
   */
  #disconnect(error: ClusterError, mayBeTemporary = false): void {
    if (this.#isStopped) return;
    const { clock, logger } = this.#parts;
    const { stream, consumer } = this.#request;
    this.#port?.leave();
    this.#port = undefined;
    this.#generation += 1;
    this.#dropEvents();
    if (finalCodes.has(error.code) && !mayBeTemporary) {
      this.#isStopped = true;
      this.#parts.exclusiveTurns.members.delete(this);
      this.#raiseWarning(
        `The program gets no more events: ${error.message}`,
        'Correct the cause, and start the program again.',
      );
      this.#user.ended(error);
      return;
    }
    // An offline or moving leader is expected, and raises no warning.
    const isExpected = isTransient(error) || error.code === 'not-found' || error.code === 'stopped';
    if (!isExpected) {
      this.#raiseWarning(
        `The program gets no events now: ${error.message}`,
        'Correct the cause. The program keeps trying.',
      );
    }
    const shouldWarn = !isExpected && clock.now() >= this.#nextWarningAtMs;
    if (shouldWarn) this.#nextWarningAtMs = clock.now() + warningIntervalMs;
    logger[shouldWarn ? 'warn' : 'debug']('a program joins its consumer again', { stream, consumer, error });
    const pauseMs = retryPauseMs(clock, { budget: 'consumers', pause: rejoinMs }, error);
    this.#cancelRejoin = clock.setTimer(after(clock.now(), pauseMs), () => void this.#join());
  }

  #raiseWarning(message: string, remedy: string): void {
    const subject = `a program with ${consumerSubject(this.#request.stream, this.#request.consumer)}`;
    this.#clearWarning = this.#parts.concerns.raise({ kind: 'stopped', subject, message, remedy });
  }

  #deliver({ chunk: { batches }, attempts, needsTurn }: Deliveries): void {
    const turn = needsTurn === true ? 'needed' : undefined;
    if (turn !== undefined) {
      const { stream, consumer } = this.#request;
      const fields = { stream, consumer, sequence: batches[0]?.first };
      this.#parts.logger.warn(
        'other consumers of this node wait for the last attempt of an event that was in a crash',
        fields,
      );
    }
    this.#queue.push({ slices: batchesToSlices(batches), attempts: attempts.values(), batches, turn });
    this.resume();
  }

  /**
   * Decodes a large chunk in its own turn and passes it on. It is dropped if the session ends or rejoins meanwhile,
   * because the leader then redelivers it.
   */
  async #emitLargeChunk(
    chunk: readonly LogBatch[],
    deliveries: WaitingDeliveries,
    capacity: ReadingCapacity,
  ): Promise<void> {
    const isCurrent = (): boolean => this.#queue[0] === deliveries;
    this.#isDecoding = true;
    try {
      await capacity.waitForBudget(countBytes(chunk));
      if (isCurrent()) this.#emitChunk(chunk, deliveries.attempts);
    } catch (error) {
      if (isCurrent()) this.#disconnect(ClusterError.from(error, 'internal'));
    }
    this.#isDecoding = false;
    this.resume();
  }

  #emitChunk(chunk: readonly LogBatch[], attempts: Iterator<number, undefined>): void {
    const onEvent = (event: StreamEvent): void => {
      this.#credit -= 1;
      this.#unsettledCount += 1;
      this.#user.event(event, attempts.next().value ?? 1, this.#reader.valueBytes);
    };
    try {
      // The leader delivers only records that it could read, so there are no gaps.
      for (const batch of chunk) this.#reader.read(batch, onEvent, () => undefined);
    } catch (error) {
      this.#disconnect(ClusterError.from(error, 'internal'));
    }
  }
}
