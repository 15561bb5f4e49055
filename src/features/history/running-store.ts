import type { HistoryDefinition } from './history-definition.ts';
import type { HistoryStore } from './history-store.ts';

/** The definition of a history, as its store gets it. */
export interface StoreContext extends HistoryDefinition {
  /** Whether this history currently records a product. That changes when another history lists the product. */
  readonly owns: (product: string) => boolean;
}

/** A store that is recording. */
export interface RunningStore {
  readonly store: HistoryStore;
  /** Returns the reason why the store cannot record at the moment, if any. */
  trouble?(): string | undefined;
  /**
   * Stops the store, and keeps its data. `removed` and `replaced` say what happened to the history's document. After
   * `removed`, nothing more is recorded.
   */
  stop(reason: 'removed' | 'replaced' | 'node-stops'): Promise<void>;
}
