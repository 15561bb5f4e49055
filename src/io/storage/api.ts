import type { Logs } from './log.js';
import type { StateStore } from './state-store.js';

/** What a node keeps over restarts. */
export interface NodeStorage {
  /** Logs of records, which are only appended to. */
  readonly logs: Logs;
  /** Values by key. */
  readonly state: StateStore;
}
