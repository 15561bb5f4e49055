import type { OutEvent } from '../lanes/out-event.js';
import type { EventCopy, SendResult } from '../outlet.js';
import type { Peer } from './peer.js';

/** The form of the event that the peer's build can read. */
export function formFor(peer: Peer, event: OutEvent): OutEvent {
  return peer.isBasic ? (event.basic ?? event) : event;
}

/** Counts the accepted and refused copies of one event; a node may get several. */
export class SendTally {
  readonly #accepted: EventCopy[] = [];
  readonly #refused: EventCopy[] = [];

  get sent(): number {
    return this.#accepted.length;
  }

  get refusals(): number {
    return this.#refused.length;
  }

  count(copy: EventCopy, isAccepted: boolean): void {
    (isAccepted ? this.#accepted : this.#refused).push(copy);
  }

  result(): SendResult {
    const nodes = this.sent < 2 ? this.sent : new Set(this.#accepted.map(({ node }) => node)).size;
    return { nodes, dropped: this.refusals, accepted: this.#accepted, refused: this.#refused };
  }
}

/** Describes one copy of an event. */
export function copyOf(peer: Peer, won: readonly string[] | undefined): EventCopy {
  return { node: peer.id.name, won: won ?? noNames };
}

const noNames: readonly string[] = [];
