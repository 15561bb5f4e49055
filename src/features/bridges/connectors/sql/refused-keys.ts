import type { BridgeFailure, BridgeMessage } from '../../api/bridge.ts';

/** If this many keys, or `messagesMax` messages, fail without a success in between, the table is the likely cause. */
const keysMax = 3;
const messagesMax = 10;

/** The rejections of a forward since its last success. */
interface FailureStreak {
  readonly keys: Set<string>;
  messages: number;
}

/**
 * Decides whether an SQL bridge immediately moves the messages that the database rejects to the dead letters. A
 * database reports the same error for one bad value as for a new constraint that no row meets.
 *
 * A single device with a bad value must not wait for another message to succeed, which may never happen. But if several
 * messages fail and none succeeds, the table may be the cause. Their failures then get `needsWitness`, which keeps them
 * in the queue until another message succeeds. This is counted separately for each forward, the item of the bridge file
 * that writes one table. `route` is its index, and a message's `key` is usually its device.
 */
export class RefusedKeys {
  readonly #streaks = new Map<number, FailureStreak>();

  /**
   * Records the result of a batch, and returns its failures with `needsWitness` set where the table may be the cause.
   */
  classify(batch: readonly BridgeMessage[], failures: readonly BridgeFailure[]): readonly BridgeFailure[] {
    if (failures.length === 0 && this.#streaks.size === 0) return failures;
    const kinds = new Map(failures.map(({ index, kind }) => [index, kind]));
    for (const [index, message] of batch.entries()) if (kinds.get(index) === 'refused') this.#count(message);
    for (const [index, { route }] of batch.entries()) if (!kinds.has(index)) this.#streaks.delete(route);
    const isSuspect = ({ index, kind }: BridgeFailure): boolean => {
      const streak = kind === 'refused' ? this.#streaks.get(batch[index]?.route ?? -1) : undefined;
      return streak !== undefined && (streak.keys.size === keysMax || streak.messages >= messagesMax);
    };
    return failures.map((failure) => (isSuspect(failure) ? { ...failure, needsWitness: true } : failure));
  }

  #count({ route, key }: BridgeMessage): void {
    const streak = this.#streaks.get(route) ?? { keys: new Set<string>(), messages: 0 };
    this.#streaks.set(route, streak);
    streak.messages += 1;
    if (streak.keys.size < keysMax) streak.keys.add(key);
  }
}
