import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../base/clock.ts';
import type { NodeId } from '../../base/ids.ts';
import { jitterMs, type Random } from '../../base/random.ts';
import { retryDelayMs } from '../../base/time/backoff.ts';
import { Dial, type DialDeps, type DialOutcome } from './dial.ts';
import type { LinkOptions } from './link-options.ts';
import { winsTieBreak } from './tie-break.ts';

/**
 * Dials one member until there is a link (an authenticated connection), with exponential backoff and jitter.
 * `LinkManager` has one for each other member. States: idle -> waiting -> dialing -> idle (linked) or waiting. The node
 * with the larger name waits longer, so that the two rarely dial at the same time.
 */
export class PeerDialer {
  readonly #deps: PeerDialerDeps;
  #target: DialTarget;
  #dial: Dial | undefined;
  #cancelWait: CancelTimer | undefined;
  /** Consecutive failed dials and short-lived links. Determines the backoff. */
  #failureCount = 0;
  #failingSince: MonotonicMs | undefined;
  #linkedAt: MonotonicMs | undefined;
  /** True if the peer refused the last dial because it believes that a link exists. */
  #wasDuplicate = false;
  #isStopped = false;

  constructor(deps: PeerDialerDeps, target: DialTarget) {
    this.#deps = deps;
    this.#target = target;
  }

  get isDialing(): boolean {
    return this.#dial !== undefined;
  }

  /** How long dials have been failing, or 0. */
  get failingMs(): number {
    return this.#failingSince === undefined ? 0 : this.#deps.clock.now() - this.#failingSince;
  }

  /** Sets the address and the epoch (the number of the current run) of the member. A change resets the backoff. */
  retarget(target: DialTarget): void {
    const isChanged = target.address !== this.#target.address || target.epoch !== this.#target.epoch;
    this.#target = target;
    if (!isChanged) return;
    this.#failureCount = 0;
    this.#failingSince = undefined;
    this.#wasDuplicate = false;
  }

  /** Schedules a dial because there is no link. Does nothing while one is scheduled or running. */
  dialWhenDue(): void {
    if (this.#isStopped || this.#dial !== undefined || this.#cancelWait !== undefined) return;
    const { clock, options } = this.#deps;
    if (this.#linkedAt !== undefined) {
      // Count a short-lived link as a failure, so that a flapping link is not redialed at full rate.
      this.#failureCount = clock.now() - this.#linkedAt > options.redialMaxMs ? 0 : this.#failureCount + 1;
      this.#linkedAt = undefined;
    }
    this.#cancelWait = clock.setTimer(after(clock.now(), this.#waitMs()), () => {
      this.#cancelWait = undefined;
      this.#start();
    });
  }

  /**
   * Cancels a scheduled dial because a link is up. A running dial continues, and the tie-break decides which connection
   * stays.
   */
  onLinked(): void {
    this.#cancelWait?.();
    this.#cancelWait = undefined;
    this.#linkedAt = this.#deps.clock.now();
    this.#failingSince = undefined;
    this.#wasDuplicate = false;
  }

  stop(): void {
    this.#isStopped = true;
    // Called only to cancel a scheduled dial.
    this.onLinked();
    this.#dial?.cancel();
    this.#dial = undefined;
  }

  #start(): void {
    const { options } = this.#deps;
    const dial = new Dial(
      this.#deps.dial,
      { purpose: 'link', insists: this.#wasDuplicate, expectedName: this.#target.name },
      (outcome) => this.#onOutcome(outcome),
    );
    this.#dial = dial;
    dial.start(this.#target.address, options.dialTimeoutMs);
  }

  #onOutcome(outcome: DialOutcome): void {
    this.#dial = undefined;
    if (outcome.kind !== 'welcome') {
      this.#failureCount += 1;
      this.#failingSince ??= this.#deps.clock.now();
      // The peer believes that a link exists. If this side still has none at the next dial, that dial sets `insists`,
      // which makes the peer replace its half-open link.
      this.#wasDuplicate = outcome.kind === 'refused' && outcome.why === 'duplicate';
    }
    this.#deps.onOutcome(this.#target, outcome);
  }

  #waitMs(): number {
    const { options, random, self } = this.#deps;
    const spreadMs = spreadMsPerMember * this.#deps.memberCount();
    // If both nodes dial, the connection of the one with the smaller name wins, so the other one waits longer.
    const yieldMs = winsTieBreak(self.name, this.#target.name) ? 0 : options.dialYieldMs;
    // Spread the first dial over a short time, so that the nodes of a large starting cluster do not all dial together.
    if (this.#failureCount === 0) return jitterMs(random, spreadMs + yieldMs, 0.5);
    const backoff = { backoffMs: options.redialMinMs, backoffMaxMs: options.redialMaxMs };
    return Math.min(options.redialMaxMs, retryDelayMs(backoff, this.#failureCount, random) + yieldMs);
  }
}

/**
 * Spread of the first dial, per member. All members dial a new node, which can handle two handshakes per millisecond
 * without queueing.
 */
const spreadMsPerMember = 0.5;

/** The node to dial. */
export interface DialTarget extends NodeId {
  readonly address: string;
}

export interface PeerDialerDeps {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly random: Random;
  readonly options: LinkOptions;
  readonly dial: DialDeps;
  /** Number of nodes that may dial the same node concurrently. */
  readonly memberCount: () => number;
  /** Called once for each dial. The owner keeps or closes the link, and calls `dialWhenDue` or `onLinked`. */
  readonly onOutcome: (target: DialTarget, outcome: DialOutcome) => void;
}
