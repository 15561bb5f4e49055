import type { Logs } from './log.js';
import type { StateStore } from './state-store.js';

/** What a node keeps over restarts. */
export interface NodeStorage {
  readonly logs: Logs;
  readonly state: StateStore;
}
