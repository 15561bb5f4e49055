import assert from 'node:assert/strict';
import { logScenario } from './log-scenario.ts';

const rareSeeds = {
  'keeps the records after a synced gap through a second recovery': 27_100_876,
  'accepts a loss that an interrupted opening has logged': 27_000_641,
};

describe('the scenario of logs @slow', () => {
  for (const [name, seed] of Object.entries(rareSeeds)) {
    it(name, async () => assert.deepEqual((await logScenario.run(seed)).faults, []));
  }
});
