import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { tenantTurnsOf } from '../../../src/cluster/bus/tenant-turns.ts';
import { CancelSource } from '../../../src/base/cancel.ts';
import { Pending } from '../../../src/base/pending.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { RuleServices } from '../../../src/features/rules/api/rule-services.ts';
import { toTenantServices } from '../../../src/features/rules/cluster/tenant-rules.ts';
import { OutputTracker } from '../../../src/features/rules/output-tracker.ts';
import {
  ruleRequestsMin,
  serverRequestsMax,
  TenantRequests,
} from '../../../src/features/rules/quota/tenant-requests.ts';
import { findStuckTargets } from '../../../src/features/rules/step-retries.ts';
import { wait } from '../../../src/features/rules/steps/step-parts.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);

describe('thousands of steps that wait for a full stream', () => {
  const full = new ClusterError('disk-full', 'the stream is full');

  function send(clock: Simulator, tenant: string, count: number, append: () => Promise<unknown>) {
    const cancel = new CancelSource();
    const sinks = { keepOutput: mock.fn<never>(), mayBeListed: () => true };
    const outputs = new OutputTracker({ sinks, clock, cancel, tenant, refused: assert.ifError });
    const firsts = numbers(count).map(() => outputs.send({ kind: 'stream', name: 'full' }, append));
    return { cancel, kept: Promise.allSettled(firsts).then(() => outputs.whenStored()) };
  }

  it('are retried a few at a time, and all resume promptly when it has capacity', async () => {
    const clock = new Simulator({ seed: 1 });
    let [isFull, refusedCount, storedCount] = [true, 0, 0];
    const { kept } = send(clock, 'acme', 3000, async () => {
      if (!isFull) return (storedCount += 1);
      refusedCount += 1;
      throw full;
    });
    await clock.runAsync(5000);
    assert.ok(refusedCount < 3000 + 1000, `${refusedCount} attempts`);
    isFull = false;
    await clock.runAsync(1000);
    assert.deepEqual([storedCount, await kept], [3000, true]);
  });

  it('distinguish a stream at its limit from a full disk', async () => {
    const clock = new Simulator({ seed: 1 });
    const atLimit = new ClusterError('disk-full', 'at its limit', { details: { reason: 'limit' } });
    send(clock, 'acme', 1, () => Promise.reject(atLimit));
    send(clock, 'zeta', 1, () => Promise.reject(new ClusterError('disk-full', 'the disk is nearly full')));
    await clock.runAsync(11_000);
    const remedies = ['acme', 'zeta'].flatMap((tenant) => findStuckTargets(clock, tenant).map(({ remedy }) => remedy));
    assert.deepEqual(
      remedies.map((remedy) => remedy.includes('raise its limit')),
      [true, false],
    );
  });

  it('keep their order, and all end soon when the stream is removed', async () => {
    const clock = new Simulator({ seed: 1 });
    const sinks = { keepOutput: mock.fn<never>(), mayBeListed: () => false };
    const deps = { sinks, clock, cancel: new CancelSource(), tenant: undefined, refused: assert.ifError };
    const outputs = new OutputTracker(deps);
    const ended: number[] = [];
    let error = full;
    const append = async (id: number): Promise<never> => {
      if (error !== full) ended.push(id);
      throw error;
    };
    await Promise.allSettled(
      numbers(1000).map((id) => outputs.send({ kind: 'stream', name: 'full' }, () => append(id))),
    );
    await clock.runAsync(2200);
    error = new ClusterError('not-found', 'there is no such stream');
    await clock.runAsync(600);
    assert.deepEqual(ended, numbers(1000));
  });

  it('do not block a stream of the same name in another tenant, and end with their rule', async () => {
    const clock = new Simulator({ seed: 1 });
    const stuck = send(clock, 'acme', 3000, () => Promise.reject(full));
    await clock.runAsync(100);
    let tryCount = 0;
    send(clock, 'zeta', 1, () => ((tryCount += 1) === 1 ? Promise.reject(full) : Promise.resolve()));
    await clock.runAsync(600);
    assert.equal(tryCount, 2);
    stuck.cancel.cancel();
    await clock.runAsync(1000);
    assert.equal(await stuck.kept, false);
  });

  it('do not starve behind older ones that fail for a reason of their own', async () => {
    const clock = new Simulator({ seed: 1 });
    let [isFull, storedCount] = [true, 0];
    send(clock, 'acme', 100, () => Promise.reject(full));
    send(clock, 'acme', 1000, async () => (isFull ? Promise.reject(full) : (storedCount += 1)));
    await clock.runAsync(100);
    isFull = false;
    await clock.runAsync(10_000);
    assert.equal(storedCount, 1000);
  });

  it('end promptly with their rule, spread over many turns, and use no time slice of their tenant', async () => {
    const clock = new Simulator({ seed: 1 });
    const sinks = { keepOutput: mock.fn<never>(), mayBeListed: () => true };
    const deps = { sinks, clock, cancel: new CancelSource(), tenant: 'acme', refused: assert.ifError };
    let [endedCount, inTurn, turnMax] = [0, 0, 0];
    const run = async (): Promise<void> => {
      const outputs = new OutputTracker(deps);
      await assert.rejects(outputs.send({ kind: 'stream', name: 'full' }, () => Promise.reject(full)));
      assert.equal(await outputs.whenStored(), false);
      if (inTurn === 0) clock.afterTurn(() => (inTurn = 0));
      turnMax = Math.max(turnMax, (inTurn += 1));
      endedCount += 1;
    };
    for (let left = 3000; left > 0; left -= 1) void run();
    await clock.runAsync(100);
    const count = mock.method(tenantTurnsOf(clock), 'count');
    deps.cancel.cancel();
    await clock.runAsync(100);
    assert.deepEqual([endedCount, count.mock.callCount()], [3000, 0]);
    assert.ok(turnMax <= 300, `${turnMax} steps in one turn`);
  });
});

