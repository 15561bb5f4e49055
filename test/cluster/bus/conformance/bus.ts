import assert from 'node:assert/strict';
import { ClusterError, mayHaveRun } from '../../../../src/base/errors.ts';
import type { BusEvent } from '../../../../src/cluster/bus/api.ts';
import { groupCases } from './bus-groups.ts';
import { BusTestContext, hasCode, type BusFixture, type BusCases } from './bus-context.ts';
import { describeCases, type TestRunner, useFixture } from '../../../../src/testing/conformance/suite.ts';
import { recoverReport } from '../../../../src/cluster/bus/unconfirmed.ts';

/** Tests that every implementation of `BusApi` must pass, on one node and on several. */
export function checkBus(runner: TestRunner, name: string, make: () => Promise<BusFixture>): void {
  describeCases(runner, `${name} as bus`, cases, async (check) => useFixture(new BusTestContext(await make()), check));
}

const cases: BusCases = {
  'matches ** with no segment, in the middle, and before two or more': async (setup) => {
    const got = await setup.collect(1, ['/a/**', '/b/**/x', '/c/**/x/y/z']);
    for (const topic of ['/a', '/a/1/2', '/b/x', '/b/1/2/x', '/c/x/y/z', '/c/1/2/x/y/z']) setup.publish(0, topic);
    for (const topic of ['/b/x/1', '/c/x/y', '/c/x/z']) setup.publish(0, topic);
    await setup.until(() => got.length === 6);
    await setup.rest();
    assert.deepEqual(got, ['/a', '/a/1/2', '/b/x', '/b/1/2/x', '/c/x/y/z', '/c/1/2/x/y/z']);
  },

  'takes a trailing slash and a missing leading one as the same topic': async (setup) => {
    const got = await setup.collect(1, ['a/b/']);
    setup.publish(0, '/a/b');
    setup.publish(0, 'a/b/');
    await setup.until(() => got.length === 2);
    assert.deepEqual(got, ['/a/b', '/a/b']);
  },

  'reaches by broadcast whatever some topic of the pattern would reach': async (setup) => {
    const exact = await setup.collect(1, ['/a/1/on']);
    const wild = await setup.collect(2, ['/a/*/on', '/a/{n}/on']);
    const other = await setup.collect(2, ['/b/**']);
    setup.buses[0].broadcast('/a/*/on', 1);
    await setup.until(() => exact.length === 1 && wild.length === 1);
    await setup.rest();
    assert.deepEqual([exact.length, wild.length, other.length], [1, 1, 0]);
  },

  'expands captures and alternatives, and refuses a wildcard that is part of a segment': async (setup) => {
    const seen: string[] = [];
    await setup.subscribe(1, '/device/{id}/online,offline', (event) => void seen.push(event.captures['id'] ?? ''));
    setup.publish(0, '/device/7/online');
    setup.publish(0, '/device/8/offline');
    setup.publish(0, '/device/9/other');
    await setup.until(() => seen.length === 2);
    assert.deepEqual(seen, ['7', '8']);
    assert.throws(() => setup.buses[0].subscribe('/id-*/x', () => undefined), hasCode('invalid-topic'));
    assert.throws(() => setup.buses[0].publish('/a/*', 1), hasCode('invalid-topic'));
  },

  'gives a broker-only subscription nothing of its own node, and a local-only one nothing of others': async (setup) => {
    const broker = await setup.collect(1, ['/x'], { local: false });
    const local = await setup.collect(1, ['/x'], { broker: false });
    setup.publish(1, '/x');
    if (setup.isCluster) setup.publish(0, '/x');
    await setup.until(() => local.length === 1 && broker.length === (setup.isCluster ? 1 : 0));
    await setup.rest();
    assert.deepEqual([broker.length, local.length], [setup.isCluster ? 1 : 0, 1]);
  },

  'runs a handler once for two patterns that overlap': async (setup) => {
    const got = await setup.collect(1, ['/x/*', '/x/1', '/**']);
    setup.publish(0, '/x/1');
    await setup.until(() => got.length > 0);
    await setup.rest();
    assert.equal(got.length, 1);
  },

  ...groupCases,

  'ends the handlers of one priority before the next, and an error does not stop it': async (setup) => {
    const log: string[] = [];
    await setup.subscribe(1, '/p', () => void log.push('second'), { priority: 2 });
    await setup.subscribe(1, '/p', () => Promise.reject(new Error('first fails')), { priority: 1 });
    await setup.subscribe(
      1,
      '/p',
      async () => {
        log.push('first begins');
        for (let turn = 0; turn < 5; turn += 1) await Promise.resolve();
        log.push('first ends');
      },
      { priority: 1 },
    );
    setup.publish(0, '/p');
    await setup.until(() => log.length === 3);
    assert.deepEqual(log, ['first begins', 'first ends', 'second']);
  },

  'counts the receivers in the receipt': async (setup) => {
    await setup.collect(0, ['/r']);
    await setup.collect(1, ['/r']);
    await setup.collect(2, ['/r']);
    const receipt = setup.buses[0].publish('/r', 1);
    const expected = setup.isCluster ? { local: 1, nodes: 2 } : { local: 3, nodes: 0 };
    assert.deepEqual(receipt, { ...expected, groups: 0, dropped: 0 });
    assert.deepEqual(setup.buses[0].publish('/nobody', 1), { local: 0, nodes: 0, groups: 0, dropped: 0 });
  },

  'evaluates a lazy payload never without and once with many subscribers': async (setup) => {
    let calls = 0;
    const value = (): number => (calls += 1);
    setup.buses[0].publish('/lazy', value);
    assert.equal(calls, 0);
    const [first, second] = [await setup.collect(1, ['/lazy']), await setup.collect(2, ['/lazy'])];
    setup.buses[0].publish('/lazy', value);
    await setup.until(() => first.length === 1 && second.length === 1);
    assert.equal(calls, 1);
  },

  'keeps the order of one publisher': async (setup) => {
    const values: unknown[] = [];
    await setup.subscribe(1, '/o/*', (event) => void values.push(event.value));
    for (let index = 0; index < 1000; index += 1) setup.buses[0].publish(`/o/${index % 7}`, index);
    await setup.until(() => values.length === 1000);
    assert.deepEqual(
      values,
      Array.from({ length: 1000 }, (_, index) => index),
    );
  },

  'confirms what was handled, and says who failed': async (setup) => {
    await setup.subscribe(1, '/c', () => undefined);
    const good = await setup.settle(setup.buses[0].publishConfirmed('/c', 1, { level: 'handled' }));
    assert.deepEqual([good.confirmed.length, good.missing.length, good.resent], [1, 0, false]);
    await setup.subscribe(2, '/c', () => Promise.reject(new Error('no')));
    const bad = await setup.settle(setup.buses[0].publishConfirmed('/c', 1, { level: 'handled' }).catch(recoverReport));
    assert.deepEqual(
      bad.missing.map(({ why }) => why),
      ['handler-failed'],
    );
  },

  'answers a request, and reports at once that there is no responder': async (setup) => {
    await assert.rejects(setup.settle(setup.buses[0].request('/q/1', 1)), hasCode('no-responders'));
    const responder = setup.buses[1].respond(
      '/q/{n}',
      (event) => `${event.captures['n'] ?? ''} ${String(event.value)}`,
    );
    await setup.settle(responder.ready({ scope: 'cluster' }));
    const answer = await setup.settle(setup.buses[0].request('/q/7', 'x'));
    assert.equal(answer.value, '7 x');
    responder.stop();
  },

  'cancels responders when the first answer has come': async (setup) => {
    let cancelled = 0;
    let begin: (() => void) | undefined;
    // A responder that was not asked before the first answer is not asked at all.
    const begun = new Promise<void>((resolve) => {
      begin = resolve;
    });
    const responders = [
      setup.buses[1].respond('/w', async () => {
        await begun;
        return 'first';
      }),
      setup.buses[2].respond('/w', (_, context) => {
        context.cancel.listen(() => (cancelled += 1));
        begin?.();
        return new Promise(() => undefined);
      }),
    ];
    for (const responder of responders) await setup.settle(responder.ready({ scope: 'cluster' }));
    const answer = await setup.settle(setup.buses[0].request('/w', 1));
    assert.equal(answer.value, 'first');
    await setup.until(() => cancelled === 1);
  },

  'takes many answers': async (setup) => {
    for (const index of [1, 2] as const) {
      const responder = setup.buses[index].respond('/m', async function* answers() {
        for (let count = 0; count < 40; count += 1) {
          await Promise.resolve();
          yield index * 100 + count;
        }
      });
      await setup.settle(responder.ready({ scope: 'cluster' }));
    }
    const values = await setup.settle(takeAll(setup.buses[0].requestMany('/m', 1)));
    assert.equal(new Set(values).size, 80);
    const few = await setup.settle(takeAll(setup.buses[0].requestMany('/m', 1, { answersMax: 5 })));
    assert.equal(few.length, 5);
  },

  'tells the asker what a responder threw': async (setup) => {
    const responder = setup.buses[1].respond('/t', () => Promise.reject(new Error('valve stuck')));
    await setup.settle(responder.ready({ scope: 'cluster' }));
    await assert.rejects(setup.settle(setup.buses[0].request('/t', 1)), /\[remote\].*valve stuck/);
  },

  'tells the asker the code, details and causes that a responder threw, and that it ran': async (setup) => {
    const details = { valve: 7 };
    const responder = setup.buses[1].respond('/t', () => {
      throw new ClusterError('overloaded', 'no pressure', { details, cause: new RangeError('too low') });
    });
    await setup.settle(responder.ready({ scope: 'cluster' }));
    await assert.rejects(setup.settle(setup.buses[0].request('/t', 1)), (error) => {
      assert.ok(error instanceof ClusterError && error.cause instanceof Error);
      assert.deepEqual([error.code, error.details, error.cause.name], ['overloaded', details, 'RangeError']);
      assert.match(error.message, /^\[overloaded\] no pressure/);
      assert.equal(mayHaveRun(error), true);
      return true;
    });
  },

  'replaces patterns of a running subscription': async (setup) => {
    const got: string[] = [];
    const subscription = await setup.subscribe(1, '/u/old', (event) => void got.push(event.topic));
    subscription.update(['/u/new', '/u/other']);
    await setup.settle(subscription.ready({ scope: 'cluster' }));
    setup.publish(0, '/u/old');
    setup.publish(0, '/u/new');
    await setup.until(() => got.length === 1);
    await setup.rest();
    assert.deepEqual(got, ['/u/new']);
    assert.equal(subscription.revision, 1);
  },

  'keeps the subscriptions of a restarted node, and none of its earlier life': async (setup) => {
    const older = await setup.collect(1, ['/life/old', '/life/both']);
    await setup.collect(2, ['/life/other']);
    // A single node has no peer whose life could end.
    if (!(await setup.restart(1))) return;
    const newer = await setup.collect(1, ['/life/new', '/life/both', '/life/probe']);
    const reached = (topic: string): number => setup.buses[0].publish(topic, topic).nodes;
    // While it is absent, it wants events of neither life.
    await setup.until(() => reached('/life/probe') === 1 && reached('/life/old') === 0);
    await setup.rest();
    const got = (): readonly string[] => newer.filter((topic) => topic !== '/life/probe');
    assert.deepEqual([reached('/life/old'), reached('/life/both'), reached('/life/new')], [0, 1, 1]);
    await setup.until(() => got().length === 2);
    await setup.rest();
    assert.deepEqual([older, got()], [[], ['/life/both', '/life/new']]);
  },

  'narrows a pattern to a set of values, also for other nodes': async (setup) => {
    const values = new Set(Array.from({ length: 2000 }, (_, index) => `d${index}`));
    const got = await setup.collect(1, ['/device/{id}/up'], { only: { capture: 'id', values } });
    setup.publish(0, '/device/d1999/up');
    setup.publish(0, '/device/d2000/up');
    await setup.until(() => got.length === 1);
    await setup.rest();
    assert.deepEqual(got, ['/device/d1999/up']);
  },

  'carries headers, keys and every kind of data': async (setup) => {
    const events: BusEvent[] = [];
    await setup.subscribe(1, '/d', (event) => void events.push(event));
    const value = { list: [1, { two: 2n }], bytes: Uint8Array.of(1, 2), map: new Map([['a', new Set([1])]]) };
    setup.buses[0].publish('/d', value, { headers: { trace: 'abc' }, key: 'k' });
    await setup.until(() => events.length === 1);
    assert.deepEqual(events[0]?.value, value);
    assert.deepEqual({ ...events[0].headers }, { trace: 'abc' });
  },
};

async function takeAll(events: AsyncIterable<BusEvent>): Promise<unknown[]> {
  const values: unknown[] = [];
  for await (const event of events) values.push(event.value);
  return values;
}
