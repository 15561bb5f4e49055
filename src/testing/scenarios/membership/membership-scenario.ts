import type { SimOutcome, SimScenario } from '../../sim-scenario.js';
import { MembershipRun } from './membership-run.js';

/**
 * Membership alone, with random disturbances and then a quiet network. After it, each running node knows exactly the
 * running nodes, within a time that follows from the options, and this lasts. Uses the production driver, state
 * machine and codec.
 */
export const membershipScenario: SimScenario = {
  name: 'membership',
  summary:
    'membership alone: loss, partitions, crashes, restarts, stalls, io-blocks; nine invariants, then one view in time',
  run: (seed): Promise<SimOutcome> => new MembershipRun(seed).run(),
};
