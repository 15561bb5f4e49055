/**
 * The operations on a shared map, counter, set or queue, as the node that owns it executes them. All four are a
 * `Collection`, a map from keys to JSON strings, in which the empty string means that a key has no value.
 */
import { ClusterError } from '../../base/errors.ts';
import type { Collection, RecordWrite } from './collection.ts';
import { deletesMax, type SharedRequest, sumOf } from './shared-wire.ts';

/** Result of an operation. `answer` is JSON, or empty if there is no value. `writes` are the changes to store. */
export interface OperationResult {
  readonly answer: string;
  readonly writes?: readonly RecordWrite[];
}

type OperationName = Exclude<SharedRequest['operation'], 'follow' | 'await-item' | 'is-partial'>;
type Operation = (collection: Collection, request: Required<SharedRequest>, nowMs: number) => OperationResult;

/** The operations that need nothing but their collection. `OwnedSlot` handles the others. */
export const operations: Readonly<Record<OperationName, Operation>> = {
  get: (collection, { key }, nowMs) => ({ answer: collection.read(key, nowMs) }),
  size: ({ entries }) => ({ answer: String(entries.size) }),
  set: (collection, { key, value, durationMs }, nowMs) => {
    const isNew = collection.read(key, nowMs) === '';
    return { answer: String(isNew), writes: [collection.set(key, value, durationMs, nowMs)] };
  },
  'set-if-absent': (collection, request, nowMs) =>
    collection.read(request.key, nowMs) === '' ? operations.set(collection, request, nowMs) : { answer: 'false' },
  delete: (collection, { key }, nowMs) =>
    collection.read(key, nowMs) === '' ? { answer: 'false' } : { answer: 'true', writes: [collection.delete(key)] },
  // Deletes only one batch, and returns how many entries remain. The caller repeats it.
  clear: (collection) => {
    const writes = deleteSome(collection, collection.entries.keys());
    return { answer: String(collection.entries.size), writes };
  },
  take: (collection) => {
    const entry = collection.nextOldest();
    return entry === undefined ? { answer: '' } : { answer: entry.value, writes: [collection.delete(entry.key)] };
  },
  // A counter is the sum of its entries. The owner adds only to the entry whose key is `loadId`, an id that is new each
  // time a node loads the collection. During a network partition each side has its own owner, and so its own entry, and
  // the additions of both sides count afterwards.
  add: (collection, { value }, nowMs) => {
    const { loadId, entries } = collection;
    const amount = Number(value);
    const total = sumOf(entries) + amount;
    if (amount === 0) return { answer: String(total) };
    const ownerSum = Number(collection.read(loadId, nowMs)) + amount;
    if (!Number.isSafeInteger(total) || !Number.isSafeInteger(ownerSum)) {
      throw new ClusterError('too-large', `the shared ${collection.id} would pass 2^53`);
    }
    return { answer: String(total), writes: [collection.set(loadId, String(ownerSum), 0, nowMs)] };
  },
};

/** Deletes as many of the keys as fit into one write. */
export function deleteSome(collection: Collection, keys: Iterable<string>): readonly RecordWrite[] {
  const writes: RecordWrite[] = [];
  for (const key of keys) if (writes.push(collection.delete(key)) === deletesMax) break;
  return writes;
}
