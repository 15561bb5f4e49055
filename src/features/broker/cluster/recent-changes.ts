import { hashBytes } from '../../../base/hash.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import type { Qos } from '../../../io/mqtt/machine/packets.ts';

/** A message with the retain flag, without its payload. */
export interface RetainedChange {
  readonly topic: string;
  /** The hash of the payload. */
  readonly hash: number;
  readonly qos: Qos;
  /** A time on this node's monotonic clock. */
  readonly at: number;
}

/**
 * The last change of each recently changed retained topic. It has two generations, and drops the older one when the
 * newer one is full.
 */
export class RecentChanges {
  /** The time of the newest change that may have been dropped. */
  droppedUntil = Number.NEGATIVE_INFINITY;
  #newer = new Map<string, RetainedChange>();
  #older = new Map<string, RetainedChange>();
  #newerBytes = 0;
  #olderUntil = Number.NEGATIVE_INFINITY;

  add({ topic, payload, qos }: Message, at: number): void {
    const { size } = this.#newer;
    if (this.#newer.set(topic, { topic, hash: hashBytes(payload), qos, at }).size === size) return;
    this.#older.delete(topic);
    this.#newerBytes += changeBytes + 2 * topic.length;
    if (this.#newerBytes < generationBytesMax) return;
    this.droppedUntil = this.#olderUntil;
    this.#olderUntil = at;
    this.#older = this.#newer;
    this.#newer = new Map();
    this.#newerBytes = 0;
  }

  find(topic: string): RetainedChange | undefined {
    return this.#newer.get(topic) ?? this.#older.get(topic);
  }

  listSince(since: number): RetainedChange[] {
    return [...this.#older.values(), ...this.#newer.values()].filter(({ at }) => at >= since);
  }
}

/** Estimated memory of a change without its topic. */
const changeBytes = 128;
/** Enough for 20,000 topics of 40 characters. */
const generationBytesMax = 4 * 1024 * 1024;
