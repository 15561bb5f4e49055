import type { Unlisten } from '../../../base/listeners.ts';
import type { RegistryChange } from '../api/registry-backend.ts';
import { findParent, isWithin } from './key-tree.ts';

/** Receives the changes of one revision. */
export type ChangeListener = (revision: number, changes: readonly RegistryChange[]) => void;

interface Revision {
  readonly revision: number;
  readonly changes: readonly RegistryChange[];
}

/** The history has two halves. When the newer half reaches one of these limits, the older half is dropped. */
const halfRevisionsMax = 5000;
const halfCharactersMax = 0x0100_0000;

/**
 * Serves the watches on a `KeyStore`, which holds the registry's keys. A listener gets the changes at or below its
 * path. Recent changes are retained, so that a watch can resume from an earlier revision (commit number), for example
 * after a reconnect.
 */
export class ChangeFeed {
  readonly #listeners = new Map<string, Set<ChangeListener>>();
  #older: readonly Revision[] = [];
  #newer: Revision[] = [];
  /** Total length of the paths and values in `#newer`. */
  #characters = 0;
  /** All changes after this revision are retained. */
  #retainedAfter: number;

  constructor(revision: number) {
    this.#retainedAfter = revision;
  }

  add(revision: number, changes: readonly RegistryChange[]): void {
    if (this.#newer.length >= halfRevisionsMax || this.#characters >= halfCharactersMax) {
      this.#retainedAfter = this.#older.at(-1)?.revision ?? this.#retainedAfter;
      this.#older = this.#newer;
      this.#newer = [];
      this.#characters = 0;
    }
    this.#newer.push({ revision, changes });
    for (const change of changes) {
      this.#characters += change.path.length + ('value' in change ? change.value.length : 0);
    }
    if (this.#listeners.size > 0) this.#notify(revision, changes);
  }

  /**
   * Replays the changes after `afterRevision` synchronously, and then delivers new ones. Returns `undefined` if some
   * are no longer retained.
   */
  follow(root: string, afterRevision: number, listener: ChangeListener): Unlisten | undefined {
    if (afterRevision < this.#retainedAfter) return undefined;
    for (const half of [this.#older, this.#newer]) {
      const first = half.findLastIndex(({ revision }) => revision <= afterRevision) + 1;
      for (const { revision, changes } of half.slice(first)) {
        const matching = changes.filter(({ path }) => isWithin(path, root));
        if (matching.length > 0) listener(revision, matching);
      }
    }
    const filteredListener: ChangeListener = (revision, changes) => {
      if (revision > afterRevision) listener(revision, changes);
    };
    const listeners = this.#listeners.get(root) ?? new Set();
    this.#listeners.set(root, listeners.add(filteredListener));
    return () => {
      if (listeners.delete(filteredListener) && listeners.size === 0) this.#listeners.delete(root);
    };
  }

  #notify(revision: number, changes: readonly RegistryChange[]): void {
    const byRoot = new Map<string, RegistryChange[]>();
    for (const change of changes) {
      for (let root: string | undefined = change.path; root !== undefined; root = findParent(root)) {
        if (this.#listeners.has(root) && byRoot.get(root)?.push(change) === undefined) byRoot.set(root, [change]);
      }
    }
    for (const [root, matching] of byRoot) {
      for (const listener of this.#listeners.get(root) ?? []) listener(revision, matching);
    }
  }
}
