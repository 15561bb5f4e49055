import type { Logs } from './log.ts';
import type { StateStore } from './state-store.ts';

/** The storage of a node that survives restarts. */
export interface NodeStorage {
  /** Append-only logs of records. */
  readonly logs: Logs;
  /** Values by key. */
  readonly state: StateStore;
}
