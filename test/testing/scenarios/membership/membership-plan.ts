import type { Random } from '../../../../src/base/random.ts';
import type { EdgeFaults } from '../../../../src/testing/sim-network-faults.ts';

/**
 * The kinds of faults and changes that a run can inject. `cut` blocks one direction between two machines. `stall`,
 * `pause` and `io-block` delay a machine's event loop or its I/O. `evidence` passes a random report about a connection
 * to the membership.
 */
export const disturbances = [
  'loss',
  'partition',
  'cut',
  'heal',
  'crash',
  'restart',
  'leave',
  'stall',
  'pause',
  'io-block',
  'metadata',
  'evidence',
] as const;

/** One kind of disturbance. */
export type Disturbance = (typeof disturbances)[number];

/**
 * The parameters of one run of the `membership` simulation scenario, which tests SWIM gossip under faults. They are
 * drawn from the run's seed. Each run omits some kinds of disturbance, which finds bugs that a mix of all kinds hides.
 */
export interface MembershipPlan {
  readonly nodes: number;
  /** The network faults between each pair of machines, such as loss and delay. */
  readonly edge: Partial<EdgeFaults>;
  /** The simulated CPU time of each event. */
  readonly eventCostMs: number;
  /** Largest amount by which a clock runs fast or slow. */
  readonly clockSkewPpm: number;
  readonly steps: number;
  readonly stepMaxMs: number;
  readonly stallMaxMs: number;
  readonly metadataMaxBytes: number;
  /**
   * If true, some nodes restart with a reset clock. Their epoch, which should be higher at each start, is then far too
   * low.
   */
  readonly forgetsTime: boolean;
  readonly kinds: readonly Disturbance[];
}

/** Draws a random plan. */
export function drawPlan(random: Random): MembershipPlan {
  const isOn = (): boolean => random.below(2) === 0;
  const delayMaxMs = [1, 5, 50, 150][random.below(4)] ?? 1;
  const enabled: Disturbance[] = disturbances.filter(() => isOn());
  // Always allow `heal` and `restart`. Otherwise a permanent fault would leave nothing to test for most of the run.
  const kinds: Disturbance[] = [...enabled, 'heal', 'restart'];
  return {
    nodes: 3 + random.below(10),
    edge: {
      lossPercent: isOn() ? random.below(25) : 0,
      delayMinMs: Math.min(0.2, delayMaxMs / 2),
      delayMaxMs,
      duplicatePercent: isOn() ? random.below(20) : 0,
      reorderPercent: isOn() ? random.below(20) : 0,
      mtuBytes: 1400,
    },
    eventCostMs: isOn() ? 0.05 : 0,
    clockSkewPpm: isOn() ? 200 : 0,
    steps: 8 + random.below(24),
    stepMaxMs: [500, 2000, 8000][random.below(3)] ?? 500,
    stallMaxMs: [500, 3000, 12_000][random.below(3)] ?? 500,
    metadataMaxBytes: random.below(8) === 0 ? 65_536 : 3000,
    forgetsTime: isOn(),
    kinds,
  };
}
