import type { Logs } from './log.js';
import type { StateStore } from './state-store.js';

/** The storage of a node that survives restarts. */
export interface NodeStorage {
  /** Append-only logs of records. */
  readonly logs: Logs;
  /** Values by key. */
  readonly state: StateStore;
}
