import { SeededRandom } from '../../src/base/random.js';
import { edgeDifferences, routineDifferences } from './allowed-differences.js';
import type { Comparison } from './compare.js';
import { drawEvents } from './routine-events.js';
import { allWorkloads } from './workloads/all-workloads.js';
import { tanks } from './workloads/tanks.js';

/** Consecutive seeds put different events into the same day, so that they can share its calm run. */
const seedsPerDay = 4;

export const routine: Comparison = {
  name: 'routine',
  summary: 'a calm day, and the same day with restarts, new nodes and reconnects',
  allowed: routineDifferences,
  createSides(seed) {
    const calm = { seed: Math.ceil(seed / seedsPerDay), workloads: allWorkloads, events: [] };
    return [calm, { ...calm, events: drawEvents(new SeededRandom(seed).fork('events')) }];
  },
};

const [directTanks, tanksAtEdge] = [tanks('direct'), tanks('at the edge')];

export const edge: Comparison = {
  name: 'edge',
  summary: 'devices at the cluster on a calm day, and behind its edge with cuts and routine events',
  allowed: edgeDifferences,
  createSides(seed) {
    const day = Math.ceil(seed / seedsPerDay);
    return [
      { seed: day, workloads: [directTanks], events: [] },
      { seed: day, workloads: [tanksAtEdge], events: drawEvents(new SeededRandom(seed).fork('events')) },
    ];
  },
};

/** What `npm run compare` runs. Each must show no difference with any seed. */
export const comparisons: readonly Comparison[] = [routine, edge];
