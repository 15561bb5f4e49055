import type { Counter, Gauge, Metrics } from '../../io/metrics/api.js';
import type { SwimCount, SwimCounts } from './machine/counts.js';
import type { SwimMachine } from './machine/swim.js';

/** Copies the counts of the state machine to metrics. */
export class SwimMetrics {
  readonly #counters: readonly { readonly kind: SwimCount; readonly counter: Counter; last: number }[];
  #nextAt = 0;
  readonly #members: Gauge;
  readonly #suspects: Gauge;
  readonly #health: Gauge;

  constructor(metrics: Metrics, counts: Readonly<SwimCounts>) {
    const names = Object.keys(counts).filter((name): name is SwimCount => name in counts);
    const help = 'What the membership protocol did or dropped, by kind';
    this.#counters = names.map((kind) => ({
      kind,
      counter: metrics.counter('scalebus_swim_total', help, { kind }),
      last: 0,
    }));
    this.#members = metrics.gauge('scalebus_members', 'Members that are alive or suspect, this node included');
    this.#suspects = metrics.gauge('scalebus_members_suspect', 'Members that another member could not reach');
    this.#health = metrics.gauge('scalebus_swim_health', 'Local health multiplier, 0 is healthy');
  }

  /** Called with each tick; does its work once a second. */
  update(now: number, { counts, view }: Pick<SwimMachine, 'counts' | 'view'>): void {
    if (now < this.#nextAt) return;
    this.#nextAt = now + periodMs;
    for (const one of this.#counters) {
      const count = counts[one.kind];
      if (count > one.last) one.counter.add(count - one.last);
      one.last = count;
    }
    this.#members.set(view.liveCount);
    this.#suspects.set(view.suspectCount);
    this.#health.set(view.healthScore);
  }
}

const periodMs = 1000;
