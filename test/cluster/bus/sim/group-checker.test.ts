import assert from 'node:assert/strict';
import type { BusEvent } from '../../../../src/cluster/bus/api.js';
import { GroupChecker } from '../../../../src/cluster/bus/sim/group-checker.js';

const value = { life: 'a@1', number: 1 };
const event: BusEvent = { topic: '/g', value, headers: {}, source: 'a', captures: {} };
const member = { node: 'b', dropped: (): number => 0, gapOf: (): number => 0 };

describe('testing/group-checker', () => {
  it('objects to an event that two members got', () => {
    const group = started();
    group.got(member, event);
    group.got({ ...member, node: 'c' }, event);
    assert.deepEqual(group.faults, ['group g got a@1#1 at b and c']);
  });

  it('reports a promised event that neither arrived nor was reported as lost', () => {
    const group = started();
    group.judge(() => 0);
    assert.equal(group.faults.length, 1);
  });

  it('accepts it if it was reported, or if a member or the publisher died while it was in flight', () => {
    const told = started();
    told.judge(() => 1);
    const died = started();
    died.died(10);
    died.judge(() => 0);
    const before = started();
    before.died(4);
    before.judge(() => 0);
    const alone = started();
    alone.publisherDied('b@1', 10);
    alone.judge(() => 0);
    assert.equal(alone.faults.length, 1);
    const publisher = started();
    publisher.publisherDied('a@1', 10);
    publisher.judge(() => 0);
    assert.deepEqual([...told.faults, ...died.faults, ...publisher.faults], []);
    assert.equal(before.faults.length, 1);
  });
});

function started(): GroupChecker {
  const group = new GroupChecker('g');
  group.add(member);
  group.willPublish(value, 5);
  group.promised(value);
  return group;
}
