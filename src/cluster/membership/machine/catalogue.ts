import { hashText } from '../../../base/hash.ts';
import { must } from '../../../base/assert.ts';

/**
 * One generation of a member: its description of itself during one epoch, which is one run of its process. Only the
 * member changes it.
 */
export interface MemberGeneration {
  readonly name: string;
  readonly epoch: number;
  /** `host:port`. */
  readonly address: string;
  readonly wireMin: number;
  readonly wireMax: number;
  /**
   * The member's incarnation (its update counter within the epoch) that last changed the metadata. 0 if there was never
   * any.
   */
  readonly metadataVersion: number;
  readonly metadataHash: number;
  readonly metadataBytes: number;
}

/**
 * Interns member names and generations (`MemberGeneration`) as numbers. A member table stores these numbers in typed
 * arrays, 13 bytes per member, and looks up the rest here. Nodes that are simulated in one process share one catalogue,
 * which is how 10,000 of them fit into memory.
 *
 * A slot is the number of a name, and a generation number identifies one `MemberGeneration`. Both are reference-counted
 * and reused.
 */
export class MemberCatalogue {
  readonly #slots = new Map<string, number>();
  readonly #names: string[] = [];
  readonly #hashes: number[] = [];
  readonly #slotRefCounts: number[] = [];
  /** The most recently created generation number of each slot, or 0. */
  readonly #latestGenerations: number[] = [];
  readonly #freeSlots: number[] = [];
  /** By generation number. The number 0 is reserved for "none". */
  readonly #generations: (MemberGeneration | undefined)[] = [undefined];
  readonly #generationRefCounts: number[] = [0];
  readonly #freeGenerations: number[] = [];

  /** One more than the largest slot in use. */
  get capacity(): number {
    return this.#names.length;
  }

  /** The slot of a name, or -1. */
  findSlot(name: string): number {
    return this.#slots.get(name) ?? -1;
  }

  nameOf(slot: number): string {
    return this.#names[slot] ?? '';
  }

  /** A hash of the name, equal on every node. */
  hashOf(slot: number): number {
    return this.#hashes[slot] ?? 0;
  }

  /** Adds a reference to the slot of a name, creating the slot if needed. */
  retainSlot(name: string): number {
    const existingSlot = this.#slots.get(name);
    if (existingSlot !== undefined) {
      this.#slotRefCounts[existingSlot] = (this.#slotRefCounts[existingSlot] ?? 0) + 1;
      return existingSlot;
    }
    const slot = this.#freeSlots.pop() ?? this.#names.length;
    this.#slots.set(name, slot);
    this.#names[slot] = name;
    this.#hashes[slot] = hashText(name);
    this.#slotRefCounts[slot] = 1;
    this.#latestGenerations[slot] = 0;
    return slot;
  }

  releaseSlot(slot: number): void {
    const uses = (this.#slotRefCounts[slot] ?? 0) - 1;
    this.#slotRefCounts[slot] = uses;
    if (uses > 0) return;
    this.#slots.delete(this.nameOf(slot));
    this.#names[slot] = '';
    this.#freeSlots.push(slot);
  }

  generationOf(generation: number): MemberGeneration {
    return must(this.#generations[generation], 'a life that is in use');
  }

  /**
   * Adds a reference to a generation and returns its number. A description equal to the slot's latest one shares its
   * number.
   */
  retainGeneration(slot: number, generation: MemberGeneration): number {
    const latest = this.#latestGenerations[slot] ?? 0;
    const latestGeneration = this.#generations[latest];
    if (latestGeneration !== undefined && isSameGeneration(latestGeneration, generation)) {
      this.#generationRefCounts[latest] = (this.#generationRefCounts[latest] ?? 0) + 1;
      return latest;
    }
    const number = this.#freeGenerations.pop() ?? this.#generations.length;
    this.#generations[number] = generation;
    this.#generationRefCounts[number] = 1;
    this.#latestGenerations[slot] = number;
    return number;
  }

  /** Adds a reference to a slot and a generation that another table already holds. Used when a table is cloned. */
  retainBoth(slot: number, generation: number): void {
    this.#slotRefCounts[slot] = (this.#slotRefCounts[slot] ?? 0) + 1;
    this.#generationRefCounts[generation] = (this.#generationRefCounts[generation] ?? 0) + 1;
  }

  releaseGeneration(generation: number): void {
    const uses = (this.#generationRefCounts[generation] ?? 0) - 1;
    this.#generationRefCounts[generation] = uses;
    if (uses > 0) return;
    this.#generations[generation] = undefined;
    this.#freeGenerations.push(generation);
  }
}

/** Returns true if two descriptions are equal. */
export function isSameGeneration(left: MemberGeneration, right: MemberGeneration): boolean {
  return (
    left.epoch === right.epoch &&
    left.name === right.name &&
    left.address === right.address &&
    left.wireMin === right.wireMin &&
    left.wireMax === right.wireMax &&
    left.metadataVersion === right.metadataVersion &&
    left.metadataHash === right.metadataHash &&
    left.metadataBytes === right.metadataBytes
  );
}
