import { after, type MonotonicMs } from '../../../base/clock.ts';
import type { SwimEffects } from './swim-effects.ts';
import type { PingRequestMessage } from './messages.ts';
import type { Outbox } from './outbox.ts';
import type { SwimParts } from './swim-parts.ts';

/** A ping that this node sent on behalf of another node. */
interface RelayedPing {
  readonly requesterAddress: string;
  /** The requester's index in the member table. */
  readonly requesterSlot: number;
  /** Sequence number of the ping-req, which the forwarded ack or the nack must echo. */
  readonly requesterSeq: number;
  nackAt: MonotonicMs;
  /** When this ping is forgotten. Until then, a late ack is still forwarded. */
  endAt: MonotonicMs;
  isNackSent: boolean;
}

/**
 * The relay's side of an indirect probe (SWIM's ping-req). A node whose ping got no response lets other members
 * (relays) try, in case only its own path is broken. This class pings the target for that node and forwards the ack, or
 * sends a nack (negative acknowledgement) if none arrives in the requested time. An ack that arrives after the nack is
 * still forwarded.
 */
export class Relay {
  readonly #parts: SwimParts;
  readonly #outbox: Outbox;
  readonly #drawSeq: () => number;
  /** Pings in progress, by the sequence number that this node gave them. */
  readonly #pings = new Map<number, RelayedPing>();

  constructor(parts: SwimParts, outbox: Outbox, drawSeq: () => number) {
    this.#parts = parts;
    this.#outbox = outbox;
    this.#drawSeq = drawSeq;
  }

  /** When `tick` has work to do. */
  get nextAt(): number {
    let next = Number.POSITIVE_INFINITY;
    for (const relayed of this.#pings.values()) {
      next = Math.min(next, relayed.isNackSent ? relayed.endAt : relayed.nackAt);
    }
    return next;
  }

  /**
   * Handles a ping-req from `requester`. Requests of unknown senders, whose `slot` is -1, are dropped, since they could
   * make this node ping any address.
   */
  onPingRequest(
    now: MonotonicMs,
    requester: { readonly address: string; readonly slot: number },
    request: PingRequestMessage,
    out: SwimEffects,
  ): void {
    const { counts, table } = this.#parts;
    if (requester.slot < 0) {
      counts['drop-stranger'] += 1;
      return;
    }
    if (this.#pings.size >= pingsMax) {
      counts['drop-relay-full'] += 1;
      return;
    }
    const seq = this.#drawSeq();
    const nackMs = Math.min(request.nackMs, nackMsMax);
    this.#pings.set(seq, {
      requesterAddress: requester.address,
      requesterSlot: requester.slot,
      requesterSeq: request.seq,
      nackAt: after(now, nackMs),
      endAt: after(now, nackMs * 3),
      isNackSent: false,
    });
    const slotOfName = table.findSlot(request.name);
    // -1 unless the table has the requested run (epoch) of the target.
    const slot = slotOfName >= 0 && table.generationOf(slotOfName).epoch === request.epoch ? slotOfName : -1;
    const ping = { kind: 'ping', seq, name: request.name, epoch: request.epoch } as const;
    // Even if the epoch differs, the ping goes to the address in the table, never to the one in the request.
    if (slot >= 0) this.#outbox.toMember(slot, [ping], out);
    else if (slotOfName >= 0) this.#outbox.toAddress(table.generationOf(slotOfName).address, slotOfName, [ping], out);
    else counts['drop-stranger'] += 1;
  }

  /** Forwards an ack to the requester. Returns true if it belongs to a relayed ping. */
  onAck(seq: number, out: SwimEffects): boolean {
    const relayed = this.#pings.get(seq);
    if (relayed === undefined) return false;
    this.#pings.delete(seq);
    const { table } = this.#parts;
    const { count, hash } = { count: table.liveCount, hash: table.hash };
    const ack = { kind: 'ack', seq: relayed.requesterSeq, count, hash, lagMs: 0, tables: [] } as const;
    this.#outbox.toAddress(relayed.requesterAddress, this.#slotOf(relayed), [ack], out);
    return true;
  }

  /**
   * Handles the response that another node has the pinged address. The requester gets no response and relies on its
   * other probes.
   */
  onAddressTaken(seq: number): boolean {
    return this.#pings.delete(seq);
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    for (const [seq, relayed] of this.#pings) {
      if (!relayed.isNackSent && now >= relayed.nackAt) {
        relayed.isNackSent = true;
        this.#outbox.toAddress(
          relayed.requesterAddress,
          this.#slotOf(relayed),
          [{ kind: 'nack', seq: relayed.requesterSeq }],
          out,
        );
      }
      if (now >= relayed.endAt) this.#pings.delete(seq);
    }
  }

  /** Postpones all deadlines by the length of a stall of the event loop. */
  postponeDeadlines(byMs: number): void {
    for (const relayed of this.#pings.values()) {
      relayed.nackAt = after(relayed.nackAt, byMs);
      relayed.endAt = after(relayed.endAt, byMs);
    }
  }

  /** The requester's slot, or -1 if it has been removed from the table meanwhile. */
  #slotOf(relayed: RelayedPing): number {
    return this.#parts.table.findStatus(relayed.requesterSlot) === undefined ? -1 : relayed.requesterSlot;
  }
}

/**
 * Maximum number of relayed pings in progress. A node with more requests is being flooded, and its nacks would be too
 * late anyway.
 */
const pingsMax = 256;
/** Cap on the nack delay that a requester may choose. */
const nackMsMax = 60_000;
