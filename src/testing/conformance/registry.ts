import assert from 'node:assert/strict';
import { after } from '../../base/clock.ts';
import { SeededRandom } from '../../base/random.ts';
import { sleep } from '../../base/time/waiting.ts';
import { withProcessKeptAlive, NodeClock } from '../../io/nodejs/node-clock.ts';
import type { RegistryWrite } from '../../state/registry/api/registry-backend.ts';
import type { Registry, RegistryEvent } from '../../state/registry/api.ts';
import { type RegistryFixture, RegistryTest } from './registry-fixture.ts';
import { RegistryLoad } from './registry-load.ts';
import { describeCases, type TestRunner } from './suite.ts';

type Cases = Readonly<Record<string, (test: RegistryTest, a: Registry) => Promise<void>>>;

/**
 * Tests a `RegistryProvider`, together with the locks, elections and directory that are built on it. `create` returns
 * an empty registry for each test.
 */
export function checkRegistry(
  runner: TestRunner,
  name: string,
  create: () => RegistryFixture | Promise<RegistryFixture>,
): void {
  describeCases(
    runner,
    `${name} as a registry`,
    { ...keyCases, ...sessionCases, ...lockCases, ...loadCases },
    async (body) => {
      const fixture = await create();
      const test = new RegistryTest(fixture, fixture.simulator ?? new NodeClock());
      const running = test.run(body);
      await (fixture.simulator?.settle(running, testMsMax) ?? inRealTime(running));
    },
  );
}

const testMsMax = 600_000;

/**
 * Waits for a test with a deadline. The deadline's timer keeps the process alive, which the timers of a registry client
 * do not.
 */
function inRealTime(running: Promise<void>): Promise<void> {
  const clock = withProcessKeptAlive(new NodeClock());
  return new Promise((resolve, reject) => {
    const cancel = clock.setTimer(after(clock.now(), testMsMax), () => reject(new Error('the test does not end')));
    running.finally(cancel).then(resolve, reject);
  });
}

const put = (path: string, value = ''): RegistryWrite => ({ type: 'put', path, value });
const conflict = { code: 'conflict' };

function formatEvent(event: RegistryEvent): string {
  if (event.type === 'snapshot') return `snapshot ${event.entries.map(({ path }) => path).join()}`;
  return event.changes
    .map(({ type, path }) => `${type} ${path}`)
    .toSorted()
    .join();
}

async function queueLength(registry: Registry): Promise<number> {
  return (await registry.list('/locks')).entries.length;
}

