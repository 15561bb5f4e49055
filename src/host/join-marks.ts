/**
 * Persistent flags ("marks") that remember how a node without replication (the option `copies`) first joined a cluster.
 * If a new node without that option joins a cluster that has it, it could acknowledge reports that nothing stores, so
 * it refuses clients. The marks keep that decision across restarts, when the other nodes may be offline.
 */
import { emptyBytes } from '../base/bytes.ts';
import { readField } from '../base/errors.ts';
import type { FeatureHost } from './feature.ts';

/** State table that holds the marks. */
export const joinTable = 'joined-1';

/**
 * `alone`: the node has not met a peer yet. `without-copies`: the node was new when it met a peer that has the option
 * `copies`.
 */
type Mark = 'alone' | 'without-copies';

/**
 * Marks a new data directory as `alone`. Call this before joining, so that the directory still counts as new after a
 * failed join.
 */
export function markNewDirectory(host: FeatureHost): void {
  if (host.storage?.isNew === true && readField(host.options, 'copies') === undefined) setMark(host, 'alone', true);
}

/** Always false on a node without a data directory. */
export function hasMark({ storage }: FeatureHost, key: Mark): boolean {
  return storage?.state.table(joinTable).has(key) === true;
}

/** Sets or clears a mark. A full disk only logs a warning, because the node must still start. */
export function setMark(host: FeatureHost, key: Mark, isSet: boolean): void {
  if (hasMark(host, key) === isSet) return;
  const marks = host.storage?.state.table(joinTable);
  try {
    if (isSet) marks?.put(key, emptyBytes);
    else marks?.delete(key);
  } catch (error) {
    host.environment.logger.warn('this node cannot store whether it has joined a cluster', { error });
  }
}
