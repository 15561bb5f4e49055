import assert from 'node:assert/strict';
import { rulesScenario } from '../../../src/testing/rule/rules-scenario.js';

describe('the owner of a rule after a stall', () => {
  it('takes the events that waited before it ends a timer', async () => {
    for (const seed of [835, 2045]) assert.deepEqual((await rulesScenario.run(seed)).faults, []);
  });
});
