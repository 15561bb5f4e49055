import assert from 'node:assert/strict';
import { sleep } from '../../../src/base/time/waiting.ts';
import { type Taken, WorkerSite } from './worker-site.ts';

const seen = ({ tasks }: Taken): string => tasks.map(({ value, attempt }) => `${String(value)}#${attempt}`).join(' ');
const sources = {
  job: { job: 'own' },
  consumer: { stream: 'orders', consumer: 'own' },
  service: { service: 'shop', version: '1.0.0', methods: ['price'] },
  group: { group: 'own', topics: ['/own/{id}'] },
};

describe('a worker that reconnects @slow', function suite() {
  this.timeout(60_000);
  let site: WorkerSite;
  let calls: Promise<unknown>[];
  beforeEach(async () => {
    [site, calls] = [await WorkerSite.open(false), []];
    await site.settle(site.node('a').streams.define('orders', {}));
  });

  async function send(kind: string, ...values: readonly string[]): Promise<void> {
    const { jobs, streams, rpc, bus } = site.node('a');
    for (const value of values) {
      if (kind === 'job') await site.settle(jobs.start('own', { id: value, input: value }));
      else if (kind === 'group') bus.publish('/own/x', value);
      else if (kind === 'service') calls.push(rpc.invoke('shop', 'price', value, { timeoutMs: 30_000 }));
      else await site.settle(streams.open('orders').then((stream) => stream.append(value, { key: value })));
    }
    await site.pass(300);
  }

  for (const [kind, source] of Object.entries(sources)) {
    for (const at of ['b', 'c']) {
      it(`to ${at} gets the tasks of a ${kind} that it missed, in order and within its concurrency`, async () => {
        const request = { ...source, concurrency: 2 };
        const first = await site.take({ ...request, resume: '' });
        await send(kind, 'held', 'in transit');
        first.gone.cancel();
        await send(kind, 'meanwhile');
        const second = await site.take({ ...request, resume: first.tasks[0]?.id, busy: 1 }, at);
        await site.pass(5000);
        assert.deepEqual([second.id, seen(second)], [first.id, 'in transit#1']);
        assert.equal(await site.tell(first.tasks[0]), 'ok');
        // The node has not noticed that this response is broken.
        const third = await site.take({ ...request, resume: second.tasks[0]?.id, busy: 1 }, 'a');
        assert.deepEqual([seen(third), second.gone.cancelled], ['meanwhile#1', true]);
        for (const task of [second.tasks[0], third.tasks[0]]) assert.equal(await site.tell(task), 'ok');
        await site.settle(Promise.all(calls));
      });
    }

    it(`gets no task of a ${kind} for the places that an earlier session takes`, async () => {
      const worker = await site.take({ ...source, concurrency: 2, resume: 'gone/1/1/0/work/own', busy: 2 });
      await send(kind, 'x', 'y');
      assert.equal(seen(worker), '');
      for (const busy of [1, 2]) assert.equal(await site.tell(worker, { busy }), 'ok');
      assert.equal(seen(worker), 'x#1');
      await site.tell(worker, { busy: 0 });
      assert.equal(seen(worker), 'x#1 y#1');
    });

    it(`too late leaves the tasks of a ${kind} that it never saw to another worker`, async () => {
      const first = await site.take({ ...source, resume: '' });
      await send(kind, 'x');
      first.gone.cancel();
      const other = await site.take(source, 'c');
      await site.pass(4000);
      const second = await site.take({ ...source, resume: first.id });
      await site.pass(2000);
      assert.notEqual(second.id, first.id);
      assert.equal(seen(other) + seen(second), 'x#1');
    });
  }

  it('after its node has begun to stop loses no event of its group', async () => {
    const first = await site.take({ ...sources.group, concurrency: 9, resume: '' });
    await send('group', 'before', 'in transit');
    const stopped = site.stop('b');
    await site.pass(500);
    assert.deepEqual(first.events, ['end']);
    await send('group', 'meanwhile');
    const second = await site.take({ ...sources.group, concurrency: 9, resume: first.tasks[0]?.id, busy: 1 }, 'c');
    await site.tell(first.tasks[0]);
    await send('group', 'after');
    for (const task of second.tasks) await site.tell(task);
    await site.settle(stopped);
    assert.equal(seen(second), 'in transit#1 meanwhile#1 after#1');
  });

  it('through another node gets long tasks and missed cancellations, and stays when that node stops', async () => {
    const [job, group] = [
      await site.take({ ...sources.job, resume: '' }),
      await site.take({ ...sources.group, resume: '' }),
    ];
    await send('job', 'x');
    for (const { gone } of [job, group]) gone.cancel();
    await site.settle(site.node('a').jobs.cancel('own', 'x'));
    assert.deepEqual((await site.take({ ...sources.job, resume: job.tasks[0]?.id }, 'c')).events, ['cancel']);
    const relayed = await site.take({ ...sources.group, resume: group.id }, 'c');
    const long = 'ü'.repeat(400_000);
    await send('group', long);
    assert.ok(relayed.tasks[0]?.value === long);
    const stopped = site.stop('c');
    await site.pass(100);
    assert.ok(relayed.gone.cancelled);
    assert.equal((await site.take({ ...sources.group, resume: relayed.tasks[0].id }, 'a')).id, group.id);
    await site.settle(stopped);
  });

  it('with another account or request gets a session of its own', async () => {
    const first = await site.take({ ...sources.group, resume: '' });
    const others = [await site.take({ ...sources.group, topics: ['/own/x'], resume: first.id }, 'c')];
    site.user = 'narrow';
    others.push(await site.take({ ...sources.group, resume: first.id }));
    assert.deepEqual([others.filter(({ id }) => id === first.id), first.gone.cancelled], [[], false]);
    assert.equal(await site.tell(first, { busy: 0 }), 'lost');
    for (const fields of [{ resume: 'x' }, { resume: '', limit: 1 }, { busy: -1 }]) {
      assert.equal(await site.statusOf('take', { ...sources.job, ...fields }), 400);
    }
  });
});

for (const store of ['the registry', 'a stream']) {
  describe(`polls of a job in ${store} @slow`, function suite() {
    this.timeout(60_000);
    for (const poll of [
      { limit: 30, wait: '1s', concurrency: 1 },
      { limit: 3, concurrency: 2 },
    ]) {
      it(`use the whole rate limit with ${JSON.stringify(poll)}`, async () => {
        const site = await WorkerSite.open(store === 'a stream');
        const { jobs, parts } = site.node('a');
        await site.settle(
          jobs.startMany(
            'own',
            Array.from({ length: 200 }, (_, index) => ({ id: `run-${index}` })),
          ),
        );
        await site.pass(6000);
        let count = 0;
        site.onTask = ({ id }) => {
          count += 1;
          void sleep(parts.clock, 5 + ((count * 7) % 50)).then(() => site.post('b', 'settle', { tasks: [{ id }] }));
        };
        for (let round = 0; round < 32; round += 1) {
          await site.take({ job: 'own', ...poll, options: { rateLimit: { runs: 30, per: '1h' } } });
        }
        assert.equal(count, 30);
      });
    }
  });
}
