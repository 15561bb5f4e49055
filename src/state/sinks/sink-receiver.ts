import type { Clock } from '../../base/clock.ts';
import { ClusterError, readField, withoutCode } from '../../base/errors.ts';
import { isBadMessage } from '../../base/failures.ts';
import type { Logger } from '../../base/logger.ts';
import { findBusTenant } from '../../base/tenant-names.ts';
import { endTurnWith } from '../../base/time/slices.ts';
import { endsInTime } from '../../base/time/waiting.ts';
import { acknowledgedDeliveryWeight, tenantTurnsOf } from '../../cluster/bus/tenant-turns.ts';
import { beginOutsideCalls } from '../../cluster/rpc/call-scope.ts';
import type { SinkEvent } from './api.ts';
import { failAll } from './backlogs.ts';
import type { OwnSinks } from './own-sinks.ts';
import type { UnacceptedEvents } from './sinks-contract.ts';

export interface SinkReceiverDeps {
  readonly self: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The sinks that run on this node. The `take` of each is its handler. */
  readonly localSinks: Pick<OwnSinks, 'find'>;
}

/**
 * Time limit for handling one batch of a backlog. It is below the sender's `attemptTimeoutMs`, so that the sender
 * learns which events a slow sink has accepted.
 */
const batchTimeoutMs = 2000;
/**
 * A batch is passed to a sink in *chunks* of this many events, one chunk in each event loop turn. A whole batch of
 * 2,000 would block the event loop.
 */
const chunkEventsMax = 500;
const resolved = Promise.resolve();

/**
 * Passes durably published events to the handlers of the rules and bridges that run on this node. These are *sinks*: an
 * event is acknowledged only when they have it. Events come one at a time from the `SinkSender` of any node, or in
 * batches from a *backlog*, the stream that has stored them while the sink was stuck. `id` names the sink, as in `rule
 * hot`.
 *
 * Each tenant gets a limited *time slice* in each turn of the event loop, so a tenant's event may have to wait for a
 * later turn.
 *
 * Events for streams do not come here, because streams have their own protocol for appends. The receiver stores nothing
 * and never retries: each failure goes back to the sender.
 */
export class SinkReceiver {
  readonly #deps: SinkReceiverDeps;
  /** The attempts of other nodes that wait for their tenant's time slice, by sink id and event id. */
  readonly #waitingAttempts = new Map<string, Promise<unknown>>();
  /** Ids of the sinks whose handlers have not finished all events of their last chunk. */
  readonly #sinksWithOpenChunk = new Set<string>();

  constructor(deps: SinkReceiverDeps) {
    this.#deps = deps;
  }

