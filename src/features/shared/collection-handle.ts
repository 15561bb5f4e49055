import type { Observable as Stream } from 'rxjs';
import { Observable } from 'rxjs/internal/Observable';
import { inSubscriberContext } from '../../cluster/rpc/emit-in.ts';
import { runUnlessAborted } from '../../base/abort-listener.ts';
import { CancelSource } from '../../base/cancel.ts';
import { checkName } from '../../base/stored-values.ts';
import { topicSegment } from '../../base/topic.ts';
import type { Resolved } from '../../config/field.ts';
import { callOptions, type writeOptions } from './method-options.ts';
import type { Replica, ReplicaChange } from './replica.ts';
import type { SharedClient } from './shared-client.ts';
import { type EntryChange, isExpired, keyBytesMax, type SharedRequest } from './shared-wire.ts';
import { valueToText } from './shared-values.ts';

/** Reads the options of a method that takes only a signal. */
export function readSignal(method: string, options: unknown): AbortSignal | undefined {
  return callOptions.read(method, options).signal;
}

/**
 * The part that the public objects for a shared map, counter, set and queue have in common. It validates a program's
 * calls to one such *collection*, and passes them to the `SharedClient`, which is loaded on the first call and sends
 * them to the node that owns the collection. Responses are JSON strings, and are empty if there is no value.
 */
export class CollectionHandle {
  readonly id: string;
  readonly client: () => Promise<SharedClient>;

  readonly size = async (options?: unknown): Promise<number> =>
    Number(await this.call({ operation: 'size' }, readSignal('size', options)));
  readonly isPartial = async (): Promise<boolean> => (await this.call({ operation: 'is-partial' })) === 'true';
  readonly clear = async (options?: unknown): Promise<void> => {
    const signal = readSignal('clear', options);
    return runUnlessAborted(signal, async () => (await this.client()).clear(this.id, signal));
  };
  readonly delete = async (key: string, options?: unknown): Promise<boolean> =>
    (await this.callKey({ operation: 'delete', key }, readSignal('delete', options))) === 'true';

  constructor(kind: string, name: string, client: () => Promise<SharedClient>) {
    checkName(`the name of a shared ${kind}`, name, 256);
    this.id = `${kind} ${topicSegment(name)}`;
    this.client = client;
  }

  call(request: SharedRequest, signal?: AbortSignal): Promise<string> {
    return runUnlessAborted(signal, async () => (await this.client()).call(this.id, request));
  }

  callKey(request: SharedRequest, signal: AbortSignal | undefined): Promise<string> {
    checkName('a key or member', request.key, keyBytesMax);
    return this.call(request, signal);
  }

  /** Sets a key, which stays if `ttlMs` is 0. Resolves with `true` if the key had no value. */
  async write(
    operation: 'set' | 'set-if-absent',
    key: string,
    value: unknown,
    { ttlMs = 0, signal }: Resolved<typeof writeOptions>,
  ): Promise<boolean> {
    return (await this.callKey({ operation, key, value: valueToText(value), durationMs: ttlMs }, signal)) === 'true';
  }

  entries(signal: AbortSignal | undefined): Promise<readonly EntryChange[]> {
    return runUnlessAborted(signal, () => this.#loadEntries());
  }

  async #loadEntries(): Promise<readonly EntryChange[]> {
    const client = await this.client();
    const { entries } = await client.load(this.id);
    const nowMs = client.clock.wallMs();
    return [...entries.values()].filter((entry) => !isExpired(entry, nowMs));
  }

  /**
   * Creates an observable that follows the collection. `toEvents` converts each batch of changes to the events to emit.
   * `replica` is the local copy with those changes applied. `isFirst` is true for the first batch, which has all
   * existing entries.
   */
  observe<T>(
    toEvents: (changes: readonly ReplicaChange[], replica: Replica, isFirst: boolean) => readonly T[],
  ): Stream<T> {
    return new Observable<T>((subscriber) => {
      const cancel = new CancelSource();
      let isFirst = true;
      const notify = (changes: readonly ReplicaChange[], replica: Replica): void => {
        for (const event of toEvents(changes, replica, isFirst)) subscriber.next(event);
        isFirst = false;
      };
      this.client()
        .then((client) => client.follow(this.id, cancel, notify))
        .then(
          () => subscriber.complete(),
          (error: unknown) => subscriber.error(error),
        );
      return () => cancel.cancel();
    }).pipe(inSubscriberContext);
  }
}
