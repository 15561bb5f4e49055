import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { jitterMs, type Random } from '../../base/random.ts';
import { retryDelayMs } from '../../base/time/backoff.ts';
import { SeedFinder, type SeedOptions } from './seeds.ts';

/** The membership, as `SeedLoop` sees it. */
export interface SeedLoopUser {
  /** True while `start` waits. */
  readonly isJoining: boolean;
  /** True while no other member is known. */
  readonly isAlone: boolean;
  /** Sends a join request to these addresses, skipping those of live members. */
  contact(addresses: readonly string[]): void;
  /** Returns true if a live member has this address. */
  isMemberAt(address: string): boolean;
  /** Called when a seed lookup failed. */
  lookUpFailed(error: unknown): void;
}

/** The seeds, and how often they are contacted. */
export interface SeedLoopOptions extends SeedOptions {
  readonly joinRetryMs: number;
  readonly seedRetryMs: number;
}

/**
 * Contacts the seeds, the configured addresses at which a node joins the cluster. It does so frequently during the
 * join, and slowly but indefinitely afterwards, so that two halves of a cluster merge even after they have forgotten
 * each other. Names are resolved for each attempt. Seeds that stay silent are contacted up to ten times less often.
 *
 * Restarted seeds do not know the nodes that kept running, and nothing else reconnects to a member that has left. So a
 * node that loses its last seed starts again with short intervals.
 */
export class SeedLoop {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #options: SeedLoopOptions;
  readonly #membership: SeedLoopUser;
  readonly #finder: SeedFinder;
  #cancel: CancelTimer | undefined;
  /** Consecutive attempts that contacted at least one seed. Determines the backoff. */
  #attempts = 0;
  #running = false;
  /** True between two attempts. */
  #isWaiting = false;
  /** The seed addresses that the last attempt found. */
  #addresses: string[] = [];
  /** True from the removal of the last seed until an attempt finds one among the members. */
  #hasLostSeeds = false;

  constructor(deps: { readonly clock: Clock; readonly random: Random }, options: SeedLoopOptions, user: SeedLoopUser) {
    this.#clock = deps.clock;
    this.#random = deps.random;
    this.#options = options;
    this.#membership = user;
    this.#finder = new SeedFinder(options);
  }

  start(): void {
    if (this.#running) return;
    this.#running = true;
    void this.#attempt();
  }

  stop(): void {
    this.#running = false;
    this.#cancel?.();
  }

  /** Call it when a member has left or failed. */
  onMemberRemoved(): void {
    if (!this.#running || this.#membership.isJoining) return;
    if (!this.#membership.isAlone && (this.#hasLostSeeds || this.#isAnySeedMember())) return;
    this.#hasLostSeeds = true;
    this.#attempts = 0;
    if (this.#isWaiting) this.#scheduleAttempt();
  }

  #isAnySeedMember(): boolean {
    return this.#addresses.some((address) => this.#membership.isMemberAt(address));
  }

  async #attempt(): Promise<void> {
    this.#isWaiting = false;
    this.#addresses = [];
    let contactedCount = 0;
    const lookUp = this.#finder.find({
      found: (addresses) => {
        if (!this.#running) return;
        this.#addresses.push(...addresses);
        const { isJoining } = this.#membership;
        const targets = isJoining ? addresses : addresses.filter((address) => !this.#membership.isMemberAt(address));
        if (targets.length > 0) this.#membership.contact(targets);
        contactedCount += targets.length;
      },
      failed: (error) => {
        if (this.#running) this.#membership.lookUpFailed(error);
      },
    });
    await this.#awaitLookUp(this.#membership.isJoining ? joinRetryMaxMs : lookUpMaxMs, lookUp);
    if (!this.#running) return;
    this.#attempts = contactedCount > 0 ? this.#attempts + 1 : 0;
    this.#hasLostSeeds &&= !this.#isAnySeedMember();
    this.#scheduleAttempt();
  }

  #scheduleAttempt(): void {
    this.#cancel?.();
    this.#isWaiting = true;
    const at = after(this.#clock.now(), this.#waitMs());
    this.#cancel = this.#clock.setTimer(at, () => void this.#attempt());
  }

  /** Resolves when the lookups have ended or `durationMs` has passed. A late result is still used. */
  #awaitLookUp(durationMs: number, lookUp: Promise<void>): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#clock.setTimer(after(this.#clock.now(), durationMs), resolve);
      this.#cancel = cancel;
      void lookUp.then(() => {
        cancel();
        resolve();
        return undefined;
      });
    });
  }

  #waitMs(): number {
    const { joinRetryMs, seedRetryMs } = this.#options;
    if (this.#membership.isJoining) {
      const backoff = { backoffMs: joinRetryMs, backoffMaxMs: Math.max(joinRetryMs, joinRetryMaxMs) };
      return retryDelayMs(backoff, Math.max(0, this.#attempts - 1), this.#random);
    }
    // After the join, each attempt that had to contact a seed adds a tenth to the interval. A node that is alone
    // retries ten times as often as `seedRetryMs`, and one that has lost its seeds begins at that rate.
    const factor = (1 + this.#attempts / 10) / (this.#hasLostSeeds ? 10 : 1);
    const intervalMs = seedRetryMs * Math.min(retryFactorMax, factor);
    return jitterMs(this.#random, this.#membership.isAlone ? Math.min(intervalMs, seedRetryMs / 10) : intervalMs, 0.3);
  }
}

const joinRetryMaxMs = 1000;
/** Maximum factor by which `seedRetryMs` grows while seeds stay silent. */
const retryFactorMax = 10;
/** How long an attempt waits for its lookups, so that one that hangs does not stop the retries of the other seeds. */
const lookUpMaxMs = 10_000;
