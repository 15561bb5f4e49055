import assert from 'node:assert/strict';
import { PendingEvents } from '../../../../src/cluster/bus/lanes/pending-events.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('the pending events of a lane', () => {
  it('are those after the acknowledged number, however groups and other events alternate', () => {
    const simulator = new Simulator({ seed: 1 });
    const { random } = simulator;
    const pending = new PendingEvents(simulator);
    const groupsOfEvents: (readonly string[])[] = [];
    let acknowledged = 0;
    for (let step = 0; step < 500; step += 1) {
      const groups = [[], ['a'], ['a'], ['a'], ['b'], ['a', 'b']][random.below(6)] ?? [];
      const number = groupsOfEvents.push(groups);
      for (const group of groups) pending.add(number, group);
      if (random.below(3) === 0) {
        acknowledged += random.below(number - acknowledged + 1);
        pending.acknowledge(acknowledged);
      }
      for (const group of ['a', 'b']) {
        const expected = groupsOfEvents.slice(acknowledged).filter((names) => names.includes(group));
        assert.equal(pending.countOf(group), expected.length);
      }
    }
  });
});
