import type { BridgeFailure, BridgeMessage } from '../../api/bridge.js';

/** So many keys that fail without a success between them point at the table. */
const keysMax = 3;

/**
 * A database says the same of one wrong value and of a new constraint that no row meets. One device with wrong values must not wait for a witness,
 * which may never come. But if several fail and none passes, their messages are kept until one does.
 */
export class RefusedKeys {
  /** By forward: the keys that were refused since its last success. */
  readonly #keys = new Map<number, Set<string>>();

  /** Takes the result of a batch, and returns it with `needsWitness` where the table may be at fault. */
  judge(batch: readonly BridgeMessage[], failures: readonly BridgeFailure[]): readonly BridgeFailure[] {
    if (failures.length === 0 && this.#keys.size === 0) return failures;
    const kinds = new Map(failures.map(({ index, kind }) => [index, kind]));
    for (const [index, { route, key }] of batch.entries()) {
      const keys = this.#keys.get(route) ?? new Set<string>();
      if (kinds.get(index) === 'refused' && keys.size < keysMax) this.#keys.set(route, keys.add(key));
    }
    for (const [index, { route }] of batch.entries()) if (!kinds.has(index)) this.#keys.delete(route);
    const isDoubtful = ({ index, kind }: BridgeFailure): boolean =>
      kind === 'refused' && this.#keys.get(batch[index]?.route ?? -1)?.size === keysMax;
    return failures.map((failure) => (isDoubtful(failure) ? { ...failure, needsWitness: true } : failure));
  }
}
