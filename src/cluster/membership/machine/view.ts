import type { Member } from '../api.ts';
import type { MemberStates } from './member-states.ts';
import type { SwimParts } from './swim-parts.ts';

/**
 * Read-only view of the SWIM gossip state machine, for its driver. A slot is a member's index in the member table, or
 * -1 if the name is unknown. A generation is one run of a member, numbered by its epoch.
 */
export class SwimView {
  readonly #parts: SwimParts;
  readonly #memberStates: MemberStates;

  constructor(parts: SwimParts, memberStates: MemberStates) {
    this.#parts = parts;
    this.#memberStates = memberStates;
  }

  /** This node. */
  get self(): Member {
    return this.#memberStates.toMember(this.#parts.table.findSlot(this.#parts.self.life.name));
  }

  get ownEpoch(): number {
    return this.#parts.self.life.epoch;
  }

  /** All members that are alive or suspect, including this node. Each call creates a new list. */
  members(): Member[] {
    const { table } = this.#parts;
    const members: Member[] = [];
    for (let slot = 0; slot < table.capacity; slot += 1) {
      if (table.isLive(slot)) members.push(this.#memberStates.toMember(slot));
    }
    return members;
  }

  findMember(name: string): Member | undefined {
    const slot = this.#parts.table.findSlot(name);
    return slot >= 0 && this.#parts.table.isLive(slot) ? this.#memberStates.toMember(slot) : undefined;
  }

  /** The highest epoch of a name that is no longer a member. 0 if the name is unknown, or is a member now. */
  findLastEpoch(name: string): number {
    const { table, lastEpochs } = this.#parts;
    const slot = table.findSlot(name);
    if (slot < 0) return lastEpochs.find(name);
    return table.isLive(slot) ? 0 : table.generationOf(slot).epoch;
  }

  /** Returns true if an alive member has this address. Scans all members, so use it rarely. */
  isMemberAt(address: string): boolean {
    const { table, isSameAddress: isAt } = this.#parts;
    for (let slot = 0; slot < table.capacity; slot += 1) {
      if (table.isAlive(slot) && isAt(table.generationOf(slot).address, address)) return true;
    }
    return false;
  }

  /** True if nothing is received from two or more peers while timers run on time. */
  get isDeaf(): boolean {
    return this.#parts.table.liveCount >= 3 && this.#parts.contactCheck.isDeaf;
  }

  /** Number of members that are alive or suspect, including this node. */
  get liveCount(): number {
    return this.#parts.table.liveCount;
  }

  get suspectCount(): number {
    return this.#parts.table.suspectCount;
  }

  /** Number of members that failed or left and are still remembered. */
  get goneCount(): number {
    return this.#parts.table.goneCount;
  }

  /** Hash of the live members. Equal tables have equal hashes. */
  get tableHash(): number {
    return this.#parts.table.hash;
  }

  /** This node's estimate of its own reliability: 0 is healthy, and higher is worse. */
  get healthScore(): number {
    return this.#parts.health.score;
  }

  /** Number of updates in the gossip queue. */
  get updateCount(): number {
    return this.#parts.updateQueue.size;
  }
}
