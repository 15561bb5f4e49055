import assert from 'node:assert/strict';
import { yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('a rule may wait', () => {
  const cases = {
    'where: value > 1, every: 5s, to: /out, retry: 3': false,
    'stream: s, bridge: b, to: /out': false,
    'steps: [{ to: /out }, { parallel: [{ stream: s }, { bridge: b }] }]': false,
    'to: /out, onFailure: [{ stream: s }]': false,
    'http: { url: "http://localhost" }': true,
    'steps: [{ delay: 1s }, { to: /out }]': true,
    'steps: [{ stream: s }, { to: /out }]': true,
    'steps: [{ forEach: value, stream: s }]': true,
    'steps: [{ if: value, to: /out, else: [{ delay: 1s }] }]': true,
    'stream: s, onFailure: [{ to: /out }]': true,
    'to: /out, own: 1': true,
  };
  for (const [actions, mayWait] of Object.entries(cases)) {
    it(`${mayWait ? 'with' : 'not with'} ${actions}`, () => {
      const own = { role: 'filter', read: () => 1, compile: () => () => undefined } as const;
      const [rule] = yamlToRules(`{ name: r, from: /in, ${actions} }`, new Simulator({ seed: 1 }), { own });
      assert.equal(rule?.mayWait, mayWait);
    });
  }
});
