import type { Clock } from '../../base/clock.ts';
import type { SlotState } from './machine/slot-state.ts';
import type { SharedTable } from '../../cluster/table/api.ts';
import {
  methodsKey,
  ownedKey,
  roleKey,
  type RolePhase,
  type RoleRow,
  type RoleStance,
  slotsPerRow,
  stanceToFlags,
  writeCounters,
  writeMethods,
  writeRoleRow,
} from './placement-rows.ts';

/**
 * Publishes this node's state in one role (one kind of keys) in the shared table `placement`, from which the other
 * nodes learn where to send calls and who can take keys over. One row has the node's phase and settings, and one its
 * methods.
 *
 * Further rows list the slots (groups of keys) that it owns, `slotsPerRow` to a row. Each slot has the counter of the
 * owner's term, or 0 if this node does not own it.
 */
export class OwnRows {
  readonly #role: string;
  readonly #table: SharedTable;
  readonly #clock: Clock;
  readonly #slots: readonly SlotState[];
  /** Indexes of the rows of owned slots that must be rewritten at the end of this turn. */
  readonly #changedRows = new Set<number>();
  #roleRow: RoleRow;
  #isRemoved = false;

  constructor(
    role: string,
    row: RoleRow,
    parts: { readonly table: SharedTable; readonly clock: Clock; readonly slots: readonly SlotState[] },
  ) {
    this.#role = role;
    this.#roleRow = row;
    this.#table = parts.table;
    this.#clock = parts.clock;
    this.#slots = parts.slots;
    this.setPhase(row.phase);
  }

  get phase(): RolePhase {
    return this.#roleRow.phase;
  }

  /**
   * Publishes the whole row with this phase (`new`, `settled` or `leaving`). The other setters call it to publish their
   * changes.
   */
  setPhase(phase: RolePhase): void {
    this.#roleRow = { ...this.#roleRow, phase };
    this.#table.set(roleKey(this.#role), writeRoleRow(this.#roleRow));
  }

  setMethods(methods: readonly string[]): void {
    this.#table.set(methodsKey(this.#role), writeMethods(methods));
  }

  /** Publishes whether this node's disk is failing. */
  setFailing(isFailing: boolean): void {
    if (isFailing === (this.#roleRow.isFailing === true)) return;
    this.#roleRow = { ...this.#roleRow, isFailing };
    this.setPhase(this.#roleRow.phase);
  }

  /**
   * Publishes whether the role is now *strict* on this node, that is, records its owners in the registry. `stance` has
   * the mode that this node requests, and its other status flags.
   */
  setMode(strict: boolean, stance: RoleStance): void {
    if (strict === this.#roleRow.strict && isSameStance(stance, this.#roleRow.stance)) return;
    this.#roleRow = { ...this.#roleRow, strict, stance };
    this.setPhase(this.#roleRow.phase);
  }

  /** Called when this node gains or loses a slot. The changes of one turn of the event loop are published together. */
  slotChanged(slot: number): void {
    if (this.#changedRows.size === 0) this.#clock.afterTurn(() => this.publishOwned());
    this.#changedRows.add(Math.floor(slot / slotsPerRow));
  }

  remove(): void {
    this.#isRemoved = true;
    this.#table.remove(roleKey(this.#role));
    this.#table.remove(methodsKey(this.#role));
    for (let part = 0; part * slotsPerRow < this.#slots.length; part += 1) {
      this.#table.remove(ownedKey(this.#role, part));
    }
  }

  /** Publishes the changes of the owned slots now, instead of at the end of the turn. */
  publishOwned(): void {
    const changed = [...this.#changedRows];
    this.#changedRows.clear();
    if (this.#isRemoved) return;
    for (const part of changed) {
      const slots = this.#slots.slice(part * slotsPerRow, (part + 1) * slotsPerRow);
      const counters = slots.map(({ ownership }) => ownership?.term.counter ?? 0);
      const key = ownedKey(this.#role, part);
      if (counters.every((counter) => counter === 0)) this.#table.remove(key);
      else this.#table.set(key, writeCounters(counters));
    }
  }
}

function isSameStance(left: RoleStance, right: RoleStance): boolean {
  return left.standing === right.standing && stanceToFlags(left) === stanceToFlags(right);
}
