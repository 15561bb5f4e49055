import type { MonotonicMs } from '../../../base/clock.js';
import type { Random } from '../../../base/random.js';
import type { DatagramSeal } from './datagram-seal.js';
import type { SwimCounts } from './counts.js';
import type { Dissemination } from './dissemination.js';
import type { SelfState } from './identity.js';
import type { WrongVerdicts } from './wrong-verdicts.js';
import type { PeerLags } from './peer-lags.js';
import type { LastEpochs } from './last-epochs.js';
import type { LocalHealth } from './local-health.js';
import type { MemberTable } from './member-table.js';
import type { SwimOptions } from './swim-options.js';
import type { SuspectNotices } from './suspect-notices.js';
import type { Suspicions } from './suspicion.js';

/** What the parts of one state machine share. Each part changes only its own state and reads the others here. */
export interface SwimParts {
  readonly options: SwimOptions;
  readonly self: SelfState;
  readonly table: MemberTable;
  readonly random: Random;
  /** Updates about members. */
  readonly gossip: Dissemination;
  /** Messages of users. They get the space in a datagram that updates about members leave free. */
  readonly spreads: Dissemination;
  readonly health: LocalHealth;
  readonly suspicions: Suspicions;
  readonly suspectNotices: SuspectNotices;
  readonly workQueue: WorkQueue;
  readonly contactCheck: ContactCheck;
  readonly peerLags: PeerLags;
  readonly wrongVerdicts: WrongVerdicts;
  /** Epochs of members that the table has forgotten. */
  readonly lastEpochs: LastEpochs;
  readonly counts: SwimCounts;
  /** Encrypts and decrypts datagrams. `undefined` in a cluster without a key. */
  readonly datagramSeal: DatagramSeal | undefined;
  /** Says whether a node that advertises `address`, which may have a host name, is at `origin`. */
  readonly isAt: (address: string, origin: string) => boolean;
}

/**
 * Members to probe before their turn, and members whose metadata is missing. Both lists are bounded; when one is
 * full, new entries are dropped.
 */
export class WorkQueue {
  readonly #probes: number[] = [];
  readonly #pulls = new Set<number>();

  /** Asks for a probe of this member next. */
  wantProbe(slot: number): void {
    if (this.#probes.length < probesQueuedMax && !this.#probes.includes(slot)) this.#probes.push(slot);
  }

  takeProbe(): number | undefined {
    return this.#probes.shift();
  }

  wantMetadata(slot: number): void {
    if (this.#pulls.size < metadataQueuedMax) this.#pulls.add(slot);
  }

  takeMetadata(): number | undefined {
    for (const slot of this.#pulls) {
      this.#pulls.delete(slot);
      return slot;
    }
    return undefined;
  }

  get wantsMetadata(): boolean {
    return this.#pulls.size > 0;
  }
}

/** Far more than a node can probe before their normal turn comes. */
const probesQueuedMax = 64;
const metadataQueuedMax = 65_536;

/**
 * Detects that this node hears nothing at all. If timers run on time and two probes in a row bring no datagram of any
 * kind from anyone, this node's own network is at fault, not its peers.
 */
export class ContactCheck {
  #heardAt: MonotonicMs;
  #unansweredProbes = 0;
  #compensatedAt: MonotonicMs;

  constructor(now: MonotonicMs) {
    this.#heardAt = now;
    this.#compensatedAt = now;
  }

  get isDeaf(): boolean {
    return this.#unansweredProbes >= deafProbes;
  }

  /** Time of the last datagram. */
  get heardAt(): MonotonicMs {
    return this.#heardAt;
  }

  /**
   * True if nothing came for so long that the fault is on this side. Normally an answer and a question arrive each
   * period.
   */
  isSilent(now: MonotonicMs, periodMs: number): boolean {
    return now - this.#heardAt > periodMs * silentPeriods;
  }

  /** Notes a datagram. Returns how long this node heard nothing before it, or 0 if that was no longer than usual. */
  heard(now: MonotonicMs, periodMs: number): number {
    const silentMs = this.isSilent(now, periodMs) ? now - this.#heardAt : 0;
    this.#heardAt = now;
    this.#unansweredProbes = 0;
    if (silentMs > 0) this.#compensatedAt = now;
    return silentMs;
  }

  /** Notes that a probe that began at `startedAt` ended without an answer. */
  probeUnanswered(startedAt: MonotonicMs): void {
    if (this.#heardAt < startedAt) this.#unansweredProbes += 1;
  }

  silentMs(now: MonotonicMs): number {
    return now - this.#heardAt;
  }

  /** Notes a stall of the event loop. Returns true if `heard` already compensated for some of that time. */
  stalled(now: MonotonicMs, stallMs: number): boolean {
    this.#unansweredProbes = 0;
    return now - this.#compensatedAt < stallMs;
  }
}

const deafProbes = 2;
const silentPeriods = 2;
/** With fewer live members there is only one peer to hear, and its silence says nothing about this node's network. */
export const deafMembersMin = 3;
