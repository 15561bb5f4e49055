import type { BridgeFailure, BridgeMessage } from '../../api/bridge.js';

/** So many keys, or so many messages, that fail without a success between them point at the table. */
const keysMax = 3;
const messagesMax = 10;

/** What a forward has had refused since its last success. */
interface Run {
  readonly keys: Set<string>;
  messages: number;
}

/**
 * A database says the same of one wrong value and of a new constraint that no row meets. One device with a wrong value must not wait for a witness,
 * which may never come. But if several messages fail and none passes, they are kept until one does.
 */
export class RefusedKeys {
  readonly #runs = new Map<number, Run>();

  /** Takes the result of a batch, and returns it with `needsWitness` where the table may be at fault. */
  judge(batch: readonly BridgeMessage[], failures: readonly BridgeFailure[]): readonly BridgeFailure[] {
    if (failures.length === 0 && this.#runs.size === 0) return failures;
    const kinds = new Map(failures.map(({ index, kind }) => [index, kind]));
    for (const [index, message] of batch.entries()) if (kinds.get(index) === 'refused') this.#count(message);
    for (const [index, { route }] of batch.entries()) if (!kinds.has(index)) this.#runs.delete(route);
    const isDoubtful = ({ index, kind }: BridgeFailure): boolean => {
      const run = kind === 'refused' ? this.#runs.get(batch[index]?.route ?? -1) : undefined;
      return run !== undefined && (run.keys.size === keysMax || run.messages >= messagesMax);
    };
    return failures.map((failure) => (isDoubtful(failure) ? { ...failure, needsWitness: true } : failure));
  }

  #count({ route, key }: BridgeMessage): void {
    const run = this.#runs.get(route) ?? { keys: new Set<string>(), messages: 0 };
    this.#runs.set(route, run);
    run.messages += 1;
    if (run.keys.size < keysMax) run.keys.add(key);
  }
}
