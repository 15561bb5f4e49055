import type { Observable, Subscription } from 'rxjs';
import { ClusterError } from '../../../base/errors.ts';

/**
 * Reads the response of a handler that has returned an Observable, which is its last item. After `stop`, the promise
 * stays pending.
 */
export class LastItem {
  readonly promise: Promise<unknown>;
  #subscription: Subscription | undefined;

  constructor(source: Observable<unknown>) {
    this.promise = new Promise((resolve, reject) => {
      let last: { readonly value: unknown } | undefined;
      this.#subscription = source.subscribe({
        next: (value) => {
          last = { value };
        },
        error: reject,
        complete: () => {
          if (last === undefined) reject(new ClusterError('handler-failed', 'the Observable ended without an item'));
          else resolve(last.value);
        },
      });
    });
  }

  stop(): void {
    this.#subscription?.unsubscribe();
  }
}
