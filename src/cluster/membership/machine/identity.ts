/**
 * This node's identity in the gossip protocol. A generation is one run of a node under its name, and is identified by
 * its epoch, which must be higher than that of every earlier run. The incarnation is a counter within one generation.
 * The node raises it to refute a suspicion or to announce new metadata, because an update with a higher incarnation
 * overrides earlier ones.
 */
import { hashBytes } from '../../../base/hash.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import type { Random } from '../../../base/random.ts';
import type { MemberGeneration } from './catalogue.ts';

/** The identity and metadata with which a node starts. */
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
 * Draws the epoch of a new generation. The high bits are the start time in milliseconds, or those of `lastEpoch` plus
 * one if that is larger. Ten random low bits distinguish two generations that start in the same millisecond.
 */
export function drawEpoch(wallMs: number, lastEpoch: number, random: Random): number {
  const base = Math.max(Math.floor(wallMs), Math.floor(lastEpoch / randomRange) + 1);
  return base * randomRange + random.below(randomRange);
}

/** Returns the wall time at which a generation has started. */
export function epochToStartMs(epoch: number): number {
  return Math.floor(epoch / randomRange);
}

/** Returns true if an epoch above this one can still be encoded. */
export function hasEpochAbove(epoch: number): boolean {
  return epoch <= Number.MAX_SAFE_INTEGER - randomRange * 2;
}

const randomRange = 1024;

/** This node's own generation and incarnation. Only this class changes them. */
export class SelfState {
  #generation: MemberGeneration;
  #incarnation = 0;
  #metadata: Uint8Array;
  #applicationMetadata: Uint8Array;

  constructor(identity: SwimIdentity) {
    const { name, epoch, address, wireMin, wireMax, metadata } = identity;
    const generation = {
      name,
      epoch,
      address,
      wireMin,
      wireMax,
      metadataVersion: 0,
      metadataHash: 0,
      metadataBytes: 0,
    };
    this.#generation = generation;
    this.#metadata = emptyBytes;
    this.#applicationMetadata = emptyBytes;
    if (metadata.length > 0) this.changeMetadata(metadata);
  }

  get life(): MemberGeneration {
    return this.#generation;
  }

  get incarnation(): number {
    return this.#incarnation;
  }

  /** The metadata that is sent to other nodes. */
  get metadata(): Uint8Array {
    return this.#metadata;
  }

  /** A separate copy of the metadata for the application, which may mutate it. */
  get shownMetadata(): Uint8Array {
    return this.#applicationMetadata;
  }

  /** Raises the incarnation above one that other nodes report. */
  raiseIncarnation(incarnation: number): void {
    this.#incarnation = Math.max(this.#incarnation, incarnation) + 1;
  }

  changeMetadata(metadata: Uint8Array): void {
    this.#incarnation += 1;
    this.#metadata = metadata.slice();
    this.#applicationMetadata = metadata.slice();
    this.#generation = {
      ...this.#generation,
      metadataVersion: this.#incarnation,
      metadataHash: hashBytes(metadata),
      metadataBytes: metadata.length,
    };
  }

  /** Starts a new generation with the same name and metadata, and resets the incarnation. */
  startNewGeneration(epoch: number): void {
    const hasMetadata = this.#generation.metadataVersion > 0;
    this.#incarnation = hasMetadata ? 1 : 0;
    this.#generation = { ...this.#generation, epoch, metadataVersion: this.#incarnation };
  }
}
