import type { SimScenario } from '../../sim-scenario.ts';
import { LogRun } from './log-run.ts';

/**
 * Tests the on-disk logs and the state store under all kinds of disk faults, with processes that are killed. Data that
 * was confirmed as stored must still be there after each restart.
 */
export const logScenario: SimScenario = {
  name: 'log',
  summary:
    'logs over kills, power failures, disk errors, a full and a lying disk, damage: nothing that was stored is lost',
  run: async (seed) => new LogRun(seed).run(),
};
