import type { Counter, Gauge, Metrics } from '../../io/metrics/api.ts';
import type { SwimCount, SwimCounts } from './machine/counts.ts';
import type { SwimMachine } from './machine/swim.ts';
import { declareCounter, declareGauge } from '../../io/metrics/declared-metric.ts';

/** The metrics of gossip. */
const swimMetrics = {
  members: declareGauge('scalebus_members', 'Members that are alive or suspect, including this node'),
  suspects: declareGauge('scalebus_members_suspect', 'Members that another member could not reach'),
  health: declareGauge('scalebus_swim_health', '0 when this node is healthy, higher when it responds late'),
  /** A kind `drop-...` counts dropped messages. */
  counts: declareCounter<'kind'>('scalebus_swim_total', 'What the membership protocol did or dropped, by kind'),
};

/** Copies the counts of the state machine to metrics. */
export class SwimMetrics {
  /** `last` is the count at the previous update, so that only the increase is added to the counter. */
  readonly #counters: readonly { readonly kind: SwimCount; readonly counter: Counter; last: number }[];
  #nextAt = 0;
  readonly #members: Gauge;
  readonly #suspects: Gauge;
  readonly #health: Gauge;

  constructor(metrics: Metrics, counts: Readonly<SwimCounts>) {
    const names = Object.keys(counts).filter((name): name is SwimCount => name in counts);
    this.#counters = names.map((kind) => ({
      kind,
      counter: swimMetrics.counts.in(metrics, { kind }),
      last: 0,
    }));
    this.#members = swimMetrics.members.in(metrics);
    this.#suspects = swimMetrics.suspects.in(metrics);
    this.#health = swimMetrics.health.in(metrics);
  }

  /** Called with each tick; does its work once a second. */
  update(now: number, { counts, view }: Pick<SwimMachine, 'counts' | 'view'>): void {
    if (now < this.#nextAt) return;
    this.#nextAt = now + periodMs;
    for (const entry of this.#counters) {
      const count = counts[entry.kind];
      if (count > entry.last) entry.counter.add(count - entry.last);
      entry.last = count;
    }
    this.#members.set(view.liveCount);
    this.#suspects.set(view.suspectCount);
    this.#health.set(view.healthScore);
  }
}

const periodMs = 1000;
