import type { Clock } from '../../base/clock.js';
import { ClusterError, readField, withoutCode } from '../../base/errors.js';
import { isBadMessage } from '../../base/failures.js';
import type { Logger } from '../../base/logger.js';
import { findBusTenant } from '../../base/tenant-names.js';
import { endTurnWith } from '../../base/time/slices.js';
import { endsInTime } from '../../base/time/waiting.js';
import { keptDeliveryWeight, tenantTurnsOf } from '../../cluster/bus/tenant-turns.js';
import { beginOutsideCalls } from '../../cluster/rpc/call-scope.js';
import type { KeptEvent } from './api.js';
import { leaveAll } from './backlogs.js';
import type { OwnSinks } from './own-sinks.js';
import type { LeftEvents } from './sinks-contract.js';

/** What the receiver needs. */
export interface SinkReceiverDeps {
  readonly self: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly own: Pick<OwnSinks, 'find'>;
}

/** The time for a batch of a backlog. It is below the sender's `attemptTimeoutMs`, so that the sender learns which events a slow sink has accepted. */
const batchAnswerMs = 2000;
/** The events of a batch that a sink gets in one turn. A whole batch of 2,000 would block the event loop (decision 125). */
const sliceEventsMax = 500;
const resolved = Promise.resolve();

/**
 * The receiving side: passes events to the handlers (`SinkClaim.take`) of the rules and bridges that run on this node. Events for streams do not come
 * here, because streams have their own protocol for appends. The receiver stores nothing and never retries: each failure goes back to the `SinkSender`.
 */
export class SinkReceiver {
  readonly #deps: SinkReceiverDeps;
  /** The attempts of other nodes that wait for the turn of their tenant, by sink and event. */
  readonly #waitingAttempts = new Map<string, Promise<unknown>>();
  /** The sinks that have not answered for all events of their last slice. */
  readonly #sinksWithOpenSlice = new Set<string>();

  constructor(deps: SinkReceiverDeps) {
    this.#deps = deps;
  }

  /** Receives an event from the sender of this node, which has already waited for the turn of its tenant. For `isOwn` see `SinkClaim.take`. */
  receiveLocal(id: string, event: KeptEvent, isOwn: boolean): Promise<unknown> {
    // A handler may publish. In a microtask, it cannot reenter the publisher or the queue that is sending this event.
    return resolved.then(() => this.#runHandler(id, event, isOwn));
  }

  /** Receives an event from another node. See `take` of `sinksContract` for `readsBusy` and the result. */
  receiveRemote(id: string, event: KeptEvent, readsBusy: true | undefined): Promise<string | undefined> {
    return this.#scheduleOnce(id, event).then(() => undefined, readsBusy && overloadToText);
  }

  /**
   * Receives events from the leader of a backlog, and returns those that must be sent again. A sink that refuses an event also refuses the later ones of
   * that turn, but may accept those of the next turn. To keep the order, a slice therefore begins only when the sink has all of the one before it.
   */
  async receiveBatch(id: string, events: readonly KeptEvent[]): Promise<LeftEvents> {
    const { clock } = this.#deps;
    const untilMs = clock.now() + batchAnswerMs;
    for (let start = 0; ; start += sliceEventsMax) {
      const leftMs = untilMs - clock.now();
      const end = Math.min(start + sliceEventsMax, events.length);
      const { indexes, cause } = await this.#receiveSlice(id, events.slice(start, end), leftMs);
      // Stop if less time is left than this slice took: the next one would time out, and a working sink would seem stuck.
      if (end === events.length || indexes.length > 0 || untilMs - clock.now() <= leftMs / 2) {
        return { indexes: [...indexes.map((at) => start + at), ...[...events.keys()].slice(end)], cause };
      }
      await new Promise<void>((resolve) => endTurnWith(clock, resolve));
    }
  }

  async #receiveSlice(id: string, events: readonly KeptEvent[], waitMs: number): Promise<LeftEvents> {
    const { clock, logger } = this.#deps;
    let cause = 'it does not answer in time';
    // The leader retries a batch whose handlers hang. Each retry would add another slice of hanging handlers.
    if (this.#sinksWithOpenSlice.has(id)) return leaveAll(events, cause);
    const left = new Set(events.keys());
    const attempts = events.map(async (event, at) => {
      try {
        await this.#schedule(id, event);
      } catch (thrown) {
        const error = ClusterError.from(thrown, 'internal');
        if (!isBadMessage(error)) return void (cause = withoutCode(error.message));
        logger.warn('an event of a backlog can never be stored', { taker: id, topic: event.topic, error });
      }
      return left.delete(at);
    });
    this.#sinksWithOpenSlice.add(id);
    const ended = Promise.all(attempts).finally(() => this.#sinksWithOpenSlice.delete(id));
    await endsInTime(clock, Math.max(0, waitMs), ended);
    return { indexes: [...left], cause: left.size === 0 ? undefined : cause };
  }

  /**
   * An attempt can wait for the turn of its tenant until its call times out and the sender retries. The attempt keeps its place then, or later events
   * would overtake it. The retry shares its result, so that retries do not make the queue of an overloaded tenant longer.
   */
  #scheduleOnce(id: string, event: KeptEvent): Promise<unknown> {
    if (findBusTenant(event.topic) === undefined) return this.#schedule(id, event);
    const key = `${id} ${event.id}`;
    const attempt =
      this.#waitingAttempts.get(key) ?? this.#schedule(id, event, () => this.#waitingAttempts.delete(key));
    this.#waitingAttempts.set(key, attempt);
    return attempt;
  }

  /** Runs the handler in the turn of the event's tenant, if it has one. Retries and refusals take CPU time too, so the tenant is charged for each attempt. */
  #schedule(id: string, event: KeptEvent, onTurn?: () => void): Promise<unknown> {
    const tenant = findBusTenant(event.topic);
    const turn =
      tenant === undefined ? resolved : tenantTurnsOf(this.#deps.clock).awaitTurn(tenant, keptDeliveryWeight);
    return turn.then(() => {
      onTurn?.();
      return this.#runHandler(id, event, false);
    });
  }

  #runHandler(id: string, event: KeptEvent, isOwn: boolean): unknown {
    const { own, self } = this.#deps;
    const handler = own.find(id)?.take;
    if (handler === undefined) throw new ClusterError('unavailable', `node ${self} does not run ${id} now`);
    // Work that the handler starts must not inherit the deadline of the call that brought the event. `outsideCalls` would make three more promises.
    return beginOutsideCalls(() => handler(event, isOwn));
  }
}

/** Turns the error `overloaded` into an ordinary answer, and throws any other one again. */
function overloadToText(error: unknown): string {
  // The sender must see this detail, or it would open a backlog for a queue that is configured to refuse. A string cannot carry it.
  if (readField(readField(error, 'details'), 'isBackpressure') === true) throw error;
  if (error instanceof ClusterError && error.code === 'overloaded') return withoutCode(error.message);
  throw error;
}
