import type { ConfirmReport, Receipt } from '../../cluster/bus/api.ts';
import { ClusterError } from '../../base/errors.ts';
import { isBadMessage } from '../../base/failures.ts';
import { Pending } from '../../base/pending.ts';
import type { KeepOutcome } from './api.ts';

/**
 * Decides whether one event, such as a device report, is acknowledged. It combines the result of the bus with those of
 * all *sinks*, the streams, rules and bridges that must store the event. The outcome is `kept` if all have it, `retry`
 * after a transient failure, so that the sender resends it, or `refused` after a permanent one.
 *
 * If one sink rejects the event permanently and another fails transiently, `retry` wins: a `refused` event is
 * acknowledged, so the second sink would never get it. `retry` does not wait for the other results, because the sender
 * must learn of it before it publishes later events, which would overtake this one.
 */
export class OutcomeCollector {
  /** Number of sinks and other receivers that the event was sent to. */
  reached = 0;
  /** Called when all results are in. */
  onEnd: (() => void) | undefined;
  readonly #pending = new Pending<KeepOutcome>();
  /** Number of outstanding results. It starts at 1, for the result of the bus. */
  #outstanding = 1;
  /** Number of ordinary subscribers that dropped the event or did not confirm it. */
  #missing = 0;
  #failure: Exclude<KeepOutcome, { kind: 'kept' }> | undefined;

  get outcome(): Promise<KeepOutcome> {
    return this.#pending.promise;
  }

  /** Adds a sink, which must report its result by calling `done`. */
  addSink(): void {
    this.hold();
    this.reached += 1;
  }

  /** Delays the outcome until one more call of `done`. */
  hold(): void {
    this.#outstanding += 1;
  }

  /** Reports one outstanding result, with its error if it failed. The last one resolves `outcome`. */
  readonly done = (error?: ClusterError): void => {
    if (error !== undefined) this.#fail(isBadMessage(error) ? 'refused' : 'retry', error);
    this.#outstanding -= 1;
    if (this.#outstanding !== 0) return;
    this.onEnd?.();
    this.#pending.resolve(this.#failure ?? { kind: 'kept', reached: this.reached, missing: this.#missing });
  };

  /**
   * Records the result of the bus. Either this or `recordBusError` MUST be called once, after the last `addSink`.
   * `isHandled` means that the caller requires ordinary subscribers to handle the event, so that their failures count
   * too.
   */
  recordBusResult(busResult: Receipt | ConfirmReport, isHandled: boolean): void {
    const missing = 'missing' in busResult ? busResult.missing : [];
    // The bus counts its receivers as local subscribers, other nodes, and subscription groups.
    this.reached += busResult.local + busResult.nodes + busResult.groups;
    this.#missing = missing.length + busResult.dropped;
    if (isHandled && (busResult.dropped > 0 || missing.some(({ why }) => why !== 'handler-failed'))) {
      this.#fail('retry', new ClusterError('unavailable', 'a subscriber is unreachable, or its queue is full'));
    } else if (isHandled && missing[0] !== undefined) {
      // `isFinal` means that the handler has rejected the event as one that it can never process.
      const code = missing.every((one) => one.isFinal) ? 'invalid-value' : 'handler-failed';
      this.#fail('refused', new ClusterError(code, `a handler on node ${missing[0].node} has failed`));
    }
    this.done();
  }

  /** Records an error thrown by the bus or by one of its hooks. */
  recordBusError(thrown: unknown): void {
    const error = ClusterError.from(thrown, 'handler-failed');
    this.#fail(
      ['stopped', 'not-started', 'unavailable', 'overloaded'].includes(error.code) ? 'retry' : 'refused',
      error,
    );
    this.done();
  }

  #fail(kind: 'retry' | 'refused', error: ClusterError): void {
    this.#failure = { kind, error };
    if (kind === 'retry') this.#pending.resolve(this.#failure);
  }
}