const keyCases: Cases = {
  'writes, reads and deletes a key, with growing revisions': async (test, a) => {
    const b = await test.connect('b');
    const created = await a.put('/x/y', 'one');
    const revision = await b.put('/x/y', '');
    assert.ok(revision > created && created > 0);
    assert.deepEqual(await a.get('/x/y'), { path: '/x/y', value: '', revision, created });
    assert.equal(await a.get('/x'), undefined);
    await a.delete('/x/y');
    await a.delete('/x/y');
    assert.equal(await b.get('/x/y'), undefined);
    const again = await a.put('/x/y', 'two');
    assert.ok(again > revision);
    assert.equal((await b.get('/x/y'))?.created, again);
  },
  'keeps paths and values as they are': async (_test, a) => {
    const paths = ['/t/a', '/t/A', '/t/a ', '/t/ä', '/t/%', '/t/_', "/t/'\\", '/t/温度😀', '/t/__proto__'];
    for (const path of paths) await a.put(path, `\uFEFF${path}\0\r\n `);
    for (const path of paths) {
      assert.deepEqual(
        (await a.list(path)).entries.map(({ value }) => value),
        [`\uFEFF${path}\0\r\n `],
      );
    }
  },
  'lists a path and what is below it, but not its neighbours': async (_test, a) => {
    await a.commit({ writes: ['/p/b/c', '/p', '/p/a', '/p-q', '/pq/r', '/p/b/d'].map((path) => put(path)) });
    assert.deepEqual(
      (await a.list('/p')).entries.map(({ path }) => path),
      ['/p', '/p/a', '/p/b/c', '/p/b/d'],
    );
    await a.delete('/p');
    assert.deepEqual(await a.children('/p'), ['a', 'b']);
    assert.deepEqual(await a.children('/'), ['p', 'p-q', 'pq']);
  },
  'lets one of several compare-and-sets win': async (_test, a) => {
    const results = await Promise.allSettled(
      ['1', '2', '3', '4'].map((value) => a.put('/k', value, { ifRevision: 0 })),
    );
    const [revision = 0, ...others] = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
    assert.deepEqual(others, []);
    await a.put('/k', 'next', { ifRevision: revision });
    await assert.rejects(a.delete('/k', { ifRevision: revision }), conflict);
  },
  'commits all writes at one revision, or none': async (_test, a) => {
    const revision = await a.put('/c/old', '');
    const writes = [put('/c/a'), put('/c/b'), { type: 'delete', path: '/c/old' }] as const;
    const conditions = [{ path: '/c/a', revision: 0 }];
    const refused = await a.commit({ conditions: [...conditions, { path: '/c/old', revision: 0 }], writes });
    assert.equal(refused.committed, false);
    assert.deepEqual(await a.children('/c'), ['old']);
    const result = await a.commit({ conditions: [...conditions, { path: '/c/old', revision }], writes });
    assert.ok(result.committed);
    assert.deepEqual(
      (await a.list('/c')).entries.map((entry) => entry.revision),
      [result.revision, result.revision],
    );
  },
  'watches from a snapshot, and from a revision without a gap': async (test, a) => {
    const afterRevision = await a.put('/w/a', '');
    const live = test.collect(a.watch('/w'));
    await test.until(() => live.length === 1);
    await a.commit({ writes: [put('/w'), put('/w/b/c'), put('/wx')] });
    await a.put('/other', '');
    await a.delete('/w/a');
    const late = test.collect((await test.connect('b')).watch('/w', { afterRevision }));
    await a.put('/w/a', '');
    await test.until(() => live.length >= 4 && late.length >= 3);
    const changes = ['put /w,put /w/b/c', 'delete /w/a', 'put /w/a'];
    assert.deepEqual(live.map(formatEvent), ['snapshot /w/a', ...changes]);
    assert.deepEqual(late.map(formatEvent), changes);
  },
};

const sessionCases: Cases = {
  'deletes the ephemeral keys of a silent client, and restores them when it is back': async (test, a) => {
    const b = await test.connect('b', test.fixture.sessionMs);
    const states = test.collect(b.state$);
    for (const path of ['/e/kept', '/e/deleted', '/e/taken']) {
      await test.retry(() => b.put(path, 'b', { ephemeral: true }));
    }
    await b.delete('/e/deleted');
    const session = await b.session();
    // From now on, the session calls of `b` fail, so its session expires.
    test.partitioned.add('b');
    await test.until(async () => (await a.children('/e')).length === 0);
    assert.equal(session.isValid, false);
    const late = await b.commit({ writes: [{ type: 'put', path: '/e/late', value: '', session: session.id }] });
    assert.equal(late.committed, false);
    await a.put('/e/taken', 'a');
    test.partitioned.delete('b');
    await test.until(() => states.slice(-2).join() === 'lost,reconnected');
    assert.deepEqual(
      (await a.list('/e')).entries.map(({ path, value }) => `${path} ${value}`),
      ['/e/kept b', '/e/taken a'],
    );
  },
  'keeps a key that was ephemeral and is written again as a lasting one': async (test, a) => {
    const b = await test.connect('b');
    for (const path of ['/e/gone', '/e/lasting']) await b.put(path, '', { ephemeral: true });
    await a.put('/e/lasting', '');
    await b.close();
    assert.deepEqual(await a.children('/e'), ['lasting']);
  },
  'reports instances that come, change, leave and stop': async (test, a) => {
    const b = await test.connect('b');
    const first = await a.register('worker', { load: 1 });
    const events = test.collect(a.instances$('worker'));
    await test.until(() => events.length === 1);
    await b.register('worker', { load: 2 });
    await first.update({ load: 3 });
    assert.deepEqual(
      (await b.instances('worker')).map(({ node }) => node),
      ['a', 'b'],
    );
    await first.leave();
    await b.close();
    await test.until(() => events.length >= 5);
    assert.deepEqual(
      events.map(({ type, entry }) => `${type} ${entry.id} ${String(entry.facts['load'])}`),
      ['add a 1', 'add b 2', 'update a 3', 'remove a 3', 'remove b 2'],
    );
  },
};