  /**
   * Receives an event from this node's sender, which has already waited for the tenant's time slice. `hasNoDuplicates`
   * is true if this node generated the event's id and sends it for the first time, so that no duplicate can follow a
   * success.
   */
  receiveLocal(id: string, event: SinkEvent, hasNoDuplicates: boolean): Promise<unknown> {
    // A handler may publish. In a microtask, it cannot reenter the publisher or the queue that is sending this event.
    return resolved.then(() => this.#runHandler(id, event, hasNoDuplicates));
  }

  /**
   * Receives an event from another node, and resolves with `undefined` once the sink has it. If the sender sets
   * `acceptsErrorAsText`, an `overloaded` error is normally returned as its message instead, which is much cheaper than
   * a rejection.
   */
  receiveRemote(id: string, event: SinkEvent, acceptsErrorAsText: true | undefined): Promise<string | undefined> {
    return this.#scheduleOnce(id, event).then(() => undefined, acceptsErrorAsText && overloadToText);
  }

  /**
   * Receives a batch from the leader of a backlog, and returns the indexes of the events that must be resent.
   *
   * If a sink rejects an event, it also rejects the later ones of the same turn, but it may accept those of the next
   * turn, which would then overtake it. So a chunk starts only when the sink has accepted the whole previous one.
   */
  async receiveBatch(id: string, events: readonly SinkEvent[]): Promise<UnacceptedEvents> {
    const { clock } = this.#deps;
    const untilMs = clock.now() + batchTimeoutMs;
    for (let start = 0; ; start += chunkEventsMax) {
      const remainingMs = untilMs - clock.now();
      const end = Math.min(start + chunkEventsMax, events.length);
      const { indexes: unacceptedIndexes, cause } = await this.#receiveChunk(id, events.slice(start, end), remainingMs);
      // Stop at the end of the batch, or after a rejection. Also stop if less time is left than this chunk took,
      // because the next one would time out, and a working sink would seem stuck. The events that were not tried are
      // returned as unaccepted too.
      if (end === events.length || unacceptedIndexes.length > 0 || untilMs - clock.now() <= remainingMs / 2) {
        return { indexes: [...unacceptedIndexes.map((at) => start + at), ...[...events.keys()].slice(end)], cause };
      }
      await new Promise<void>((resolve) => endTurnWith(clock, resolve));
    }
  }

  /** Passes all events of a chunk to the sink, and returns those that it has not accepted within `waitMs`. */
  async #receiveChunk(id: string, events: readonly SinkEvent[], waitMs: number): Promise<UnacceptedEvents> {
    const { clock, logger } = this.#deps;
    let cause = 'it does not answer in time';
    // If the handlers of the last chunk still hang, this is a retry of that batch. Reject it, or each retry would add
    // more hanging handlers.
    if (this.#sinksWithOpenChunk.has(id)) return failAll(events, cause);
    const unaccepted = new Set(events.keys());
    const attempts = events.map(async (event, at) => {
      try {
        await this.#schedule(id, event);
      } catch (thrown) {
        const error = ClusterError.from(thrown, 'internal');
        if (!isBadMessage(error)) return void (cause = withoutCode(error.message));
        // A permanent failure counts as accepted, or the event would block the backlog forever.
        logger.warn('an event of a backlog can never be stored', { taker: id, topic: event.topic, error });
      }
      return unaccepted.delete(at);
    });
    this.#sinksWithOpenChunk.add(id);
    const ended = Promise.all(attempts).finally(() => this.#sinksWithOpenChunk.delete(id));
    await endsInTime(clock, Math.max(0, waitMs), ended);
    return { indexes: [...unaccepted], cause: unaccepted.size === 0 ? undefined : cause };
  }

  /**
   * Like `#schedule`, but merges a retry with an earlier attempt of the same event that still waits for its tenant's
   * time slice. That wait can outlast the sender's timeout, so the sender retries. The earlier attempt must stay
   * queued, or later events would overtake it. The retry shares its result instead of being queued too, which would
   * lengthen the queue of a tenant that is already overloaded.
   */
  #scheduleOnce(id: string, event: SinkEvent): Promise<unknown> {
    if (findBusTenant(event.topic) === undefined) return this.#schedule(id, event);
    const key = `${id} ${event.id}`;
    const attempt =
      this.#waitingAttempts.get(key) ?? this.#schedule(id, event, () => this.#waitingAttempts.delete(key));
    this.#waitingAttempts.set(key, attempt);
    return attempt;
  }

  /**
   * Runs the handler in the time slice of the event's tenant, if it has one. Retries and rejections take CPU time too,
   * so the tenant is charged for each attempt.
   */
  #schedule(id: string, event: SinkEvent, onStart?: () => void): Promise<unknown> {
    const tenant = findBusTenant(event.topic);
    const turn =
      tenant === undefined ? resolved : tenantTurnsOf(this.#deps.clock).awaitTurn(tenant, acknowledgedDeliveryWeight);
    return turn.then(() => {
      onStart?.();
      return this.#runHandler(id, event, false);
    });
  }

  #runHandler(id: string, event: SinkEvent, hasNoDuplicates: boolean): unknown {
    const { localSinks: own, self } = this.#deps;
    const handler = own.find(id)?.take;
    if (handler === undefined) throw new ClusterError('unavailable', `node ${self} does not run ${id} now`);
    // Run the handler outside the context of the RPC call that brought the event, so that its work does not inherit
    // that call's deadline.
    return beginOutsideCalls(() => handler(event, hasNoDuplicates));
  }
}

/** Converts an `overloaded` error to its message, which is returned as a normal response. Rethrows any other error. */
function overloadToText(error: unknown): string {
  // `isBackpressure` means that a full queue is configured to reject events, for which the sender must not open a
  // backlog. A string cannot carry that flag, so this error is rethrown too.
  if (readField(readField(error, 'details'), 'isBackpressure') === true) throw error;
  if (error instanceof ClusterError && error.code === 'overloaded') return withoutCode(error.message);
  throw error;
}
