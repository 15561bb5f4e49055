import type { Subscription } from 'rxjs';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { after, type CancelTimer } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { hashText } from '../../../base/hash.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { peersContract } from './peers-contract.ts';

const measureIntervalMs = 30_000;
/** Timeout of a clock query. A slower response gives too inaccurate an offset. */
const responseMsMax = 500;
/** Clocks that differ by less than this, plus the measurement error, count as equal. */
const toleranceMs = 20;
const clocksMax = 4096;

/** Returns the id of a node's clock, as stored in the records of rules. */
export function nameToClockId(name: string): number {
  return hashText(name) >>> 0;
}

/**
 * Tracks the clock offsets of the other nodes that run rules, and remembers them after a node dies. The stored state of
 * a rule has deadlines on the wall clock of the node that wrote it. With the offset, a timer that this node takes over
 * keeps its remaining time.
 */
export class PeerClocks {
  readonly #node: HostNode;
  /** The measured clocks, by clock id. `baseMs` is the other node's wall clock minus this node's monotonic clock. */
  readonly #clocks = new BoundedMap<number, { readonly baseMs: number; readonly errorMs: number }>(clocksMax);
  readonly #timers = new Map<string, CancelTimer>();
  readonly #subscription: Subscription;

  constructor(node: HostNode) {
    this.#node = node;
    this.#subscription = node.rpc.instances$(peersContract).subscribe(({ kind, instance: { node: name } }) => {
      this.#timers.get(name)?.();
      this.#timers.delete(name);
      if (kind === 'added' && name !== node.name) this.#schedule(name, 0);
    });
  }

  /**
   * Returns the milliseconds by which this node's wall clock is ahead of another clock, or 0 if that is unknown or
   * within the measurement error.
   */
  aheadOf(clockId: number): number {
    const { clock } = this.#node.parts;
    const other = this.#clocks.get(clockId);
    if (other === undefined) return 0;
    const aheadMs = Math.round(clock.wallMs() - clock.now() - other.baseMs);
    return Math.abs(aheadMs) > other.errorMs + toleranceMs ? aheadMs : 0;
  }

  stop(): void {
    this.#subscription.unsubscribe();
    for (const cancel of this.#timers.values()) cancel();
    this.#timers.clear();
  }

  #schedule(name: string, waitMs: number): void {
    const { clock } = this.#node.parts;
    const measure = async (): Promise<void> => {
      const isMeasured = await this.#measure(name);
      if (this.#timers.get(name) === cancel) this.#schedule(name, isMeasured ? measureIntervalMs : responseMsMax);
    };
    const cancel = clock.setTimer(after(clock.now(), waitMs), () => void outsideCalls(measure));
    this.#timers.set(name, cancel);
  }

  async #measure(name: string): Promise<boolean> {
    const { clock, logger } = this.#node.parts;
    const start = clock.now();
    try {
      const wallMs = await this.#node.rpc
        .client(peersContract)
        .clock(undefined, { node: name, timeoutMs: responseMsMax });
      const errorMs = (clock.now() - start) / 2;
      if (errorMs > responseMsMax) return false;
      this.#clocks.set(nameToClockId(name), { baseMs: wallMs - start - errorMs, errorMs });
      return true;
    } catch (error) {
      logger.debug('a node with rules did not report its time, and is asked again', { peer: name, error });
      return false;
    }
  }
}
