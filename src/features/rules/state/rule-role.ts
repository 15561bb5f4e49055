/**
 * How a stateful rule uses *placement*, the cluster's replicated store for small state. A *role* is one named set of
 * records in it, and is divided into *slots* that each have one owner node. The state of each key of the rule, such as
 * a device, is a record under that key. The rule's other records are distinguished by a control character at the start
 * of their key.
 */
import { ClusterError } from '../../../base/errors.ts';
import { isWellFormed } from '../../../base/text.ts';
import { recordVersion } from '../machine/key-record.ts';
import type { Codec } from '../../../io/codec/api.ts';
import type { KeyCall, PlacedRole, PlacementRole } from '../../../state/placement/api.ts';

/**
 * The subset of placement that a rule uses: `placed` for the slots on this node, and `call` to reach the owner of a
 * key.
 */
export interface RuleRole {
  readonly placed: Pick<
    PlacedRole,
    | 'slots'
    | 'slotOf'
    | 'isStrict'
    | 'isLastToStop'
    | 'isUnwritable'
    | 'isServing'
    | 'isBehind'
    | 'isPartial'
    | 'read'
    | 'records'
    | 'writeSlot'
    | 'leave'
    | 'erase'
  >;
  call(request: Omit<KeyCall, 'role'>): Promise<Uint8Array>;
}

/** A change of a record. A `value` of `undefined` deletes it. */
export interface SlotChange {
  readonly key: string;
  readonly value: Uint8Array | undefined;
}

/** Key prefix of the record of an output that waits for its actions. */
export const outputMark = '\u0001';
/** Key prefix of the record of a topic's latest value. */
export const latestMark = '\u0002';

/** Key prefix of a record with event ids. It extends `latestMark`, because no topic begins with `#`. */
export const seenMark = '\u0002#';

/** True for a valid result of `each`. Keys with one of the reserved prefixes are not valid. */
export function isStateKey(key: string): boolean {
  return key.length <= 256 && key.charCodeAt(0) > 2 && isWellFormed(key);
}

/** Throws `invalid-value` unless `isStateKey`. */
export function checkKey(key: string): string {
  if (isStateKey(key)) return key;
  throw new ClusterError(
    'invalid-value',
    'the key of a rule has 1 to 256 characters, and does not begin with a control character',
  );
}

/** Encodes a list of values, preceded by the format version. Throws `invalid-value`. */
export function writeList(codec: Codec, list: readonly unknown[]): Uint8Array {
  return codec.encode([recordVersion, ...list]);
}

/** Decodes a list that `writeList` encoded on a member of the cluster. Throws `invalid-value`. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the version stands for the form, which the caller knows
export function readList<List extends readonly unknown[]>(codec: Codec, bytes: Uint8Array): List {
  const list = codec.decode(bytes);
  if (!Array.isArray(list) || list.shift() !== recordVersion) {
    throw new ClusterError('invalid-value', 'a record of a rule is damaged, or a later release wrote it');
  }
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- see above
  return list as unknown as List;
}

/** Creates a role with one in-memory slot, for use without a cluster, such as in a dry run. */
export function createLocalRole(role: PlacementRole): RuleRole {
  const records = new Map<string, Uint8Array>();
  const writeSlot: PlacedRole['writeSlot'] = async (_slot, changes) => {
    for (const { key, value } of changes) {
      if (value === undefined) records.delete(key);
      else records.set(key, value);
    }
    return { copies: 1 };
  };
  const end = async (): Promise<void> => role.released?.(0, 'handed-over');
  role.loaded?.(0);
  return {
    placed: {
      slots: 1,
      slotOf: () => 0,
      isStrict: false,
      isServing: () => true,
      isPartial: () => false,
      read: (key) => records.get(key),
      records: () => records,
      writeSlot,
      leave: end,
      erase: end,
    },
    call: async ({ key, body }) => {
      const result = role.handle({ key, slot: 0, body, from: '', remainingMs: Infinity });
      const { answer, others = [], confirmed } = result instanceof Promise ? await result : result;
      await writeSlot(0, others);
      confirmed?.();
      return answer;
    },
  };
}
