import type { RegistrySession } from '../api.ts';
import type { ClientContext } from './client-context.ts';
import { retryUntilAborted } from './retry-until-aborted.ts';

const restoreConcurrency = 64;

interface EphemeralKey {
  /** The last value that the registry has confirmed. */
  value?: string;
  restoring?: Promise<unknown>;
}

/**
 * Remembers the ephemeral keys that this node has written. The registry deletes them when the node's session ends, as
 * after a long outage, so `restore` writes them again in the next session. It skips a key that another node has written
 * meanwhile.
 */
export class EphemeralKeys {
  readonly #context: ClientContext;
  readonly #keys = new Map<string, EphemeralKey>();

  constructor(context: ClientContext) {
    this.#context = context;
  }

  has(path: string): boolean {
    return this.#keys.has(path);
  }

  /** Runs the write of a key, and remembers the key unless it was forgotten meanwhile. */
  async remember(path: string, value: string, write: () => Promise<number>): Promise<number> {
    const key = this.#keys.get(path) ?? {};
    this.#keys.set(path, key);
    const revision = await write();
    key.value = value;
    return revision;
  }

  /**
   * Stops restoring a key, and resolves when no write of `restore` is in flight for it. The returned function undoes
   * that.
   */
  async forget(path: string): Promise<() => void> {
    const key = this.#keys.get(path);
    this.#keys.delete(path);
    await Promise.allSettled([key?.restoring]);
    return () => {
      if (key !== undefined && !this.#keys.has(path)) this.#keys.set(path, key);
    };
  }

  async restore(session: RegistrySession): Promise<void> {
    const paths = [...this.#keys.keys()];
    const restore = (path: string): Promise<void> =>
      retryUntilAborted(this.#context.clock, session.lost, () => this.#restoreKey(path, session));
    while (paths.length > 0) await Promise.all(paths.splice(-restoreConcurrency).map(restore));
  }

  async #restoreKey(path: string, { id: session }: RegistrySession): Promise<void> {
    const { backend, logger } = this.#context;
    const key = this.#keys.get(path);
    if (key?.value === undefined) return;
    const writes = [{ type: 'put', path, value: key.value, session }] as const;
    const restoring = backend.commit({ conditions: [{ path, revision: 0 }], writes });
    key.restoring = restoring;
    if ((await restoring).committed) return;
    const entry = await backend.get(path, false);
    if (entry === undefined || entry.session === session) return;
    this.#keys.delete(path);
    logger.warn('an ephemeral key is not restored, because another node has written it', { path });
  }
}
