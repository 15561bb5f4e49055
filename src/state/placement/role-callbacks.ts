import { sameBytes } from '../../base/bytes.ts';
import type { Logger } from '../../base/logger.ts';
import type { PlacementRole, RecordSide } from './api.ts';
import { mergeResponses, internalKeyPrefix } from './stored-responses.ts';
import { checkValue } from './slot-changes.ts';

/**
 * Calls the callbacks that a user of placement has defined in its `PlacementRole`: `loaded` and `released` when this
 * node gains or loses a slot (a group of keys), and `merge` for a record that was changed on several sides of a
 * partition. An error in them is logged, and never reaches the state machine.
 */
export class RoleCallbacks {
  role: PlacementRole;
  readonly #logger: Logger;
  readonly #onChangesDropped: () => void;

  /** `onChangesDropped` is called for each record of which a merge discarded changes. */
  constructor(role: PlacementRole, logger: Logger, onChangesDropped: () => void) {
    this.#onChangesDropped = onChangesDropped;
    this.role = role;
    this.#logger = logger;
  }

  loaded(slot: number): void {
    try {
      this.role.loaded?.(slot);
    } catch (error) {
      this.#logger.error('a role failed to load a slot', { role: this.role.name, slot, error });
    }
  }

  released(slot: number, reason: 'handed-over' | 'lost'): void {
    try {
      this.role.released?.(slot, reason);
    } catch (error) {
      this.#logger.error('a role failed to release a slot', { role: this.role.name, slot, error });
    }
  }

  /**
   * Chooses the value of a conflicting record. `sides` has its versions, the preferred one first. Placement's internal
   * records, which hold stored responses, are not shown to the role.
   */
  merge(key: string, sides: readonly RecordSide[]): Uint8Array | undefined {
    if (key.startsWith(internalKeyPrefix)) return mergeResponses(sides);
    if (this.role.merge === undefined) return this.#keepFirst(sides);
    try {
      const value = this.role.merge(key, sides, this.#onChangesDropped);
      checkValue(key, value);
      return value;
    } catch (error) {
      this.#logger.error('a role failed to merge a record, so the first side stays', {
        role: this.role.name,
        key,
        error,
      });
      return this.#keepFirst(sides);
    }
  }

  #keepFirst([first, ...others]: readonly RecordSide[]): Uint8Array | undefined {
    if (first !== undefined && others.some(({ value }) => !sameBytes(value, first.value))) this.#onChangesDropped();
    return first?.value;
  }
}
