import { Ticker } from '../../base/time/ticker.ts';
import type { PlacedRole, Placement, PlacementRole } from '../../state/placement/api.ts';
import { OwnedSlot, type OwnerDeps } from './owned-slot.ts';
import { mergeRecords } from './shared-record.ts';
import { bytesToRequest, roleName } from './shared-wire.ts';

const slotCount = 64;
const tickMs = 100;
/** Interval of the ticker, instead of `tickMs`, while no slot has long polls or expiring entries. */
const idleTickMs = 1000;

/**
 * The server side of shared maps, counters, sets and queues. The collections are hashed by name into *slots*, and
 * *placement*, the cluster's replicated store for small state, assigns each slot to one node. This class registers with
 * placement, serves calls for the slots of this node, and deletes their expired entries.
 */
export class SharedOwner {
  readonly #deps: OwnerDeps;
  readonly #role: PlacedRole;
  readonly #slots = new Map<number, OwnedSlot>();
  readonly #ticker: Ticker;
  #isStopping = false;

  constructor(placement: Placement, role: Pick<PlacementRole, 'abandoned'>, deps: OwnerDeps) {
    this.#deps = deps;
    this.#ticker = new Ticker(deps.clock, {
      tickMs,
      tick: () => this.#tick(),
      idlePeriodMs: () => ([...this.#slots.values()].every(({ isIdle }) => isIdle) ? idleTickMs : undefined),
    });
    // A *role* is one kind of data in placement. Placement calls `merge` for a key that both sides of a network
    // partition have written, and `loaded` or `released` when this node gains or loses a slot. Both discard the cached
    // slot, which is rebuilt from its records when it is next needed.
    this.#role = placement.join({
      name: roleName,
      slots: slotCount,
      // Maps and queues cannot merge without loss, and a counter would repeat its values.
      strict: 'default',
      onDataNodes: 'joined',
      ...role,
      handle: ({ slot, key, body }) => {
        this.#ticker.wake();
        return this.#getOrLoad(slot).handle(key, bytesToRequest(body));
      },
      merge: (_key, sides, dropped) => mergeRecords(sides, dropped),
      loaded: (slot) => this.#evict(slot),
      released: (slot) => this.#evict(slot),
    });
    this.#ticker.start();
    this.#tick();
  }

  /**
   * Prepares the shutdown. Placement hands the slots over afterwards. The ticker runs until then, because it completes
   * the long polls.
   */
  stop(): void {
    this.#isStopping = true;
  }

  #getOrLoad(slot: number): OwnedSlot {
    const owned = this.#slots.get(slot) ?? new OwnedSlot(this.#role, slot, this.#deps);
    this.#slots.set(slot, owned);
    return owned;
  }

  #evict(slot: number): void {
    this.#ticker.wake();
    this.#slots.get(slot)?.wakeAll();
    this.#slots.delete(slot);
  }

  #tick(): void {
    if (this.#isStopping && this.#slots.size === 0) {
      this.#ticker.stop();
      return;
    }
    for (const slot of this.#role.owned()) {
      if (this.#slots.get(slot)?.isIdle === true) continue;
      // An owned slot that is not being served may be in a handover, which waits for its long polls to complete.
      if (this.#role.isServing(slot)) this.#sweep(slot);
      else this.#slots.get(slot)?.wakeAll();
    }
  }

  #sweep(slot: number): void {
    const writes = this.#getOrLoad(slot).sweep();
    if (writes.length === 0) return;
    this.#role.writeSlot(slot, writes).catch((error: unknown) => {
      this.#deps.logger.debug('expired entries were not deleted, so their slot is read again', { slot, error });
      this.#evict(slot);
    });
  }
}
