import type { RuleOverflow } from './event-forwarder.ts';
import type { KeyStore } from './key-store.ts';
import type { OwnedSlot } from './owned-slot.ts';

/** Number of keys without state that a slot remembers. Beyond it, all its keys without state wait. */
const unfitKeysMax = 256;

/**
 * Keeps the events of each key in order while a rule is full. An event whose key does not fit waits in a stream, the
 * *overflow* of the rule. The later events of that key must follow it there until the overflow has ended, even if they
 * fit by then. All other keys are served as usual.
 *
 * The owner of a slot remembers those keys in memory. If it has taken the slot over during the overflow, or they are
 * too many, it assumes that each key without state is one of them.
 */
export class OverflowKeys {
  readonly #overflow: RuleOverflow | undefined;
  readonly #store: Pick<KeyStore, 'find'>;
  readonly #keysMax: number;

  constructor(overflow: RuleOverflow | undefined, store: Pick<KeyStore, 'find'>, keysMax: number) {
    this.#overflow = overflow;
    this.#store = store;
    this.#keysMax = keysMax;
  }

  /** Forgets the keys of a slot if the rule has no overflow. */
  refresh(slot: OwnedSlot): void {
    if (this.#overflow?.hasOverflow !== false) return;
    slot.overflowKeys = undefined;
    slot.knowsOverflowKeys = true;
  }

  /** True if earlier events of a key may be in the overflow. */
  mustWait(slot: OwnedSlot, key: string): boolean {
    if (slot.knowsOverflowKeys && slot.overflowKeys === undefined) return false;
    this.refresh(slot);
    if (slot.overflowKeys?.has(key) === true) return true;
    return !slot.knowsOverflowKeys && this.#overflow?.hasOverflow === true && this.#store.find(slot, key) === undefined;
  }

  /** Call it for each event that goes to the overflow, and after each one that has come from there. */
  add(slot: OwnedSlot, key: string): void {
    const keys = (slot.overflowKeys ??= new Set());
    if (keys.has(key)) return;
    if (keys.size < (this.#store.find(slot, key) === undefined ? unfitKeysMax : this.#keysMax)) keys.add(key);
    else slot.knowsOverflowKeys = false;
  }
}
