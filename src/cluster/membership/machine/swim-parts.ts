import type { MonotonicMs } from '../../../base/clock.ts';
import type { Project } from '../../../base/project.ts';
import type { Random } from '../../../base/random.ts';
import type { DatagramSeal } from './datagram-seal.ts';
import type { SwimCounts } from './counts.ts';
import type { Dissemination } from './dissemination.ts';
import type { SelfState } from './identity.ts';
import type { WrongVerdicts } from './wrong-verdicts.ts';
import type { PeerLags } from './peer-lags.ts';
import type { LastEpochs } from './last-epochs.ts';
import type { LocalHealth } from './local-health.ts';
import type { MemberTable } from './member-table.ts';
import type { SwimOptions } from './swim-options.ts';
import type { SuspectNotices } from './suspect-notices.ts';
import type { Suspicions } from './suspicion.ts';

/** State that the components of one SWIM state machine share. */
export interface SwimParts {
  readonly options: SwimOptions;
  readonly self: SelfState;
  readonly project: Project;
  readonly table: MemberTable;
  readonly random: Random;
  /** Queue of membership updates to gossip. */
  readonly updateQueue: Dissemination;
  /** Queue of application messages. They get the space in a datagram that membership updates leave free. */
  readonly broadcastQueue: Dissemination;
  /** This node's estimate of its own reliability, which scales its probe timeouts. */
  readonly health: LocalHealth;
  readonly suspicions: Suspicions;
  /** Schedules the messages that inform a suspect that it is suspected. */
  readonly suspectNotices: SuspectNotices;
  readonly workQueue: WorkQueue;
  readonly contactCheck: ContactCheck;
  readonly peerLags: PeerLags;
  /** Members that were recently declared failed by mistake. */
  readonly wrongVerdicts: WrongVerdicts;
  /** The last epoch (the number of a node's run) of members that the table has forgotten. */
  readonly lastEpochs: LastEpochs;
  readonly counts: SwimCounts;
  /** Encrypts and decrypts datagrams. `undefined` in a cluster without a key. */
  readonly datagramSeal: DatagramSeal | undefined;
  /**
   * Returns true if `address`, which a member advertises and which may contain a host name, is the same as `origin`,
   * the source address of a datagram.
   */
  readonly isSameAddress: (address: string, origin: string) => boolean;
}

/**
 * Members to probe before their turn, and members whose metadata is missing, by slot (their index in the member table).
 * Both lists are bounded; when one is full, new entries are dropped.
 */
export class WorkQueue {
  readonly #probeSlots: number[] = [];
  readonly #metadataSlots = new Set<number>();

  /** Queues a member to be probed before its turn. */
  queueProbe(slot: number): void {
    if (this.#probeSlots.length < probesQueuedMax && !this.#probeSlots.includes(slot)) this.#probeSlots.push(slot);
  }

  takeProbe(): number | undefined {
    return this.#probeSlots.shift();
  }

  queueMetadata(slot: number): void {
    if (this.#metadataSlots.size < metadataQueuedMax) this.#metadataSlots.add(slot);
  }

  takeMetadata(): number | undefined {
    for (const slot of this.#metadataSlots) {
      this.#metadataSlots.delete(slot);
      return slot;
    }
    return undefined;
  }

  get hasQueuedMetadata(): boolean {
    return this.#metadataSlots.size > 0;
  }
}

/** Capacity of the probe queue. It is far more than a node can probe before the members' normal turn comes. */
const probesQueuedMax = 64;
const metadataQueuedMax = 65_536;

/**
 * Detects that this node is *deaf*: it receives nothing at all. If timers run on time and no datagram arrives from
 * anyone during two probes in a row, the cause is this node's own network, not its peers.
 */
export class ContactCheck {
  #lastReceivedAt: MonotonicMs;
  /** Number of consecutive probes during which no datagram arrived. */
  #unansweredProbes = 0;
  /**
   * When `recordDatagram` last reported a silence. Its caller compensates for a silence by extending the deadlines of
   * all suspicions.
   */
  #compensatedAt: MonotonicMs;

  constructor(now: MonotonicMs) {
    this.#lastReceivedAt = now;
    this.#compensatedAt = now;
  }

  get isDeaf(): boolean {
    return this.#unansweredProbes >= deafProbes;
  }

  /** Time of the last datagram. */
  get lastReceivedAt(): MonotonicMs {
    return this.#lastReceivedAt;
  }

  /**
   * True if nothing has arrived for so long that the cause is probably local. Normally an ack and a ping arrive in each
   * period.
   */
  isSilent(now: MonotonicMs, periodMs: number): boolean {
    return now - this.#lastReceivedAt > periodMs * silentPeriods;
  }

  /** Records a received datagram. Returns the length of the silence before it, or 0 if the gap was normal. */
  recordDatagram(now: MonotonicMs, periodMs: number): number {
    const silentMs = this.isSilent(now, periodMs) ? now - this.#lastReceivedAt : 0;
    this.#lastReceivedAt = now;
    this.#unansweredProbes = 0;
    if (silentMs > 0) this.#compensatedAt = now;
    return silentMs;
  }

  /** Records that a probe that began at `startedAt` ended without a response. */
  probeUnanswered(startedAt: MonotonicMs): void {
    if (this.#lastReceivedAt < startedAt) this.#unansweredProbes += 1;
  }

  silentMs(now: MonotonicMs): number {
    return now - this.#lastReceivedAt;
  }

  /** Records a stall of the event loop. Returns true if `recordDatagram` already compensated for some of that time. */
  recordStall(now: MonotonicMs, stallMs: number): boolean {
    this.#unansweredProbes = 0;
    return now - this.#compensatedAt < stallMs;
  }
}

const deafProbes = 2;
const silentPeriods = 2;
/**
 * Minimum number of live members for a node to consider itself deaf. The silence of a single peer says nothing about
 * this node's network.
 */
export const deafMembersMin = 3;
