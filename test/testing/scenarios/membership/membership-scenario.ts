import type { SimOutcome, SimScenario } from '../../sim-scenario.ts';
import { MembershipRun } from './membership-run.ts';

/**
 * Tests membership alone, with random disturbances followed by a fault-free period. Each running node must then list
 * exactly the running nodes, within a time computed from the options, and keep doing so. Uses the production driver,
 * state machine and codec.
 */
export const membershipScenario: SimScenario = {
  name: 'membership',
  summary:
    'membership alone: loss, partitions, crashes, restarts, stalls, io-blocks; nine invariants, then one view in time',
  run: (seed): Promise<SimOutcome> => new MembershipRun(seed).run(),
};
