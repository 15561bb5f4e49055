/** The options of the methods of `node.registry`. */
import { readField } from '../../base/errors.ts';
import { isRecord } from '../../config/field-errors.ts';
import { boolean, code, count, duration } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';
import type { RegistryCondition } from './api/registry-backend.ts';

export const readOptions = methodOptions({
  /** Accepts a possibly stale result, which needs no majority. */
  stale: boolean({ defaultValue: false }),
});

export const writeOptions = methodOptions({
  /** Compare-and-set: the revision that the key must have, or 0 if it must not exist. */
  ifRevision: count({ min: 0 }),
  /** The registry refuses the write unless this lock is still held. */
  lock: code<{ readonly condition: RegistryCondition }>('the lock itself, with its condition', (lock) =>
    isRecord(readField(lock, 'condition')),
  ),
});

export const putOptions = methodOptions({
  ...writeOptions.shape,
  /**
   * Deletes the key when this node's session ends. The next session restores it, unless the key exists again.
   * @defaultValue false
   */
  ephemeral: boolean(),
});

export const watchOptions = methodOptions({
  /**
   * Sends no snapshot, but every change after this revision. The watch fails with `compacted` if they are no longer
   * known.
   */
  afterRevision: count({ min: 0 }),
  /** Completes the watch. */
  signal: signal(),
});

export const lockOptions = methodOptions({
  /**
   * Ends the wait with `deadline-exceeded`. `'0s'` tries once.
   * @defaultValue no limit: the wait also outlasts a lost connection
   */
  waitMs: duration({ min: 0, max: Infinity, hasFractions: true }),
  /** Ends the wait with `cancelled`. It has no effect on a lock that is held. */
  signal: signal(),
});
