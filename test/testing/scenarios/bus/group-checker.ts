import type { BusEvent } from '../../../../src/cluster/bus/api.ts';
import type { BusLinkInfo } from '../../../../src/cluster/bus/link-info.ts';
import { type MarkedValue, eventIdOf } from './bus-checker.ts';

/** A member of a group, as the checker sees it. */
export interface CheckedMember {
  /** Identifies the process of the member's node, as `NODE@EPOCH`. */
  readonly generation: string;
  /** Number of events that the member reported as dropped. */
  dropped(): number;
  /**
   * Number of events from the given publisher process that the member's gaps reported as lost. An open-ended gap has no
   * count and is ignored.
   */
  countLostInGaps(publisher: string): number;
}

/**
 * Returns how many events the process `from` reported as lost, or as of unknown outcome, on the way to the process
 * `to`.
 */
export type ReportedLosses = (from: string, to: string) => number;

/**
 * Checks the deliveries to one subscription group in a simulation. A group is a set of subscriptions, its members, of
 * which the publisher chooses one for each event. Each process of a node, from its start to its end, is identified by a
 * string `NODE@EPOCH`.
 *
 * Each event must reach at most one member. If it reached none, the loss must be explained: either by a report about
 * the chosen node (a drop, a gap, an unknown or refused delivery), or because a killed process held the event. Each
 * report and each held event explains one loss. A killed process can have held an event only if the event is recent,
 * and no later event from the same publisher to the same process was delivered.
 *
 * An unacknowledged event stays recent while its link is down. The publisher retains it until it declares the receiver
 * failed, and an isolated node defers that verdict, because its own network is the likely cause.
 */
export class GroupChecker {
  readonly violations: string[] = [];
  readonly name: string;
  readonly #events = new Map<string, GroupEvent>();
  readonly #members = new Set<CheckedMember>();
  /** Queue length of each killed member at the time of the kill, by its process. */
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

  /**
   * Records that a member's process was killed with `queued` events in its queue. A graceful shutdown needs no such
   * call, because it reports all drops.
   */
  memberDied(member: CheckedMember, queued: number): void {
    this.#queuedAtDeath.set(member.generation, queued);
    for (const from of new Set(Array.from(this.#events.values(), ({ generation: life }) => life))) {
      for (const event of this.#listPending(from, member.generation)) event.mayBeQueued = true;
    }
  }

  /** Records the current state of the link from the process `from` to the process `to`. */
  recordLink(from: string, to: string, { linked, inFlight }: Pick<BusLinkInfo, 'linked' | 'inFlight'>): void {
    for (const event of this.#listSent(from, to)) {
      if (inFlight === 0) event.hasLeftPublisher = true;
      if (!linked && !event.hasLeftPublisher) event.waitingSinceMs = this.#nowMs();
    }
  }

  /** Records that a publisher was killed while the process `to` had not yet acknowledged `inFlight` of its events. */
  publisherDied(publisher: string, to: string, inFlight: number): void {
    // Events between two nodes stay in order, so those in flight are the most recent ones.
    for (const event of this.#listPending(publisher, to).toReversed().slice(0, inFlight)) {
      event.diedWithPublisher = !event.hasLeftPublisher;
    }
  }

  /** Records that an event for the group is about to be published. */
  willPublish(value: MarkedValue): void {
    this.#events.set(eventIdOf(value), {
      generation: value.life,
      waitingSinceMs: this.#nowMs(),
      deliveredTo: [],
      sentTo: undefined,
      hasLeftPublisher: false,
      diedWithPublisher: false,
      mayBeQueued: false,
    });
  }

  /** Records that the publish receipt chose a member in the process `to`, and reported no drop. */
  recordSentTo(value: MarkedValue, to: string): void {
    const event = this.#events.get(eventIdOf(value));
    if (event !== undefined) event.sentTo = to;
  }

  recordDelivery(member: CheckedMember, event: BusEvent): void {
    this.delivered += 1;
    const eventId = eventIdOf(event.value as MarkedValue);
    const published = this.#events.get(eventId);
    if (published === undefined) {
      this.violations.push(`group ${this.name} got ${eventId}, which was never published`);
      return;
    }
    published.deliveredTo.push(member.generation);
    if (published.deliveredTo.length > 1) {
      this.violations.push(`group ${this.name} got ${eventId} at ${published.deliveredTo.join(' and ')}`);
    }
  }

  /** Checks that the loss of each undelivered event is explained. */
  checkLosses(reportedLosses: ReportedLosses): void {
    const missing = [...this.#events.values()].filter(
      (event) => event.deliveredTo.length === 0 && !event.diedWithPublisher,
    );
    for (const to of new Set(missing.flatMap(({ sentTo: promisedTo }) => promisedTo ?? []))) {
      const events = missing.filter(({ sentTo: promisedTo }) => promisedTo === to);
      this.#checkReceiver(to, events, reportedLosses);
    }
  }

  #listSent(from: string, to: string): readonly GroupEvent[] {
    return [...this.#events.values()].filter(({ generation, sentTo }) => generation === from && sentTo === to);
  }

  /** Lists the events of `from` that may still be in flight to `to`, or in its queue. */
  #listPending(from: string, to: string): readonly GroupEvent[] {
    const events = this.#listSent(from, to);
    const lastDelivered = events.findLastIndex(({ deliveredTo: gotBy }) => gotBy.includes(to));
    return events
      .slice(lastDelivered + 1)
      .filter(
        ({ deliveredTo: gotBy, waitingSinceMs }) => gotBy.length === 0 && this.#nowMs() - waitingSinceMs <= waitMaxMs,
      );
  }

  #checkReceiver(to: string, missing: readonly GroupEvent[], reportedLosses: ReportedLosses): void {
    const members = [...this.#members].filter(({ generation: life }) => life === to);
    const sum = (read: (member: CheckedMember) => number): number =>
      members.reduce((total, member) => total + read(member), 0);
    // Queue drops are not attributed to a publisher, so all publishers share these counts.
    let dropped = sum((member) => member.dropped());
    let queued = this.#queuedAtDeath.get(to) ?? 0;
    for (const from of new Set(missing.map(({ generation: life }) => life))) {
      const events = missing.filter(({ generation: life }) => life === from);
      const reported = reportedLosses(from, to) + sum((member) => member.countLostInGaps(from));
      const unreported = Math.max(0, events.length - reported);
      const lostInQueue = Math.min(unreported, queued, events.filter(({ mayBeQueued }) => mayBeQueued).length);
      if (unreported > lostInQueue + dropped) {
        const explanation = `${reported} reported, ${lostInQueue + dropped} lost in queues`;
        this.violations.push(`group ${this.name} lacks ${events.length} events of ${from} at ${to}: ${explanation}`);
      }
      queued -= lostInQueue;
      dropped = Math.max(0, dropped - (unreported - lostInQueue));
    }
  }
}

interface GroupEvent {
  readonly generation: string;
  /** The time of the publish, or the last time at which the event was seen waiting for a link. */
  waitingSinceMs: number;
  readonly deliveredTo: string[];
  /** Process of the member that the publish receipt chose, if any. */
  sentTo: string | undefined;
  /** True once the publisher has had nothing in flight to `sentTo`, so that it no longer holds the event. */
  hasLeftPublisher: boolean;
  diedWithPublisher: boolean;
  /** True if the event may have been in its member's queue when that process was killed. */
  mayBeQueued: boolean;
}

/** Upper bound on the time that an event spends on a working link and in a queue in these scenarios. */
const waitMaxMs = 30_000;
