import type { Delivery, StreamEvent } from '../api.ts';
import { assert } from '../../../base/assert.ts';
import type { Clock } from '../../../base/clock.ts';
import { errorToLine, toErrorRecord } from '../../../base/error-record.ts';
import { every } from '../../../base/time/every.ts';
import type { MemberSession } from './member-session.ts';
import type { Settlement } from '../stream-host.ts';
import type { Duration } from '../../../config/units.ts';
import { duration } from '../../../config/kinds.ts';
import { readArgument } from '../../../config/method-options.ts';

/** Longest redelivery delay that a program may request: about 23 days, just below the limit of a timer. */
const laterMsMax = 2_000_000_000;
const delayField = duration({ min: 0, max: laterMsMax });

/** The settlement of an event whose handler has thrown. */
export function toFailure(sequence: number, attempt: number, thrown: unknown): Settlement {
  return { kind: 'later', sequence, attempt, error: errorToLine(toErrorRecord(thrown)) };
}

/**
 * The event object that a program gets from a consumer. Its methods _settle_ the event, which reports the result to the
 * stream's leader: `done` acknowledges it, `later` requests a redelivery, and `never` sends it to the dead-letter
 * stream. `stillWorking` only restarts its `ackWait` deadline.
 */
export class ConsumedEvent implements Delivery {
  readonly topic: string;
  readonly value: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly source: string;
  readonly captures: Readonly<Record<string, string>>;
  readonly sequence: number;
  readonly timeMs: number;
  declare readonly id?: string;
  declare readonly key?: string;
  declare readonly edge?: string;
  readonly attempt: number;
  readonly #session: Pick<MemberSession, 'settle'>;

  constructor(event: StreamEvent, attempt: number, session: Pick<MemberSession, 'settle'>) {
    this.topic = event.topic;
    this.value = event.value;
    this.headers = event.headers;
    this.source = event.source;
    this.captures = event.captures;
    this.sequence = event.sequence;
    this.timeMs = event.timeMs;
    if (event.id !== undefined) this.id = event.id;
    if (event.key !== undefined) this.key = event.key;
    if (event.edge !== undefined) this.edge = event.edge;
    this.attempt = attempt;
    this.#session = session;
  }

  /**
   * Keeps an event reserved while it waits in a buffer, by extending its `ackWait` deadline every `renewMs`. Otherwise
   * it would use up its attempts before the program has seen it. This ends after `maxMs`, or when the returned function
   * is called. Pass that function true if the program takes the event, or false to hand it back for another program
   * that shares the consumer.
   */
  static hold(
    event: StreamEvent,
    clock: Clock,
    renewMs: number,
    maxMs: number,
  ): (isTaken: boolean) => Promise<void> | undefined {
    assert(#session in event, 'a consumer gives events that can be settled');
    const { sequence } = event;
    const untilMs = clock.now() + maxMs;
    // A failure needs no handling: if the leader is unreachable, the event is redelivered anyway.
    const settle = (settlement: Settlement): Promise<void> => event.#session.settle(settlement).catch(() => cancel());
    const cancel = every(clock, renewMs, () => {
      if (clock.now() < untilMs) void settle({ kind: 'working', sequence });
      else cancel();
    });
    return (isTaken) => {
      cancel();
      // `isStopping` hands the event back without counting the attempt.
      return isTaken ? undefined : settle({ kind: 'later', sequence, delayMs: 0, isStopping: true });
    };
  }

  /** Like `later`, but after the last attempt the dead letter names the error. */
  static fail(event: StreamEvent, thrown: unknown): Promise<void> {
    assert(#session in event, 'a consumer gives events that can be settled');
    return event.#session.settle(toFailure(event.sequence, event.attempt, thrown));
  }

  done(): Promise<void> {
    return this.#session.settle({ kind: 'done', sequence: this.sequence });
  }

  async later(delay?: Duration | number): Promise<void> {
    const { sequence, attempt } = this;
    const delayMs = delay === undefined ? undefined : readArgument('delay', delayField, delay);
    await this.#session.settle(
      delayMs === undefined ? { kind: 'later', sequence, attempt } : { kind: 'later', sequence, attempt, delayMs },
    );
  }

  never(reason = 'the program gave up'): Promise<void> {
    return this.#session.settle({ kind: 'never', sequence: this.sequence, reason });
  }

  stillWorking(): void {
    // A failure needs no handling: if the leader is unreachable, the event is redelivered anyway.
    this.#session.settle({ kind: 'working', sequence: this.sequence }).catch(() => undefined);
  }
}
