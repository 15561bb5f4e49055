import assert from 'node:assert/strict';
import { call, defineService, oneWay } from '../../../src/cluster/rpc/contract.ts';
import { defineError } from '../../../src/cluster/rpc/define-error.ts';
import { readField } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { writeWorkId } from '../../../src/features/workers/work-permissions.ts';
import { auditOf } from '../../../src/host/node-audit.ts';
import { sentToText } from '../../console/sent-text.ts';
import { key, type Taken, WorkerSite } from './worker-site.ts';

const seen = ({ tasks }: Taken): string => tasks.map(({ value, attempt }) => `${String(value)}#${attempt}`).join(' ');
const orError = (work: Promise<unknown>): Promise<unknown> => work.catch((error: unknown) => error);

describe('workers over HTTP', function suite() {
  this.timeout(60_000);
  let site: WorkerSite;
  let hasDisks = false;
  beforeEach(async () => void (site = await WorkerSite.open(hasDisks)));

  const consumer = { stream: 'orders', consumer: 'own' };
  async function append(values: readonly string[], definition = {}) {
    const stream = await site.settle(site.node('a').streams.define('orders', definition));
    for (const value of values) await site.settle(stream.append(value, { key: value[0] ?? '' }));
    await site.pass(100);
    return stream;
  }

  it('are told to retry, without an error, while the node of their task is not known to have workers', async () => {
    const settleAtC = async (node: string) => {
      const { epoch } =
        site
          .node('c')
          .members()
          .find(({ name }) => name === node) ?? assert.fail(node);
      const id = writeWorkId({ node, epoch, worker: 1, right: 'join', name: 'own' }, 1);
      const response = await site.settle(site.post('c', 'settle', { tasks: [{ id }] }));
      assert.ok('body' in response);
      assert.deepEqual(JSON.parse(sentToText(response.body)), { tasks: [{ id, status: 'retry' }] });
    };
    await settleAtC('a');
    await site.take({ job: 'own' });
    await settleAtC('a');
  });

  for (const store of ['the registry', 'a stream']) {
    describe(`of a job in ${store}`, () => {
      before(() => void (hasDisks = store === 'a stream'));
      after(() => void (hasDisks = false));
      const job = { job: 'own' };
      const statusOf = (id: string) => site.settle(site.node('a').jobs.status('own', id));
      async function start(...ids: readonly string[]): Promise<void> {
        for (const id of ids) await site.settle(site.node('a').jobs.start('own', { id, input: id }));
        await site.pass(1000);
      }

      it('leave on a run why its result is missing', async () => {
        const worker = await site.take({ ...job, concurrency: 2 });
        await start('x', 'y');
        assert.equal(await site.tell(worker.tasks[0], { result: 'x'.repeat(300_000) }), 'ok');
        assert.equal(await site.tell(worker.tasks[1], { resultError: 'invalid-value' }), 'ok');
        const [x, y] = [await statusOf('x'), await statusOf('y')];
        assert.deepEqual(
          [x?.state, x?.resultError, y?.state, y?.resultError],
          ['done', 'too-large', 'done', 'invalid-value'],
        );
      });

      it('fill their concurrency with polls of a smaller limit', async () => {
        await start('x', 'y', 'z', 'zz');
        const poll = async (busy: number) => seen(await site.take({ ...job, concurrency: 3, limit: 2, busy }));
        assert.deepEqual([await poll(0), await poll(2)], ['x#1 y#1', 'z#1']);
      });

      it('may give the time of a retry in fractional milliseconds', async () => {
        const worker = await site.take(job);
        await start('x');
        await site.tell(worker.tasks[0], { error: 'busy', retryDelayMs: 100.5 });
        await site.pass(2000);
        await site.tell(worker.tasks[1], { error: 'busy', retryAtMs: site.simulator.wallMs() + 100.5 });
        await site.pass(2000);
        assert.equal(seen(worker), 'x#1 x#1 x#1');
      });

      it('get runs up to their concurrency, and report progress, errors and results', async () => {
        const worker = await site.take({ ...job, concurrency: 2, options: { retry: { attempts: 2 }, timeout: null } });
        await start('x', 'y', 'z');
        assert.equal(seen(worker), 'x#1 y#1');
        const [x, y] = worker.tasks;
        assert.equal(await site.tell(x, { progress: null }), 'ok');
        assert.equal(await site.tell(x, { progress: 0, result: null }), 'ok');
        assert.match(await site.tell(x, { progress: 'x'.repeat(100_000) }), /progress/);
        assert.equal((await statusOf('x'))?.progress, 0);
        assert.deepEqual([await site.tell(x, { result: 7, error: null }), await site.tell(x)], ['ok', 'ok']);
        await site.tell(y, { error: '' });
        await site.pass(3000);
        assert.equal(seen(worker), 'x#1 y#1 z#1 y#2');
        await site.tell(worker.tasks[3], { error: 'no paper' });
        assert.deepEqual([(await statusOf('x'))?.result, (await statusOf('y'))?.error], [7, 'no paper']);
        const streams = await site.settle(site.node('a').streams.list());
        assert.equal(
          streams.some(({ name }) => name === 'scalebus-job.own'),
          hasDisks,
        );
      });

      it('report the cause and stack of an error, and choose the retry', async () => {
        const worker = await site.take({ ...job, options: { retry: {} } });
        await start('x');
        assert.equal(await site.statusOf('settle', { tasks: [{ id: worker.tasks[0]?.id, retry: false }] }), 400);
        await site.tell(worker.tasks[0], { error: 'busy', retryDelay: '5s' });
        await site.pass(4000);
        assert.deepEqual([seen(worker), (await statusOf('x'))?.lastError], ['x#1', { name: 'Error', message: 'busy' }]);
        await site.pass(2000);
        const exception = {
          name: 'KeyError',
          stack: 'KeyError: gone\n  File "a.py"',
          cause: { name: 'OSError', message: 'no' },
        };
        await site.tell(worker.tasks[1], { error: 'gone', retry: false, exception });
        const { state, lastError } = (await statusOf('x')) ?? {};
        assert.deepEqual([seen(worker), state, lastError], ['x#1 x#1', 'failed', { ...exception, message: 'gone' }]);
      });

      it('lose a run with its lease, also without retry, and get nothing more', async () => {
        const frozen = await site.take({ ...job, lease: '5s' });
        await start('x');
        const other = await site.take(job, 'c');
        await site.pass(8000);
        assert.deepEqual([seen(frozen), frozen.events, seen(other)], ['x#1', ['failed'], 'x#2']);
        assert.ok(Number(other.tasks[0]?.token) > Number(frozen.tasks[0]?.token));
        assert.equal(await site.tell(frozen.tasks[0]), 'lost');
      });

      it('keep the runs of a poll for longer than drain, and leave the others untouched', async () => {
        await start('x', 'y', 'z');
        const poll = await site.take({ ...job, limit: 2, wait: '5s' });
        await site.pass(20_000);
        assert.deepEqual([seen(poll), poll.events], ['x#1 y#1', ['end']]);
        for (const task of poll.tasks) await site.tell(task);
        assert.deepEqual([(await statusOf('y'))?.state, (await statusOf('z'))?.attempt], ['done', 0]);
      });

      it('use no attempt for a run that was never sent', async () => {
        const deaf = await site.take(job);
        deaf.isReading = false;
        await start('x');
        deaf.gone.cancel();
        const other = await site.take(job);
        await site.pass(2000);
        assert.equal(seen(other), 'x#1');
      });

      it('get the response to a result once it is stored', async () => {
        const worker = await site.take(job);
        await start('x');
        const { registry } = site.node('b');
        const { clock } = site.node('b').parts;
        const commit = registry.commit.bind(registry);
        registry.commit = (change) => sleep(clock, 300).then(() => commit(change));
        assert.equal(await site.statusOf('settle', { tasks: [{ id: worker.tasks[0]?.id }] }), 200);
        assert.equal((await statusOf('x'))?.state, 'done');
      });

      for (const isTaken of [false, true]) {
        it(`receive retry in an outage, and then ${isTaken ? 'lost if another worker has the run' : 'ok'}`, async () => {
          const poll = await site.take({ ...job, limit: 1 });
          await site.pass(6000);
          await start('x');
          const [task] = poll.tasks;
          if (isTaken) await site.take(job, 'c');
          await site.tell(task, { progress: 1 });
          site.registry.cutOff('b');
          site.network.faults.isolate('b');
          assert.equal(await site.tell(task, { result: 7 }, 'b'), 'retry');
          await site.pass(20_000);
          const askedAtMs = site.simulator.now();
          assert.equal(await site.tell(task, { result: 7 }, 'b'), 'retry');
          assert.ok(site.simulator.now() - askedAtMs < 1000, 'a repeat does not wait for the store');
          site.registry.reconnect('b');
          site.network.faults.heal();
          await site.pass(20_000);
          site.user = 'narrow';
          assert.equal(await site.tell(task, { result: 7 }), 'lost');
          site.user = 'all';
          assert.deepEqual(
            [await site.tell(task, { result: 7 }), (await statusOf('x'))?.result],
            isTaken ? ['lost', undefined] : ['ok', 7],
          );
        });
      }

      it('receive cancel and lost when an outage ends the session of their node', async () => {
        const worker = await site.take(job);
        await start('x');
        site.registry.cutOff('b');
        await site.pass(12_000);
        assert.deepEqual([worker.events, await site.tell(worker.tasks[0])], [['cancel'], 'lost']);
      });

      it('are notified of a cancellation', async () => {
        const worker = await site.take(job);
        await start('x', 'y');
        await site.settle(site.node('a').jobs.cancel('own', 'x'));
        await site.pass(1000);
        assert.deepEqual([worker.events, await site.tell(worker.tasks[0], { working: true })], [['cancel'], 'lost']);
        assert.equal((await statusOf('y'))?.state, 'waiting');
        await site.tell(worker.tasks[0]);
        await site.pass(1000);
        assert.equal(seen(worker), 'x#1 y#1');
      });

      it('finish their runs while their node stops', async () => {
        const worker = await site.take(job);
        await start('x');
        const stopped = site.node('b').stop();
        await site.pass(3000);
        assert.deepEqual([worker.events, await site.tell(worker.tasks[0], { result: 1 })], [['end'], 'ok']);
        await site.settle(stopped);
        assert.equal((await statusOf('x'))?.result, 1);
      });
    });
  }

  describe('of a consumer', () => {
    it('get the events of a key in order, and renew beyond ackWait', async () => {
      const stream = await append(['a1', 'a2', 'b1', 'c1']);
      const worker = await site.take({ ...consumer, concurrency: 2, lease: '2s', options: { ackWait: '500ms' } });
      for (let round = 0; round < 10; round += 1) {
        for (const task of worker.tasks) assert.equal(await site.tell(task, { working: true }), 'ok');
      }
      assert.equal(seen(worker), 'a1#1 b1#1');
      for (const task of worker.tasks) await site.tell(task);
      assert.equal(seen(worker), 'a1#1 b1#1 c1#1 a2#1');
      assert.equal((await site.settle(stream.consumer('own').info())).pending, 0);
    });

    it('use an attempt for an error and for a lost lease', async () => {
      const stream = await append(['a']);
      const worker = await site.take({ ...consumer, lease: '2s', options: { retry: { attempts: 2 } } });
      await site.tell(worker.tasks[0], { error: 'no' });
      await site.pass(5000);
      const { deadLettered, members } = await site.settle(stream.consumer('own').info());
      assert.deepEqual([seen(worker), worker.events, deadLettered, members], ['a#1 a#2', ['failed'], 1, 0]);
    });

    for (const definition of [{}, { partitions: 3 }]) {
      it(`poll each event once from the stream ${JSON.stringify(definition)}`, async () => {
        await append(['a', 'b', 'c', 'd', 'e'], definition);
        const all: string[] = [];
        for (const count of [2, 2, 1, 0]) {
          const poll = await site.take({ ...consumer, limit: 2, wait: '1s' });
          if (count === 0) await site.pass(1000);
          assert.deepEqual([poll.tasks.length, poll.events], [count, ['end']]);
          for (const task of poll.tasks) await site.tell(task);
          all.push(...seen(poll).split(' '));
        }
        assert.equal(all.toSorted().join(' '), ' a#1 b#1 c#1 d#1 e#1');
      });
    }

    it('hold back no events of other partitions during a long task', async () => {
      const stream = await append(['a', 'b', 'c', 'd', 'e'], { partitions: 3 });
      const worker = await site.take({ ...consumer, options: { ackWait: '1s' } });
      await site.pass(1000);
      assert.equal((await site.settle(stream.consumer('own').info())).inFlight, 1);
      await site.pass(10_000);
      for (const task of worker.tasks) await site.tell(task);
      assert.equal(seen(worker).split(' ').toSorted().join(' '), 'a#1 b#1 c#1 d#1 e#1');
    });

    it('settle after their response has closed, and leave later events to other workers', async () => {
      const stream = await append(['a']);
      const worker = await site.take({ ...consumer, concurrency: 5 });
      worker.gone.cancel();
      await site.settle(stream.append('b'));
      const other = await site.take({ ...consumer, concurrency: 5 });
      assert.deepEqual([await site.tell(worker.tasks[0]), seen(other)], ['ok', 'b#1']);
    });

    for (const definition of [{}, { partitions: 3 }]) {
      it(`use no attempt for an event in transit from the stream ${JSON.stringify(definition)}`, async () => {
        const stream = await append([], definition);
        const { clock } = site.node('b').parts;
        const attempts: number[] = [];
        for (let delayMs = 0; delayMs < 10; delayMs += 0.5) {
          const poll = await site.take({ ...consumer, wait: '5s' });
          await site.settle(Promise.all([stream.append('a'), sleep(clock, delayMs).then(() => poll.gone.cancel())]));
          const next = await site.take({ ...consumer, wait: '2s' });
          await site.pass(2000);
          for (const task of [...poll.tasks, ...next.tasks]) {
            attempts.push(task.attempt);
            await site.tell(task);
          }
        }
        assert.equal(attempts.join(''), '1'.repeat(20));
      });
    }

    it('settle at a node that stops', async () => {
      await append(['a', 'b']);
      const worker = await site.take({ ...consumer, concurrency: 2 });
      const stopped = site.node('b').stop();
      await site.pass(1000);
      assert.equal(await site.tell(worker.tasks[0], {}, 'b'), 'ok');
      await site.settle(stopped);
      const other = await site.take({ ...consumer, concurrency: 2 }, 'c');
      await site.pass(2000);
      assert.equal(seen(other), 'b#1');
    });

    it('use no attempt when their node leads the stream and restarts', async () => {
      await append(['a']);
      for (let starts = 0; starts < 3; starts += 1) {
        assert.equal(seen(await site.take({ ...consumer, lease: '1h' }, 'a')), 'a#1');
        await site.settle(site.stop('a'));
        await site.startNodes('a');
      }
    });

    it('receive retry until their node is known to be dead', async () => {
      await append(['a']);
      const worker = await site.take(consumer);
      site.kill('b', 'silent');
      assert.equal(await site.tell(worker.tasks[0]), 'retry');
      await site.pass(30_000);
      assert.deepEqual([await site.tell(worker.tasks[0]), seen(await site.take(consumer, 'c'))], ['lost', 'a#2']);
    });

    it('receive no ok for an acknowledgement that is lost in an outage', async () => {
      await append(['a']);
      const [task] = (await site.take(consumer)).tasks;
      site.kill('a', 'silent');
      assert.equal(await site.tell(task), 'retry');
      await site.pass(30_000);
      assert.equal(await site.tell(task), 'lost');
    });

    it('fail when the stream is removed', async () => {
      await append([]);
      const worker = await site.take(consumer);
      await site.settle(site.node('a').streams.remove('orders'));
      await site.pass(7000);
      assert.deepEqual(worker.events, ['failed']);
    });
  });

  describe('of a service', () => {
    const service = { service: 'shop', version: '1.0.0', methods: ['price'], oneWay: ['note'] };
    const methods = { price: call<string, number>(), note: oneWay<string>() };
    const client = () => site.node('a').rpc.client(defineService('shop', { version: '1.0.0', methods }));

    it('respond to a typed client with results and defined errors', async () => {
      const worker = await site.take(service);
      const answers = Promise.all([client().price('tea'), orError(client().price('rum')), client().note('hi')]);
      await site.pass(100);
      assert.equal(worker.tasks.length, 1);
      const refusal = { error: 'none', code: 'conflict', details: { code: 'sold-out' } };
      for (const task of worker.tasks) await site.tell(task, task.value === 'rum' ? refusal : { result: 3 });
      const [price, error] = await site.settle(answers);
      assert.deepEqual([price, defineError('sold-out').is(error), worker.tasks.length], [3, true, 3]);
    });

    it('pass their waiting calls to another worker when they leave', async () => {
      const worker = await site.take({ ...service, lease: '2s' });
      const answers = Promise.all([orError(client().price('tea')), client().price('rum')]);
      const other = await site.take(service, 'c');
      worker.gone.cancel();
      await site.pass(300);
      await site.tell(other.tasks[0], { result: null, progress: null });
      const [error, price] = await site.settle(answers);
      assert.deepEqual([readField(error, 'code'), price], ['link-lost', null]);
    });

    it('are deregistered when they freeze, even if the callers time out first', async () => {
      const worker = await site.take({ ...service, lease: '2s' });
      await site.settle(orError(client().price('tea', { timeoutMs: 500 })));
      await site.pass(2000);
      assert.deepEqual([worker.events, site.node('a').rpc.instances('shop')], [['cancel', 'failed'], []]);
    });
  });

  describe('of a group', () => {
    const group = { group: 'own', topics: ['/own/{id}'] };

    it('share the events, and get the queued ones before a graceful stop', async () => {
      const workers = [await site.take(group), await site.take(group, 'c')];
      const values = Array.from({ length: 10 }, (_, index) => index);
      for (const value of values) site.node('a').bus.publish('/own/x', value);
      await site.pass(100);
      for (const worker of workers) {
        await site.tell(worker, { stop: true });
        for (const task of worker.tasks) await site.tell(task);
        assert.deepEqual([worker.events, worker.tasks.length > 0], [['end'], true]);
      }
      assert.deepEqual(
        workers.flatMap(({ tasks }) => tasks.map(({ value }) => Number(value))).toSorted((a, b) => a - b),
        values,
      );
    });

    it('get the broadcasts that their permission covers, and stay connected after wider ones', async () => {
      site.user = 'narrow';
      const worker = await site.take(group);
      for (const pattern of ['/**', '/own/*']) site.node('a').bus.broadcast(pattern, pattern);
      await site.pass(300);
      assert.deepEqual([worker.events, seen(worker)], [[], '/own/*#1']);
    });

    it('are not limited like the viewers of live data', async () => {
      for (let count = 0; count < 30; count += 1) assert.deepEqual((await site.take(group)).events, []);
    });

    it('get nothing after their permission is revoked', async () => {
      const account = `kind: account, name: late, key: ${key}, subscribe: ['/**']`;
      await site.apply(`{ ${account}, join: [own] }`);
      site.user = 'late';
      const worker = await site.take(group);
      await site.apply(`{ ${account}, join: [other] }`);
      site.node('a').bus.publish('/own/x', 1);
      await site.pass(100);
      assert.deepEqual([worker.events, worker.tasks], [['failed'], []]);
    });
  });

  it('leave one audit entry for many polls, and one for each refusal', async () => {
    await append(['a', 'b', 'c']);
    site.user = 'narrow';
    for (let round = 0; round < 3; round += 1) {
      await site.tell((await site.take({ ...consumer, limit: 1 })).tasks[0], {}, 'b');
      await site.statusOf('take', { job: 'other' });
    }
    await site.take({ job: 'own' });
    const entries = auditOf(site.node('b')).read('work/', 100);
    assert.deepEqual(
      entries.map(({ subject }) => subject),
      ['own', 'other', 'other', 'other', 'orders own'],
    );
  });

  it('are rejected without permission, and for invalid input', async () => {
    await append([]);
    const topics = ['/own/{id}'];
    for (const [user, body, status] of [
      ['narrow', consumer, 200],
      ['narrow', { ...consumer, consumer: 'other' }, 403],
      ['narrow', { ...consumer, options: { 'dead-letter': 'payments' } }, 403],
      ['narrow', { job: 'other' }, 403],
      ['narrow', { job: 'own', options: { keep: '1s' } }, 403],
      ['narrow', { job: 'own' }, 200],
      ['narrow', { job: 'own', options: { at: '* * * * *' } }, 403],
      ['narrow', { group: 'own', topics }, 200],
      ['narrow', { group: 'own', topics: ['/*/x'] }, 403],
      ['all', { group: 'rule/cool', topics }, 403],
      ['all', { group: 'mqtt-intake', topics }, 403],
      ['all', { stream: 'history.all.inbox', consumer: 'database' }, 403],
      ['all', { service: 'scalebus.jobs', version: '1.0.0', methods: ['start'] }, 403],
      ['all', { ...consumer, stream: 'absent' }, 404],
      ['all', {}, 400],
      ['all', { stream: 'orders' }, 400],
      ['all', { ...consumer, job: 'own' }, 400],
      ['all', { ...consumer, options: { form: 'new' } }, 400],
      ['all', { ...consumer, options: 5 }, 400],
      ['all', { group: 'own', topics, limit: 1 }, 400],
      ['all', { group: 'own', topics: [] }, 400],
      ['all', { service: 'shop', version: 'new', methods: ['price'] }, 400],
      ['all', { job: 'own', options: { concurrency: 2 } }, 400],
    ] as const) {
      site.user = user;
      assert.equal(await site.statusOf('take', body), status, JSON.stringify(body));
    }
  });

  it('settle only their own tasks, and only with an unambiguous outcome', async () => {
    await append(['a']);
    const [worker, other] = [await site.take(consumer), await site.take({ ...consumer, consumer: 'other' })];
    const id = worker.tasks[0]?.id;
    for (const entry of [{ id: 'x' }, { id, result: 1, working: true }, { id, code: 'conflict' }, { id, eror: 'a' }]) {
      assert.equal(await site.statusOf('settle', { tasks: [entry] }), 400);
    }
    site.user = 'narrow';
    assert.deepEqual([await site.tell(worker.tasks[0]), await site.tell(worker, { stop: true })], ['lost', 'lost']);
    assert.equal(await site.statusOf('settle', { tasks: [{ id: other.tasks[0]?.id }] }), 403);
    site.user = 'all';
    assert.equal(await site.tell(worker.tasks[0]), 'ok');
  });
});
