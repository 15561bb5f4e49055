import { ClusterError } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { ResourceDocument, ResourceKind } from '../../host/resource-kind.ts';
import { findConfigError } from './resource-checker.ts';

/** One call of `config.watch`. */
export interface ConfigWatcher {
  /** Throws if the schema rejects the value. */
  readonly decode: (value: unknown) => unknown;
  apply(value: unknown): unknown;
}

/** Each watcher, with the last version that it applied successfully. */
type Watchers = Map<ConfigWatcher, string | undefined>;

/**
 * Delivers the values of `config` resources, which hold a program's own settings, to the `node.config.watch` calls of
 * this node.
 *
 * A kind is the code that checks and runs resources. Each watched name has its own schemas, so it is registered through
 * `setKind` as a kind of its own, `config/NAME`. Starting or updating that resource calls the watchers.
 */
export class ConfigWatchers {
  readonly #watchers = new Map<string, Watchers>();
  readonly #setKind: (id: string, kind: ResourceKind | undefined) => void;

  constructor(setKind: (id: string, kind: ResourceKind | undefined) => void) {
    this.#setKind = setKind;
  }

  add(name: string, watcher: ConfigWatcher): Unlisten {
    const id = `config/${name}`;
    const watchers: Watchers = this.#watchers.get(id) ?? new Map();
    this.#watchers.set(id, watchers.set(watcher, undefined));
    // A new kind object makes the runner apply the document again.
    this.#setKind(id, this.#createKind(id));
    return () => {
      if (!watchers.delete(watcher)) return;
      if (watchers.size === 0) this.#watchers.delete(id);
      this.#setKind(id, watchers.size === 0 ? undefined : this.#createKind(id));
    };
  }

  #createKind(id: string): ResourceKind {
    const update = (document: ResourceDocument): Promise<void> => this.#deliver(id, document);
    return {
      stage: 'settings',
      check: ({ fields }) => {
        const problem = findConfigError(fields);
        if (problem !== undefined) throw new ClusterError('invalid-options', problem);
        for (const { decode } of this.#watchers.get(id)?.keys() ?? []) decode(fields['value']);
      },
      start: async (document) => {
        await update(document);
        return { update, stop: (reason) => (reason === 'removed' ? this.#deliver(id, undefined) : undefined) };
      },
    };
  }

  /**
   * Delivers the value to each watcher that has not applied it yet. If one throws, the others still get it. `document`
   * is `undefined` if the config was removed.
   */
  async #deliver(id: string, document: ResourceDocument | undefined): Promise<void> {
    const watchers: Watchers = this.#watchers.get(id) ?? new Map();
    const version = document === undefined ? undefined : JSON.stringify([document.fields, document.texts]);
    const errors: unknown[] = [];
    for (const [watcher, applied] of watchers) {
      if (applied === version) continue;
      try {
        await watcher.apply(document === undefined ? undefined : watcher.decode(document.fields['value']));
        if (watchers.has(watcher)) watchers.set(watcher, version);
      } catch (error) {
        errors.push(error);
      }
    }
    if (errors.length > 0) throw ClusterError.from(errors[0], 'handler-failed');
  }
}
