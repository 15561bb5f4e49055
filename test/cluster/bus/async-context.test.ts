import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { range } from 'rxjs';
import type { EventHandler } from '../../../src/cluster/bus/api.ts';
import { TestCluster } from './three-nodes.ts';

describe('the asynchronous context of an event handler', () => {
  const user = new AsyncLocalStorage<string>();
  let cluster: TestCluster;
  let seen: string[];
  const note: EventHandler = ({ value }) => void seen.push(`${String(value)} as ${user.getStore() ?? 'nobody'}`);
  const noteSlowly: EventHandler = (event) => Promise.resolve(note(event));
  const publishAs = (name: string, topic = '/a'): unknown =>
    user.run(name, () => cluster.bus('one').publish(topic, name));

  beforeEach(async () => {
    seen = [];
    cluster = new TestCluster();
    await cluster.add('one', 'two');
  });

  afterEach(() => user.disable());

  it('is that of the publisher after a wait in the queue', async () => {
    cluster.bus('one').subscribe('/a', noteSlowly, { concurrencyMax: 1 });
    publishAs('ada');
    publishAs('bob');
    cluster.bus('one').publish('/a', 'timer');
    await cluster.sim.runAsync(100);
    assert.deepEqual(seen, ['ada as ada', 'bob as bob', 'timer as nobody']);
  });

  it('is that of each publisher in a long burst, whatever context earlier handlers have entered', async () => {
    const noteAndEnter: EventHandler = (event) => {
      const result = noteSlowly(event);
      user.enterWith('eve');
      return result;
    };
    cluster.bus('one').subscribe('/a', noteAndEnter, { concurrencyMax: 1 });
    const names = Array.from({ length: 90 }, (_, index) => (index % 3 === 2 ? 'nobody' : `user ${index >> 2}`));
    for (const name of names) {
      if (name === 'nobody') cluster.bus('one').publish('/a', name);
      else publishAs(name);
    }
    await Promise.resolve();
    publishAs('ada');
    await cluster.sim.runAsync(100);
    assert.deepEqual(
      seen,
      [...names, 'ada'].map((name) => `${name} as ${name}`),
    );
  });

  it('includes an AsyncLocalStorage that is first used in the middle of a burst', async () => {
    const tenant = new AsyncLocalStorage<string>();
    let last: unknown;
    const handle = async (): Promise<void> => void (last = [user.getStore(), tenant.getStore()]);
    cluster.bus('one').subscribe('/a', handle, { concurrencyMax: 1 });
    for (let count = 0; count < 50; count += 1) publishAs('ada');
    tenant.run('acme', () => publishAs('bob'));
    await cluster.sim.runAsync(100);
    tenant.disable();
    assert.deepEqual(last, ['bob', 'acme']);
  });

  it('is that of the publisher after a wait for an earlier priority', async () => {
    const slow = new Promise((resolve) => setImmediate(resolve));
    cluster.bus('one').subscribe('/a', ({ value }) => (value === 'ada' ? slow : undefined), { priority: -1 });
    cluster.bus('one').subscribe('/a', note);
    publishAs('ada');
    publishAs('bob');
    await slow;
    await cluster.sim.runAsync(100);
    assert.deepEqual(seen, ['ada as ada', 'bob as bob']);
  });

  it('is that of the publisher when another handler publishes', () => {
    cluster.bus('one').subscribe('/batch', () => void ['ada', 'bob'].map((name) => publishAs(name)));
    cluster.bus('one').subscribe('/a', note);
    publishAs('admin', '/batch');
    assert.deepEqual(seen, ['ada as ada', 'bob as bob']);
  });

  it('is that of the caller of publishFrom after a wait for capacity', async () => {
    cluster.bus('one').subscribe('/a', noteSlowly, { overflow: 'block', concurrencyMax: 1, queueMax: 1 });
    publishAs('ada');
    publishAs('bob');
    const publishing = user.run('eve', () => cluster.bus('one').publishFrom('/a', range(1, 2)));
    await cluster.sim.settle(publishing, 1000);
    await cluster.sim.runAsync(100);
    assert.deepEqual(seen, ['ada as ada', 'bob as bob', '1 as eve', '2 as eve']);
  });

  it('is empty for an event of another node, in whichever context the link is read', async () => {
    cluster.bus('two').subscribe('/a', noteSlowly, { concurrencyMax: 1 });
    await cluster.sim.runAsync(100);
    publishAs('ada');
    publishAs('bob');
    await user.run('eve', () => cluster.sim.runAsync(100));
    assert.deepEqual(seen, ['ada as nobody', 'bob as nobody']);
  });
});