describe('thousands of steps that wait for a delay', () => {
  it('end with their rule over many turns', async () => {
    const context = { clock: new Simulator({ seed: 1 }), cancel: new CancelSource() };
    let [endedCount, inTurn, turnMax] = [0, 0, 0];
    const run = async (): Promise<void> => {
      await assert.rejects(wait(context, 60_000), { code: 'cancelled' });
      if (inTurn === 0) context.clock.afterTurn(() => (inTurn = 0));
      turnMax = Math.max(turnMax, (inTurn += 1));
      endedCount += 1;
    };
    for (let left = 3000; left > 0; left -= 1) void run();
    context.cancel.cancel();
    await context.clock.runAsync(100);
    assert.equal(endedCount, 3000);
    assert.ok(turnMax <= 300, `${turnMax} steps in one turn`);
  });
});

describe('the requests of the rules of a tenant to a server that hangs', () => {
  it('are queued in order, block no other server, and resume over many turns', async () => {
    const clock = new Simulator({ seed: 1 });
    const [requests, answer, cancel, stop] = [
      new TenantRequests(clock),
      new Pending(),
      new CancelSource(),
      new CancelSource(),
    ];
    const sent: unknown[] = [];
    let [endedCount, inTurn, turnMax] = [0, 0, 0];
    const run = async (origin: string, id: unknown, token = cancel): Promise<void> => {
      await requests.run('acme', { origin, timeoutMs: 10_000, cancel: token }, () => (sent.push(id), answer.promise));
      if (inTurn === 0) clock.afterTurn(() => (inTurn = 0));
      turnMax = Math.max(turnMax, (inTurn += 1));
      endedCount += 1;
    };
    for (const id of numbers(1000)) void run('http://one', id);
    void run('http://two', 'other');
    for (let left = ruleRequestsMin; left > 0; left -= 1) void run('http://one', 'other', stop);
    const stopped = assert.rejects(run('http://one', 'stopped', stop), { code: 'cancelled' });
    await clock.runAsync(1000);
    assert.deepEqual(sent, [...numbers(serverRequestsMax), 'other', 'other', 'other']);
    stop.cancel();
    await stopped;
    answer.resolve();
    await clock.runAsync(1000);
    assert.deepEqual([endedCount, sent.filter((id) => id !== 'other')], [1003, numbers(1000)]);
    assert.ok(turnMax <= 50, `${turnMax} answers in one turn`);
  });

  it('stay queued only while the server responds within their timeout', async () => {
    const clock = new Simulator({ seed: 1 });
    const [requests, cancel] = [new TenantRequests(clock), new CancelSource()];
    const ends = new Map<string, number>();
    const run = async (origin: string, answerMs: number): Promise<void> => {
      const end = await requests
        .run('acme', { origin, timeoutMs: 1000, cancel }, () => sleep(clock, answerMs))
        .then(
          () => 'answered',
          (error: unknown) => ClusterError.from(error, 'internal').code,
        );
      ends.set(`${origin} ${end}`, (ends.get(`${origin} ${end}`) ?? 0) + 1);
    };
    for (let left = 4 * serverRequestsMax; left > 0; left -= 1) {
      void Promise.all([run('slow', 800), run('hung', 60_000)]);
    }
    await clock.runAsync(5000);
    assert.deepEqual(Object.fromEntries(ends), {
      'slow answered': 4 * serverRequestsMax,
      'hung deadline-exceeded': 3 * serverRequestsMax,
    });
  });

  function start() {
    const clock = new Simulator({ seed: 1 });
    const requests = new TenantRequests(clock);
    /** Sends as a new rule. */
    const run = (count: number, timeoutMs: number, send: () => Promise<unknown>) => {
      const request = { origin: 'http://one', timeoutMs, cancel: new CancelSource() };
      return Promise.allSettled(numbers(count).map(() => requests.run('acme', request, send)));
    };
    return { clock, run, countWarnings: () => requests.findWarnings('acme').length };
  }

  it('fail no request of another rule, whose responses do not suppress the warning', async () => {
    const { clock, run, countWarnings } = start();
    void run(serverRequestsMax + 50, 60_000, () => new Pending().promise);
    const ends = run(100, 10_000, () => sleep(clock, 300));
    await clock.runAsync(12_000);
    assert.equal(countWarnings(), 1);
    await clock.runAsync(8000);
    assert.deepEqual(new Set((await ends).map(({ status }) => status)), new Set(['fulfilled']));
  });

  it('wait for the previous rule version to free capacity, even if the new one has a short timeout', async () => {
    const clock = new Simulator({ seed: 1 });
    const [requests, cancel] = [new TenantRequests(clock), new CancelSource()];
    const run = (count: number, timeoutMs: number, send: () => Promise<unknown>) =>
      Promise.allSettled(numbers(count).map(() => requests.run('acme', { origin: 'one', timeoutMs, cancel }, send)));
    void run(serverRequestsMax, 60_000, async () => {
      await sleep(clock, 60_000);
      throw new ClusterError('deadline-exceeded', 'no answer');
    });
    await clock.runAsync(2000);
    const ends = run(100, 5000, () => sleep(clock, 10));
    await clock.runAsync(60_000);
    assert.deepEqual(new Set((await ends).map(({ status }) => status)), new Set(['fulfilled']));
  });

  it('stay bounded in number with many rules', async () => {
    const { clock, run } = start();
    const send = mock.fn(() => new Pending().promise);
    for (let left = 150; left > 0; left -= 1) void run(10, 60_000, send);
    await clock.runAsync(5000);
    const openCount = send.mock.callCount();
    assert.ok(openCount >= 300 && openCount <= serverRequestsMax + 300, `${openCount} requests`);
  });

  for (const [code, warningCount] of [
    ['deadline-exceeded', 1],
    ['rejected', 0],
  ] as const) {
    it(`raise ${warningCount} warnings if they fail one after another with ${code}`, async () => {
      const { clock, run, countWarnings } = start();
      const fail = () => sleep(clock, 6000).then(() => Promise.reject(new ClusterError(code, 'not taken')));
      void run(2 * serverRequestsMax, 60_000, fail);
      await clock.runAsync(11_000);
      assert.equal(countWarnings(), warningCount);
    });
  }

  it('are refused before they are queued if the origin is forbidden', async () => {
    const limit = mock.fn(() => Promise.reject(new Error('it has waited')));
    const services = toTenantServices({} as RuleServices, 'acme', { findTenant: () => undefined }, limit);
    const request = { method: 'GET', url: 'http://one.test/', headers: {}, body: undefined, timeoutMs: 1000 };
    await assert.rejects(services.fetch(request, new CancelSource()), { code: 'unauthorized' });
    assert.equal(limit.mock.callCount(), 0);
  });
});
