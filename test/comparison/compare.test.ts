import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { routineDifferences } from './allowed-differences.ts';
import { callDifferences } from './calls/call-differences.ts';
import { callers } from './calls/draw-calls.ts';
import { compareSides, type Comparison, findingToText, shrink } from './compare.ts';
import { calls } from './comparisons.ts';
import { listReadRoutes } from './final-queries.ts';
import { isObject, toText } from './observations.ts';
import { runDay, type Side } from './run-day.ts';
import type { Workload } from './workload.ts';
import { allWorkloads } from './workloads/all-workloads.ts';
import { chargers } from './workloads/chargers.ts';
import { devices } from './workloads/devices.ts';

/** An application that wrongly keeps its count in the memory of its servers. */
const forgetful: Workload = {
  name: 'forgetful',
  start({ site, record }) {
    return {
      serve({ name, bus }) {
        let count = 0;
        if (name === 'a') bus.respond('/count', () => (count += 1));
      },
      prepare: () => site.sleep(1000).then(() => void site.app.bus.request('/count', 0)),
      run: async () => undefined,
      finish: async () => record('count', (await site.app.bus.request('/count', 0)).value),
    };
  },
};
const idle: Workload = { name: 'idle', start: () => ({ run: async () => undefined }) };

/** One observation from the far end of each workload. */
const expectedKeys = [
  'calls/handler of note 0',
  'events/news',
  'streams/audit of 0',
  'streams//remind/0',
  'state/cart 0',
  'jobs/attempts of render-0',
  'devices/message to people about p3',
  'devices/bridged to the web from m1',
  'devices/bridged to device/meter/m1/message/property/report',
  'edge/all-pumps /device/pump/e1/message/property/report',
  'resources/ledger /entry',
];

/**
 * The first three describe nodes, and the day has no files and no rollouts. If a new operation appears here, give a
 * workload the `subjects` or `queries` that it needs.
 */
const uncomparedPaths = [
  'doctor',
  'explain',
  'receivers',
  'files/info',
  'files/read',
  'rollouts/devices',
  'rollouts/status',
]
  .map((path) => `/api/${path}`)
  .toSorted();

function hasError(values: unknown): boolean {
  return [values].flat().some((value) => isObject(value) && 'error' in value && 'message' in value);
}

describe('a comparison of two runs', () => {
  for (const [page, heading, allowed] of [
    ['docs/guarantees.md', 'Routine events', routineDifferences],
    ['docs/guide/rpc.md', 'What depends on the caller', callDifferences],
  ] as const) {
    it(`allows exactly the differences that ${page} lists`, () => {
      const [, section = ''] = readFileSync(page, 'utf8').split(`\n## ${heading}\n`);
      const rows = section.split(/^## /m)[0]?.match(/(?<=^\| )[^|]+(?= \|)/gm) ?? [];
      assert.deepEqual(
        rows.slice(1),
        allowed.map(({ name }) => name),
      );
    });
  }

  it('has calls that succeed on every way, and calls that fail with each usual code @slow', async () => {
    const observations = await calls.run(calls.createSides(1)[1]);
    const keys = [...observations.keys()];
    for (const way of callers.flatMap((caller) => [`${caller} unary`, `${caller} stream`])) {
      assert.ok(
        keys.some((key) => new RegExp(`^s\\d+ ${way},.*: result$`).test(key)),
        way,
      );
    }
    const errors = toText(keys.filter((key) => key.endsWith(': error')).map((key) => observations.get(key)));
    for (const code of ['invalid-value', 'conflict', 'remote', 'deadline-exceeded', 'no-responders', 'incompatible']) {
      assert.ok(errors.includes(`{"code":"${code}"`), code);
    }
  });

  it('has a calm day on which everything works, so that two runs cannot agree by failing alike', async () => {
    const observations = await runDay({ seed: 1, workloads: allWorkloads, events: [] });
    const succeeded = [...observations].filter(([, values]) => !hasError(values)).map(([key]) => key);
    const failed = [...observations].filter(([key, values]) => !key.startsWith('GET ') && hasError(values));
    assert.deepEqual(
      failed.filter(([, values]) => !toText(values).includes('sold out')),
      [],
    );
    for (const key of expectedKeys) assert.ok(succeeded.includes(key), key);
    assert.equal(observations.get('failure'), undefined);
    const neverAnswered = (await listReadRoutes()).filter(({ path }) => {
      const pattern = new RegExp(`^GET ${path.slice('/api/'.length).replaceAll(/\{\w+\}/g, '[^/?]+')}(\\?|$)`);
      return !succeeded.some((key) => pattern.test(key));
    });
    assert.deepEqual(neverAnswered.map(({ path }) => path).toSorted(), uncomparedPaths);
  });

  it('has a calm day on which chargers report, raise alarms, get commands and responses @slow', async () => {
    const observations = await runDay({ seed: 1, workloads: [chargers('session')], events: [] });
    const find = (key: string): readonly unknown[] => [observations.get(`chargers/${key}`) ?? []].flat();
    assert.equal(observations.get('failure'), undefined);
    assert.equal(find('/device/charger/c1/message/property/report').length, 30);
    assert.deepEqual([find('/hot/c1')[0], find('/gone/fails'), find('/gone/c1')], ['raised', ['raised'], []]);
    assert.equal(find('prices of c2')[1], 'c2 pays 180');
    assert.deepEqual(find('command 1'), [{ status: 'replied', output: 2 }]);
    assert.match(toText(find('command 5')), /the cable is stuck/);
  });

  it('finds a difference, and shrinks it to the workload and the event that cause it @slow', async () => {
    const calm = { seed: 1, workloads: [idle, forgetful], events: [] };
    const events = [
      { kind: 'reconnect of workers', atMs: 0, seed: 1 },
      { kind: 'rolling restart', atMs: 1000, seed: 1 },
    ] as const;
    const sides = [calm, { ...calm, events }] as const;
    const comparison: Comparison<Side> = {
      name: 'own',
      summary: '',
      allowed: routineDifferences,
      run: runDay,
      createSides: () => sides,
    };
    const finding = await shrink(comparison, { sides, differences: await compareSides(comparison, sides) });
    assert.deepEqual(findingToText(comparison, 1, finding).split('\n  ').slice(1, -1), [
      'workloads: forgetful',
      'side 2, at 1000 ms: rolling restart',
      'forgetful/count:[] 2 against 1',
    ]);
  });

  it('sees the same on each run of one side, so that a seed can be replayed @slow', async () => {
    const side = { seed: 1, workloads: [devices], events: [{ kind: 'added node', atMs: 5000, seed: 1 }] } as const;
    const [first, second] = [await runDay(side), await runDay(side)];
    assert.equal(first.get('failure'), undefined);
    // `doctor` examines the real machine.
    for (const observations of [first, second]) observations.delete('GET doctor');
    assert.deepEqual(first, second);
  });
});
