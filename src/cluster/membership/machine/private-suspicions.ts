import type { MonotonicMs } from '../../../base/clock.ts';
import type { SwimEffects } from './swim-effects.ts';
import type { MemberStates } from './member-states.ts';
import { deafMembersMin, type SwimParts } from './swim-parts.ts';

/**
 * Suspicions that this node does not gossip. If no datagram from anyone arrived while a probe was waiting, this node's
 * own network is the likely cause. The member becomes suspect locally, so that no work is sent to it, but other nodes
 * are not notified. The first datagram that arrives ends these suspicions, and the members are probed again. If none
 * arrives before the suspicions expire, the members are declared failed, and that is gossiped.
 */
export class PrivateSuspicions {
  readonly #parts: SwimParts;
  readonly #memberStates: MemberStates;
  /** The privately suspected members, as indices (slots) in the member table. */
  readonly #slots: number[] = [];

  constructor(parts: SwimParts, memberStates: MemberStates) {
    this.#parts = parts;
    this.#memberStates = memberStates;
  }

  /**
   * Returns true if a failed probe is probably this node's own failure: there are other members, but nothing has been
   * received since `waitedFrom`.
   */
  isLocalFailure(waitedFrom: MonotonicMs): boolean {
    const { options, table, contactCheck } = this.#parts;
    // A node that receives nothing is called deaf. In a very small cluster, it is as likely that the peer has failed.
    return options.holdWhenDeaf && table.liveCount >= deafMembersMin && contactCheck.lastReceivedAt < waitedFrom;
  }

  /** Suspects the member at `slot`, its index in the member table, without notifying other nodes. */
  suspect(now: MonotonicMs, slot: number, out: SwimEffects): void {
    const { table, suspicions, suspectNotices, self } = this.#parts;
    if (!table.isAlive(slot) || this.#slots.length >= suspicionsMax) return;
    const incarnation = table.incarnationOf(slot);
    const suspicion = suspicions.start(now, { slot, incarnation }, { members: table.liveCount });
    suspicion.isPrivate = true;
    suspicion.hasOwnProbeFailed = true;
    // Record this node as the first accuser. `false`: it saw no refused connection.
    suspicions.confirm(suspicion, self.life.name, false);
    table.setStatus(slot, 'suspect', incarnation, now);
    suspectNotices.schedule(suspicion);
    this.#slots.push(slot);
    this.#memberStates.emit('suspect', slot, out);
  }

  /** Ends all private suspicions, because a datagram arrived. */
  endAll(out: SwimEffects): void {
    const { table, suspicions, workQueue, counts } = this.#parts;
    for (const slot of this.#slots.splice(0)) {
      const suspicion = suspicions.find(slot);
      if (suspicion?.isPrivate !== true) continue;
      counts['suspicion-withdrawn'] += 1;
      suspicions.close(slot);
      table.setStatus(slot, 'alive', suspicion.incarnation, suspicion.startedAt);
      workQueue.queueProbe(slot);
      this.#memberStates.emit('alive', slot, out);
    }
  }
}

/**
 * Maximum number of private suspicions. It is not normally reached: a node that receives nothing keeps a suspicion open
 * only for a limited time, and makes fewer probes than this in that time.
 */
const suspicionsMax = 64;
