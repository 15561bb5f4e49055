import type { BusEvent } from '../api.js';
import { type MarkedValue, markOf } from './bus-checker.js';

/** A member of a group, as the checker sees it. */
export interface CheckedMember {
  readonly node: string;
  /** Events that it reported as dropped. */
  dropped(): number;
  /** Events of a life that it was told are lost on the way to it. */
  gapOf(life: string): number;
}

/**
 * Watches one group from outside. Each event reaches at most one member. If it reached none, a report must explain it
 * (a drop, a receipt, a gap, an unknown or refused delivery), or the crash of a member or of the publisher.
 */
export class GroupChecker {
  readonly faults: string[] = [];
  readonly name: string;
  readonly #events = new Map<string, GroupEvent>();
  readonly #deaths: number[] = [];
  readonly #publisherDeaths = new Map<string, number>();
  readonly #members = new Set<CheckedMember>();
  delivered = 0;

  constructor(name: string) {
    this.name = name;
  }

  add(member: CheckedMember): void {
    this.#members.add(member);
  }

  /**
   * Notes that a member's process was killed, so that its events are unknown. A member that stops in order reports
   * everything.
   */
  died(atMs: number): void {
    this.#deaths.push(atMs);
  }

  /** Notes that a publisher was killed, with the events that it had not sent. */
  publisherDied(life: string, atMs: number): void {
    this.#publisherDeaths.set(life, atMs);
  }

  /** Notes that an event for the group is about to be published. */
  willPublish(value: MarkedValue, atMs: number): void {
    this.#events.set(markOf(value), { life: value.life, atMs, gotBy: [], isPromised: false });
  }

  /** Notes that, by the receipt, a member was chosen and nothing was dropped. */
  promised(value: MarkedValue): void {
    const event = this.#events.get(markOf(value));
    if (event !== undefined) event.isPromised = true;
  }

  got(member: CheckedMember, event: BusEvent): void {
    this.delivered += 1;
    const mark = markOf(event.value as MarkedValue);
    const known = this.#events.get(mark);
    if (known === undefined) {
      this.faults.push(`group ${this.name} got ${mark}, which was never published`);
      return;
    }
    known.gotBy.push(member.node);
    if (known.gotBy.length > 1) this.faults.push(`group ${this.name} got ${mark} at ${known.gotBy.join(' and ')}`);
  }

  /**
   * Checks the events that no member got. `told` returns how many events of a life were reported as lost, for any
   * receiver.
   */
  judge(told: (life: string) => number): void {
    const missing = new Map<string, number>();
    for (const event of this.#events.values()) {
      if (!event.isPromised || event.gotBy.length > 0 || this.#isExcused(event)) continue;
      missing.set(event.life, (missing.get(event.life) ?? 0) + 1);
    }
    let dropped = 0;
    for (const member of this.#members) dropped += member.dropped();
    for (const [life, count] of missing) {
      let gaps = 0;
      for (const member of this.#members) gaps += member.gapOf(life);
      if (count <= told(life) + dropped + gaps) continue;
      const excuses = `told of ${told(life)}, ${dropped} dropped, ${gaps} in gaps`;
      this.faults.push(`group ${this.name} lacks ${count} events of ${life}, ${excuses}`);
    }
  }

  #isExcused(event: GroupEvent): boolean {
    const publisherDeath = this.#publisherDeaths.get(event.life);
    const deaths = publisherDeath === undefined ? this.#deaths : [...this.#deaths, publisherDeath];
    return deaths.some((atMs) => atMs >= event.atMs && atMs <= event.atMs + excuseMs);
  }
}

interface GroupEvent {
  readonly life: string;
  readonly atMs: number;
  readonly gotBy: string[];
  isPromised: boolean;
}

/** Longer than any event waits for a link in these runs. */
const excuseMs = 30_000;
