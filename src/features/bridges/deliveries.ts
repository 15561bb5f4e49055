import { ClusterError } from '../../base/errors.ts';
import { Pending } from '../../base/pending.ts';
import { endsInTime, within } from '../../base/time/waiting.ts';
import type { RunningBridgeDeps, Receipt } from './bridge-parts.ts';

/** Timeout for fetching the server's error, which is added to the error of a late message. */
const errorQueryTimeoutMs = 500;
/** How long the fetched error is cached. Many messages time out together, and share one query. */
const errorCacheMs = 1000;

/**
 * Tracks the messages of this node whose senders are waiting until the external server has them (`ack: delivered` of a
 * bridge). The leader of the bridge's queue, which may be another node, sends each message and then returns a receipt:
 * the message id and, if it became a dead letter, the reason.
 */
export class Deliveries {
  readonly #deps: RunningBridgeDeps;
  readonly #pendingById = new Map<string, Pending>();
  #cachedError: { readonly atMs: number; readonly writeError: Promise<string | undefined> } | undefined;

  constructor(deps: RunningBridgeDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves when the receipt of a message arrives. `stored` is the append to the queue, and its failure ends the wait.
   * Rejects after `timeoutMs`, and includes the server's error if the bridge cannot write.
   */
  async wait(id: string, stored: Promise<unknown> | undefined, timeoutMs: number): Promise<void> {
    const { clock, name } = this.#deps;
    const delivered = new Pending();
    this.#pendingById.set(id, delivered);
    stored?.catch(delivered.reject);
    const isInTime = await endsInTime(clock, timeoutMs, delivered.promise).finally(() => {
      // A retry may now be waiting under the same id.
      if (this.#pendingById.get(id) === delivered) this.#pendingById.delete(id);
    });
    if (isInTime) return;
    const writeError = await this.#fetchWriteError();
    const timeoutMessage = `bridge ${name} still has the message, but it was not delivered within ${timeoutMs} ms`;
    throw new ClusterError(
      'deadline-exceeded',
      writeError === undefined ? timeoutMessage : `${timeoutMessage}; it cannot write: ${writeError}`,
    );
  }

  onReceipts(receipts: readonly Receipt[]): void {
    for (const [id, failure] of receipts) {
      if (failure === undefined) this.#pendingById.get(id)?.resolve();
      else {
        this.#pendingById
          .get(id)
          ?.reject(new ClusterError('rejected', `the message went to the dead letters: ${failure}`));
      }
    }
  }

  /** Rejects all waiters, because no more receipts will come. */
  abandon(): void {
    for (const awaited of this.#pendingById.values()) {
      awaited.reject(new ClusterError('stopped', 'the bridge has stopped before the delivery'));
    }
  }

  #fetchWriteError(): Promise<string | undefined> {
    const { clock, logger, fetchWriteError, name: bridge } = this.#deps;
    if (this.#cachedError === undefined || clock.now() - this.#cachedError.atMs >= errorCacheMs) {
      const writeError = within(clock, errorQueryTimeoutMs, fetchWriteError(bridge)).catch((error: unknown) => {
        logger.debug('a node did not learn why a bridge has not delivered', { bridge, error });
        return undefined;
      });
      this.#cachedError = { atMs: clock.now(), writeError };
    }
    return this.#cachedError.writeError;
  }
}
