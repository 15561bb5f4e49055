import assert from 'node:assert/strict';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { SimRules, yamlToRules } from '../../testing/scenarios/rules/sim-rules.ts';

const text = 'name: sum\nfrom: /in\nwindow: 2m\naggregate: { total: { sum: value.n } }\nto: /out';

describe('the state of a rule that only a node without data runs', () => {
  for (const voters of [['a'], ['a', 'b', 'c']]) {
    it(`survives the crash of that node, on ${voters.length} data nodes`, async () => {
      const rules = new SimRules(1, [...voters, 'w1'], { rules: (clock) => yamlToRules(text, clock) });
      const { cluster } = rules;
      await cluster.settle(Promise.all(voters.map((name) => cluster.start(name, withReplication(voters)))));
      const results: unknown[] = [];
      cluster.node('a').bus.subscribe('/out', ({ value }) => void results.push(value));
      await rules.start('w1');
      await cluster.pass(3000);
      cluster.node('a').bus.publish('/in', { n: 7 });
      await cluster.pass(1000);
      cluster.kill('w1', 'reset');
      await rules.start('w2');
      await cluster.until(() => results.length > 0, 180_000);
      assert.partialDeepStrictEqual(results, [{ total: 7 }]);
    });
  }
});
