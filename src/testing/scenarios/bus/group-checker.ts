import type { BusEvent } from '../../../cluster/bus/api.js';
import { type MarkedValue, markOf } from './bus-checker.js';

/** A member of a group, as the checker sees it. */
export interface CheckedMember {
  /** The life of its node, as `NODE@EPOCH`. */
  readonly life: string;
  /** Events that it reported as dropped. */
  dropped(): number;
  /** Events of a life that it was told are lost on the way to it. A gap without an end has no number, and does not count. */
  gapOf(life: string): number;
}

/** How many events one life reported as lost, or as unknown, on the way to another life. */
export type ToldLosses = (from: string, to: string) => number;

/**
 * Watches one group from outside. Each event reaches at most one member. If it reached none, a report about the
 * chosen node must explain it (a drop, a gap, an unknown or refused delivery), or a killed process held it. Each report and each held event
 * explains one loss. A process can hold only an event that is young, and that no later one has passed.
 */
export class GroupChecker {
  readonly faults: string[] = [];
  readonly name: string;
  readonly #events = new Map<string, GroupEvent>();
  readonly #members = new Set<CheckedMember>();
  /** By the life of the member. */
  readonly #queuedAtDeath = new Map<string, number>();
  readonly #nowMs: () => number;
  delivered = 0;

  constructor(name: string, nowMs: () => number) {
    this.name = name;
    this.#nowMs = nowMs;
  }

  add(member: CheckedMember): void {
    this.#members.add(member);
  }

  /** Notes that a member's process was killed with this many events in its queue. A member that shuts down gracefully reports everything. */
  died(member: CheckedMember, queued: number): void {
    this.#queuedAtDeath.set(member.life, queued);
    for (const from of new Set(Array.from(this.#events.values(), ({ life }) => life))) {
      for (const event of this.#listWaiting(from, member.life)) event.mayBeQueued = true;
    }
  }

  /** Notes that a publisher was killed while another life had not acknowledged this many of its events. */
  publisherDied(life: string, to: string, inFlight: number): void {
    // A lane keeps the order, so the events in flight are the last ones.
    for (const event of this.#listWaiting(life, to).toReversed().slice(0, inFlight)) event.diedWithPublisher = true;
  }

  /** Notes that an event for the group is about to be published. */
  willPublish(value: MarkedValue): void {
    this.#events.set(markOf(value), {
      life: value.life,
      atMs: this.#nowMs(),
      gotBy: [],
      promisedTo: undefined,
      diedWithPublisher: false,
      mayBeQueued: false,
    });
  }

  /** Notes that a member in the life `to` was chosen, and that by the receipt nothing was dropped. */
  promised(value: MarkedValue, to: string): void {
    const event = this.#events.get(markOf(value));
    if (event !== undefined) event.promisedTo = to;
  }

  got(member: CheckedMember, event: BusEvent): void {
    this.delivered += 1;
    const mark = markOf(event.value as MarkedValue);
    const known = this.#events.get(mark);
    if (known === undefined) {
      this.faults.push(`group ${this.name} got ${mark}, which was never published`);
      return;
    }
    known.gotBy.push(member.life);
    if (known.gotBy.length > 1) this.faults.push(`group ${this.name} got ${mark} at ${known.gotBy.join(' and ')}`);
  }

  /** Checks the events that no member got. */
  judge(told: ToldLosses): void {
    const missing = [...this.#events.values()].filter((event) => event.gotBy.length === 0 && !event.diedWithPublisher);
    for (const to of new Set(missing.flatMap(({ promisedTo }) => promisedTo ?? []))) {
      const events = missing.filter(({ promisedTo }) => promisedTo === to);
      this.#judgeReceiver(to, events, told);
    }
  }

  /** The events that may still be on the way from one life to another, or in its queue. */
  #listWaiting(from: string, to: string): readonly GroupEvent[] {
    const events = [...this.#events.values()].filter(({ life, promisedTo }) => life === from && promisedTo === to);
    const lastGot = events.findLastIndex(({ gotBy }) => gotBy.includes(to));
    return events
      .slice(lastGot + 1)
      .filter(({ gotBy, atMs }) => gotBy.length === 0 && this.#nowMs() - atMs <= waitMaxMs);
  }

  #judgeReceiver(to: string, missing: readonly GroupEvent[], told: ToldLosses): void {
    const members = [...this.#members].filter(({ life }) => life === to);
    const sum = (read: (member: CheckedMember) => number): number =>
      members.reduce((total, member) => total + read(member), 0);
    // A queue does not say whose events it lost.
    let dropped = sum((member) => member.dropped());
    let queued = this.#queuedAtDeath.get(to) ?? 0;
    for (const from of new Set(missing.map(({ life }) => life))) {
      const events = missing.filter(({ life }) => life === from);
      const reported = told(from, to) + sum((member) => member.gapOf(from));
      const untold = Math.max(0, events.length - reported);
      const held = Math.min(untold, queued, events.filter(({ mayBeQueued }) => mayBeQueued).length);
      if (untold > held + dropped) {
        const known = `${reported} reported, ${held + dropped} lost in queues`;
        this.faults.push(`group ${this.name} lacks ${events.length} events of ${from} at ${to}: ${known}`);
      }
      queued -= held;
      dropped = Math.max(0, dropped - (untold - held));
    }
  }
}

interface GroupEvent {
  readonly life: string;
  readonly atMs: number;
  readonly gotBy: string[];
  promisedTo: string | undefined;
  diedWithPublisher: boolean;
  /** It may have been in the queue of its member when that was killed. */
  mayBeQueued: boolean;
}

/** Longer than any event waits for a link or in a queue in these runs. */
const waitMaxMs = 30_000;
