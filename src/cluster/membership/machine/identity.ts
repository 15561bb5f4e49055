import { hashBytes } from '../../../base/hash.js';
import { emptyBytes } from '../../../base/bytes.js';
import type { Random } from '../../../base/random.js';
import type { MemberLife } from './catalogue.js';

/** What a node says about itself at its start. */
export interface SwimIdentity {
  readonly name: string;
  readonly epoch: number;
  /** `host:port` where other nodes reach it. */
  readonly address: string;
  readonly wireMin: number;
  readonly wireMax: number;
  readonly metadata: Uint8Array;
}

/**
 * Draws the epoch of a new life: the start time, or the last known epoch plus one if that is larger. Ten random low
 * bits make two lives that start in the same millisecond differ.
 */
export function drawEpoch(wallMs: number, lastEpoch: number, random: Random): number {
  const base = Math.max(Math.floor(wallMs), Math.floor(lastEpoch / lowBits) + 1);
  return base * lowBits + random.below(lowBits);
}

/** Returns true if an epoch above this one can still be encoded. */
export function hasEpochAbove(epoch: number): boolean {
  return epoch <= Number.MAX_SAFE_INTEGER - lowBits * 2;
}

const lowBits = 1024;

/** This node's own life and incarnation. Nothing else changes them. */
export class SelfState {
  #life: MemberLife;
  #incarnation = 0;
  #metadata: Uint8Array;
  #shownMetadata: Uint8Array;

  constructor(identity: SwimIdentity) {
    const { name, epoch, address, wireMin, wireMax, metadata } = identity;
    const life = { name, epoch, address, wireMin, wireMax, metadataVersion: 0, metadataHash: 0, metadataBytes: 0 };
    this.#life = life;
    this.#metadata = emptyBytes;
    this.#shownMetadata = emptyBytes;
    if (metadata.length > 0) this.changeMetadata(metadata);
  }

  get life(): MemberLife {
    return this.#life;
  }

  get incarnation(): number {
    return this.#incarnation;
  }

  /** What other nodes get. */
  get metadata(): Uint8Array {
    return this.#metadata;
  }

  /** A copy for the program, which may change it. */
  get shownMetadata(): Uint8Array {
    return this.#shownMetadata;
  }

  /** Raises the incarnation above one that other nodes report. */
  raiseIncarnation(incarnation: number): void {
    this.#incarnation = Math.max(this.#incarnation, incarnation) + 1;
  }

  changeMetadata(metadata: Uint8Array): void {
    this.#incarnation += 1;
    this.#metadata = metadata.slice();
    this.#shownMetadata = metadata.slice();
    this.#life = {
      ...this.#life,
      metadataVersion: this.#incarnation,
      metadataHash: hashBytes(metadata),
      metadataBytes: metadata.length,
    };
  }

  /** Starts another life with the same name. */
  startNewLife(epoch: number): void {
    const hasMetadata = this.#life.metadataVersion > 0;
    this.#incarnation = hasMetadata ? 1 : 0;
    this.#life = { ...this.#life, epoch, metadataVersion: this.#incarnation };
  }
}
