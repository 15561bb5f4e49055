import type { SimScenario } from '../../../testing/sim-scenario.js';
import { runBusSeed } from './run-bus-seed.js';

/** Only the bus, on links in memory. Faults that need whole nodes are tested by the scenario `events`. */
export const busScenario: SimScenario = {
  name: 'bus',
  summary: 'publish, subscribe and lose links, nodes and patience; every event is accounted for',
  run: (seed) => runBusSeed(seed),
};