const lockCases: Cases = {
  'grants a lock in the order of arrival, with growing tokens': async (test, a) => {
    const b = await test.connect('b');
    let holder = await a.lock('job');
    const waiting = [];
    let granted = 0;
    const count = (): void => void (granted += 1);
    for (const client of [b, a, b]) {
      const length = waiting.push(client.lock('job').finally(count));
      await test.until(async () => (await queueLength(a)) === length + 1);
    }
    for (const [index, next] of waiting.entries()) {
      await a.put('/guarded', '', { lock: holder });
      assert.equal(granted, index);
      await holder.release();
      assert.ok(!holder.isHeld && holder.lost.aborted && (await next).token > holder.token);
      holder = await next;
    }
  },
  'leaves nothing behind after a wait that was cancelled or too long': async (test, a) => {
    const held = await a.lock('job');
    const cancel = new AbortController();
    const cancelled = assert.rejects(a.lock('job', { signal: cancel.signal }), { code: 'cancelled' });
    await test.until(async () => (await queueLength(a)) === 2);
    cancel.abort();
    await cancelled;
    for (const waitMs of [0, 1, 50]) await assert.rejects(a.lock('job', { waitMs }), { code: 'deadline-exceeded' });
    await held.release();
    await test.until(async () => (await a.list('/')).entries.length === 0);
    for (const name of ['job/part', 'job']) assert.ok((await a.lock(name, { waitMs: 0 })).isHeld);
  },
  'gives the lock of a silent holder to the next one, and refuses the old token': async (test, a) => {
    const b = await test.connect('b', test.fixture.sessionMs);
    const old = await b.lock('job');
    test.partitioned.add('b');
    const next = await a.lock('job');
    assert.ok(!old.isHeld && next.token > old.token);
    await assert.rejects(b.put('/guarded', '', { lock: old }), conflict);
    await test.until(() => old.lost.aborted);
  },
  'ends a lock whose key is deleted': async (test, a) => {
    const lock = await a.lock('job');
    await a.delete(lock.condition.path);
    await test.until(() => lock.lost.aborted);
    assert.equal(lock.isHeld, false);
  },
  'elects one candidate after the other': async (test, a) => {
    const b = await test.connect('b');
    const leaders = test.collect(a.leader$('master'));
    await test.until(() => leaders.length === 1);
    const first = await b.elect('master', 'first');
    const waiting = a.elect('master', 'second');
    await test.until(async () => (await a.list('/elections')).entries.length === 2);
    await b.close();
    const second = await waiting;
    await second.release();
    await test.until(() => leaders.length >= 4);
    assert.deepEqual(leaders, [
      undefined,
      { value: 'first', token: first.token },
      { value: 'second', token: second.token },
      undefined,
    ]);
  },
};

const loadCases: Cases = {
  'stays linearizable under load while its servers fail': async (test, a) => {
    const { clock, fixture } = test;
    const load = new RegistryLoad(new SeededRandom(1), 100);
    const awaitProgress = async (): Promise<void> => {
      const { writes, locks } = load.counts;
      await test.until(() => load.counts.writes >= writes + 20 && load.counts.locks >= locks + 2);
    };
    for (const name of ['b', 'c', 'd']) load.add({ registry: await test.connect(name, fixture.sessionMs), clock });
    try {
      await awaitProgress();
      for (const fault of fixture.faults) {
        await fault.begin();
        await sleep(clock, fixture.sessionMs);
        await fault.end();
        await awaitProgress();
      }
    } finally {
      await test.retry(() => load.stop(a));
    }
    // Wait until the watchers of the load have seen all its writes. `findViolations` then returns the violations of
    // linearizability.
    await test.until(() => load.isWatched);
    assert.deepEqual(load.findViolations(), []);
  },
};
