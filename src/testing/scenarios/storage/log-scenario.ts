import type { SimScenario } from '../../sim-scenario.js';
import { LogRun } from './log-run.js';

/** Logs on a disk that fails in every way, under processes that are killed, see log-run. */
export const logScenario: SimScenario = {
  name: 'log',
  summary:
    'logs over kills, power failures, disk errors, a full and a lying disk, damage: nothing that was stored is lost',
  run: async (seed) => new LogRun(seed).run(),
};
