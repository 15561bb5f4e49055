import type { ConfirmReport, Receipt } from '../../cluster/bus/api.js';
import { ClusterError } from '../../base/errors.js';
import { isBadMessage } from '../../base/failures.js';
import { Pending } from '../../base/pending.js';
import type { KeepOutcome } from './api.js';

/**
 * Joins the answers of the bus and of all sinks into the outcome of one event. If one sink refuses it for good and another fails transiently, `retry`
 * wins: `refused` is acknowledged, so the second sink would never get it.
 */
export class Keeping {
  reached = 0;
  /** Called when the outcome is known. */
  onEnd: (() => void) | undefined;
  readonly #pending = new Pending<KeepOutcome>();
  /** The answers that are still due. The first is that of the bus. */
  #open = 1;
  #missing = 0;
  #failure: Exclude<KeepOutcome, { kind: 'kept' }> | undefined;

  get outcome(): Promise<KeepOutcome> {
    return this.#pending.promise;
  }

  /** One more sink must answer by `done`. */
  expect(): void {
    this.hold();
    this.reached += 1;
  }

  /** The outcome waits for one more call of `done`. */
  hold(): void {
    this.#open += 1;
  }

  readonly done = (error?: ClusterError): void => {
    if (error !== undefined) this.#fail(isBadMessage(error) ? 'refused' : 'retry', error);
    this.#open -= 1;
    if (this.#open !== 0) return;
    this.onEnd?.();
    this.#pending.resolve(this.#failure ?? { kind: 'kept', reached: this.reached, missing: this.#missing });
  };

  /** The answer of the bus. It or `thrown` MUST come once, after the last `expect`. */
  published(sent: Receipt | ConfirmReport, isHandled: boolean): void {
    const missing = 'missing' in sent ? sent.missing : [];
    this.reached += sent.local + sent.nodes + sent.groups;
    this.#missing = missing.length + sent.dropped;
    if (isHandled && (sent.dropped > 0 || missing.some(({ why }) => why !== 'handler-failed'))) {
      this.#fail('retry', new ClusterError('unavailable', 'a subscriber is unreachable, or its queue is full'));
    } else if (isHandled && missing[0] !== undefined) {
      const code = missing.every((one) => one.isFinal) ? 'invalid-value' : 'handler-failed';
      this.#fail('refused', new ClusterError(code, `a handler on node ${missing[0].node} has failed`));
    }
    this.done();
  }

  /** The bus or one of its hooks has thrown. */
  thrown(thrown: unknown): void {
    const error = ClusterError.from(thrown, 'handler-failed');
    this.#fail(
      ['stopped', 'not-started', 'unavailable', 'overloaded'].includes(error.code) ? 'retry' : 'refused',
      error,
    );
    this.done();
  }

  #fail(kind: 'retry' | 'refused', error: ClusterError): void {
    if (this.#failure?.kind !== 'retry') this.#failure = { kind, error };
  }
}
