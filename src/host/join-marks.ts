import { emptyBytes } from '../base/bytes.js';
import { readField } from '../base/errors.js';
import type { FeatureHost } from './feature.js';

/** What a node without the option `copies` remembers of its first join. */
export const joinTable = 'joined-1';

/** `alone`: it has met no peer yet. `without-copies`: it was new when it met one with that option. */
type Mark = 'alone' | 'without-copies';

/** Call it before the join, so that the folder still counts as new after one that fails. */
export function markNewFolder(host: FeatureHost): void {
  if (host.storage?.isNew === true && readField(host.options, 'copies') === undefined) setMark(host, 'alone', true);
}

/** False without a data folder. */
export function hasMark({ storage }: FeatureHost, key: Mark): boolean {
  return storage?.state.table(joinTable).has(key) === true;
}

/** A full disk only causes a warning, because the node must still start. */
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
