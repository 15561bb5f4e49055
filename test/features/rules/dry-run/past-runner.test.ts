import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { CancelSource } from '../../../../src/base/cancel.ts';
import { toWallMs } from '../../../../src/base/clock.ts';
import { parsePattern } from '../../../../src/base/topic.ts';
import { PastEvents } from '../../../../src/features/rules/dry-run/past-events.ts';
import { callWire } from '../../../../src/host/operations/call-nodes.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import type { PastRequest, PastResult, PastRun } from '../../../../src/features/rules/dry-run/past-results.ts';
import { fillWire, tryPastWire } from '../../../../src/features/rules/dry-run/past-wires.ts';
import { typeCommand } from '../../../cli/sim-command.ts';
import { key, TenantSite } from '../../../cluster/access/tenant-site.ts';
import { readNamedBlock } from '../../../docs/snippets.ts';
import { settleLoading } from '../../../settle-loading.ts';
import { Plant } from '../../../state/resources/plant.ts';

const topicOf = (id: string, product = 'p'): string => `/device/${product}/${id}/message/property/report`;
const ruleOf = (fields: string, name = 'r'): string =>
  `{ kind: rule, name: ${name}, from: '${topicOf('{device}')}', ${fields} }`;
const hot = (limit: number): string => ruleOf(`each: device, alarm: { raise: value.properties.t > ${limit} }`);
const minuteMs = 60_000;

class Past {
  readonly plant: Plant;
  /** A round hour, some days ago. */
  readonly startMs: number;

  constructor(plant: Plant) {
    this.plant = plant;
    this.startMs = (Math.floor(this.nowMs / 3_600_000) - 72) * 3_600_000;
  }

  static async start(nodes: Parameters<typeof Plant.of>[0] = { a: { data: 'data' } }): Promise<Past> {
    const plant = await Plant.of(nodes);
    await settleLoading(plant.simulator, plant.resources.apply([{ file: 'f', text: '{ kind: history, name: all }' }]));
    await plant.apply('{ kind: history, name: all }');
    return new Past(plant);
  }

  get nowMs(): number {
    return this.plant.node('a').parts.clock.wallMs();
  }

  /** One value of `t` for each minute. */
  async write(device: string, values: readonly number[], stepMs = minuteMs): Promise<void> {
    const points = values.map((t, at) => ({ device, timeMs: this.startMs + at * stepMs, properties: { t } }));
    await this.plant.settle(this.plant.node('a').history.write(points));
  }

  ask(request: Partial<PastRequest>, wire: typeof tryPastWire | typeof fillWire = tryPastWire): Promise<PastResult> {
    const input = { text: '', from: this.startMs, ...request };
    return settleLoading(
      this.plant.simulator,
      callWire(this.plant.node('a').rpc, wire, input, { node: 'a', timeoutMs: 60_000 }),
    );
  }

  async run(...given: Parameters<Past['ask']>): Promise<PastRun> {
    const { faults, run } = await this.ask(...given);
    return run ?? assert.fail(JSON.stringify(faults));
  }

  /** As `difference key raised-cleared`, in minutes. */
  show({ alarms }: PastRun): string[] {
    const toMinutes = (timeMs: number | undefined): string =>
      timeMs === undefined ? '' : String((timeMs - this.startMs) / minuteMs);
    return alarms.map((one) => `${one.difference} ${one.key} ${toMinutes(one.raisedMs)}-${toMinutes(one.clearedMs)}`);
  }

  async read(device: string, property: string): Promise<unknown[]> {
    const query = { devices: [device], properties: [property], from: 0 };
    const { items } = await this.plant.settle(this.plant.node('a').history.points(query));
    return items.map(({ timeMs, properties }) => [(timeMs - this.startMs) / minuteMs, properties[property]]);
  }
}

describe('a rule that runs over the history', () => {
  it('warns, as apply does, if the running rule would ignore the time that its product declares', async () => {
    const past = await Past.start();
    const warned = async (text: string) => (await past.plant.commit(text)).warnings?.map(({ id }) => id);
    const timed = ruleOf('each: device, time: value.timeMs, alarm: { raise: value.properties.t > 80 }');
    assert.equal(await warned(hot(80)), undefined);
    assert.deepEqual(await warned('{ kind: product, name: p, timeField: ts }'), ['rule/r']);
    await past.plant.pass(1000);
    assert.deepEqual(await warned(hot(80)), ['rule/r']);
    assert.match((await past.run({ text: hot(80) })).notes.join(), /readings of p .*time: value\.timeMs/);
    assert.deepEqual((await past.run({ text: timed })).notes, []);
    for (const text of [timed, ruleOf('to: /out'), ruleOf('each: device, alarm: { silent: 1h }')]) {
      assert.equal(await warned(text), undefined);
    }
  });

  it('shows the alarms that it adds, removes and changes, with a chart, and sends nothing', async () => {
    const past = await Past.start();
    await past.plant.apply(hot(80));
    await past.write('p/a', [70, 82, 70, 82, 90, 70, 90, 70, 5]);
    await past.write('other/a', [99]);
    const sent: string[] = [];
    past.plant.node('a').bus.subscribe(['/alarm/**', '/page'], ({ topic }) => void sent.push(topic));
    const text = ruleOf(
      "each: device, alarm: { raise: 'value.properties.t > 85 || value.properties.t < 10' }, to: /page",
    );
    const run = await past.run({ text, to: past.startMs + 200 * minuteMs });
    assert.deepEqual(past.show(run), ['removed a 1-2', 'changed a 4-5', 'same a 6-7', 'added a 8-']);
    assert.deepEqual(run.counts, { added: 1, removed: 1, changed: 1, same: 1 });
    assert.deepEqual([run.events, run.reachedMs, run.periodMs, run.notes], [9, run.toMs, minuteMs, []]);
    assert.deepEqual([run.alarms[1]?.device, run.alarms[1]?.stored?.raisedMs], ['p/a', past.startMs + 3 * minuteMs]);
    assert.deepEqual(run.edited.active.slice(0, 10), [0, 0, 0, 0, 1, 0, 1, 0, 1, 1]);
    assert.deepEqual(run.stored?.raised.slice(0, 10), [0, 1, 0, 1, 0, 0, 1, 0, 0, 0]);
    assert.deepEqual(run.series[0]?.max.slice(7, 10), [70, 5, null]);
    await past.plant.pass(1000);
    assert.deepEqual(sent, []);
  });

  it('raises the alarms that the running rule has raised @slow', async () => {
    const past = await Past.start();
    const { plant } = past;
    const node = plant.node('a');
    const fleet = new SimFleet(plant);
    await settleLoading(plant.simulator, fleet.open(node));
    const rules = [
      'each: device, alarm: { raise: value.properties.t > 80 }',
      'each: device, alarm: { raise: value.properties.t > 80, clear: value.properties.t < 75, for: 2s, clearFor: 3s }',
      'each: device, alarm: { raise: value.properties.t > settings.limit, severity: { major: value.properties.t > 90 } }',
      'each: device, alarm: { raise: value.properties.t > 80, times: 2, within: 5s }',
      'each: device, alarm: { silent: 4s }',
      'each: device, time: value.timeMs, late: 1s, alarm: { raise: value.properties.t > 80, for: 2s }',
      'each: device, alarm: { raise: latest.t > 70 && latest.m.p > 1 }',
      "each: device, where: 'has(value.properties.t)', alarm: { raise: 'previous != null && previous.properties.t < value.properties.t' }",
      'each: labels.site, alarm: { raise: value.properties.t > 80, for: 1s }',
      'each: device, window: 5s, aggregate: { mean: { avg: value.properties.t } }, alarm: { raise: mean > 77 }',
      `each: device, with: { other: { latest: '${topicOf('a')}' } }, alarm: { raise: value.properties.t > other.properties.t }`,
      'total: { byLabel: site, every: 2s, maxAge: 5s, properties: { t: { sum: t } } }, alarm: { raise: value.properties.t > 90 }',
    ];
    const properties = fc.constantFrom({ t: 60 }, { t: 78 }, { t: 85, m: { p: 1 } }, { t: 95 }, { m: { p: 2 } });
    const step = fc.tuple(fc.constantFrom('a', 'b', 'c'), properties, fc.constantFrom(100, 700, 1900, 4500));
    let [round, alarmCount] = [0, 0];
    const property = fc.property(fc.array(step, { minLength: 20, maxLength: 30 }), async (steps) => {
      const product = `p${(round += 1)}`;
      const texts = rules.map((fields, at) => ruleOf(fields, `r${at}`).replaceAll('/p/', `/${product}/`));
      for (const [id, site] of Object.entries({ a: 'north', b: 'north', c: 'south' })) {
        const entry = { labels: { site }, settings: { limit: id === 'a' ? 70 : 80 } };
        await settleLoading(plant.simulator, node.devices.put(`${product}/${id}`, entry));
      }
      const devices = new Map(['a', 'b', 'c'].map((id) => [id, fleet.connect('a', `${product}/${id}`)]));
      await plant.apply(...texts);
      // A rule reads the present state in its first half minute. No report then has the time of a total.
      await plant.pass(35_050 - (past.nowMs % 1000));
      const live = new Map<string, Alarm>();
      const subscription = node.bus.subscribe(
        '/alarm/*/*',
        ({ value }) => void live.set((value as Alarm).id, value as Alarm),
      );
      const from = past.nowMs;
      for (const [id, values, pauseMs] of steps) {
        devices.get(id)?.publish('report', values);
        await plant.pass(pauseMs);
      }
      await plant.pass(20_000);
      subscription.stop();
      const to = past.nowMs;
      for (const [at, text] of texts.entries()) {
        const { alarms, counts } = await past.run({ text, from, to });
        const own = [...live.values()].filter(({ rule }) => rule === `r${at}`);
        // A running rule takes a total, and the first report of a device, a moment after its time.
        const show = (name: string, ...timesMs: (number | undefined)[]): string =>
          `${name} ${String(timesMs.map((timeMs) => timeMs && Math.round((timeMs - from) / 50)))}`;
        assert.deepEqual(
          alarms.map((one) => show(one.key, one.raisedMs, one.clearedMs)).toSorted(),
          own.map((one) => show(one.key, one.raisedMs, one.active ? undefined : one.atMs)).toSorted(),
          text,
        );
        assert.equal(counts.same, own.length);
        alarmCount += own.length;
      }
      await plant.done(plant.resources.delete(texts.map((_, at) => `rule/r${at}`)));
    });
    await fc.assert(property, { numRuns: 5, endOnFailure: true });
    assert.ok(alarmCount > 5 * rules.length);
  });

  it('replays the events and connects of a device, and reports what is missing from the history', async () => {
    const past = await Past.start();
    const { bus } = past.plant.node('a');
    for (const [end, value] of Object.entries({
      'message/event/fault': { data: { code: 7 } },
      offline: { reason: 'lost' },
    })) {
      bus.publish(`/device/p/a/${end}`, { timeMs: past.startMs + (end === 'offline' ? 2 : 1) * minuteMs, ...value });
    }
    await past.plant.pass(1000);
    const alarm = `alarm: { raise: value.data.code == 7, clear: 'value.reason == "lost"' }`;
    const run = await past.run({
      text: `{ name: r, from: ['/device/p/{device}/**', '/mqtt/{device}'], each: device, ${alarm} }`,
    });
    assert.deepEqual([past.show(run), run.notes], [['added a 1-2'], ['the history has no events of /mqtt/*']]);
    await assert.rejects(past.ask({ text: '{ name: r, from: /device-state/p/*, to: /out }' }), /takes none of them/);
    await assert.rejects(past.ask({ text: `${hot(1)}\n---\n${ruleOf('to: /out', 's')}` }), /which has r, s/);
    await assert.rejects(past.ask({ text: hot(1), from: 'soon' }), { code: 'invalid-options' });
    assert.match(String((await past.ask({ text: ruleOf('where: velue, to: /out') })).faults[0]?.found), /velue/);
  });

  it('runs on the node that has the table of the stored rule @slow', async () => {
    const past = await Past.start({ a: { data: 'data' }, b: { data: 'data' } });
    const text = `kind: rule\nname: r\nnodes: [b]\nfrom: ${topicOf('{device}')}\neach: device
with:\n  row:\n    table: !file limits.csv\n    key: device\nalarm: { raise: value.properties.t > row.max }`;
    const files = { 'limits.csv': { base64: Buffer.from('device,max\na,50\n').toString('base64') } };
    await past.plant.done(past.plant.resources.apply([{ file: 'f', text, files }]));
    await past.write('p/a', [60, 40]);
    assert.deepEqual(past.show(await past.run({ text })), ['same a 0-1']);
  });

  it('gets each report once and in time order, however little fits into memory', async () => {
    const past = await Past.start();
    const values = Array.from({ length: 40 }, (_, at) => at);
    await past.write('p/a', values, 7 * minuteMs);
    await past.write('p/b', values, 100 * minuteMs);
    const read = async (bytesMax: number): Promise<number[]> => {
      const selection = { patterns: parsePattern(topicOf('*')), needsAttributes: false, cancel: new CancelSource() };
      const reader = new PastEvents(past.plant.node('a'), {
        ...selection,
        bytesMax,
        addNote: (text) => assert.fail(text),
      });
      const timesMs: number[] = [];
      for await (const { events } of reader.read(past.startMs, past.nowMs)) {
        for (const { timeMs } of events) timesMs.push((timeMs - past.startMs) / minuteMs);
      }
      return timesMs;
    };
    const expected = values.flatMap((at) => [7 * at, 100 * at]).toSorted((left, right) => left - right);
    assert.deepEqual(await past.plant.settle(read(2000)), expected);
    await assert.rejects(past.plant.settle(read(100)), { code: 'too-large' });
  });

  it('returns a partial result at its deadline', async () => {
    const past = await Past.start();
    await past.write('p/a', [90]);
    const run = await past.run({ text: hot(80), deadlineMs: 1 });
    assert.deepEqual(
      [run.reachedMs < run.toMs, run.notes],
      [true, ['the run was cut, because its deadline has passed']],
    );
  });

  it('backfills derived readings, windows and totals', async () => {
    const past = await Past.start();
    await past.write('p/a', [1, 2, 3, 4, 5]);
    await past.write('p/b', [10]);
    const twice = ruleOf(
      "select: { timeMs: value.timeMs, properties: { twice: 2 * value.properties.t } }, to: '/history/p/{device}'",
    );
    const range = { from: past.startMs + minuteMs, to: past.startMs + 4 * minuteMs + 1 };
    assert.deepEqual([(await past.run({ text: twice, ...range })).points, await past.read('p/a', 'twice')], [4, []]);
    assert.equal((await past.run({ text: twice, ...range }, fillWire)).points, 4);
    assert.deepEqual(await past.read('p/a', 'twice'), [
      [1, 4],
      [2, 6],
      [3, 8],
      [4, 10],
    ]);
    const sums =
      "each: device, window: 2m, aggregate: { s: { sum: value.properties.t } }, select: { properties: { s: s } }, to: '/history/q/{key}'";
    await past.run({ text: ruleOf(sums), ...range }, fillWire);
    assert.deepEqual(await past.read('q/a', 's'), [[4, 7]]);
    const total = ruleOf(
      `total: { every: 2m, maxAge: 3m, properties: { t: { sum: t } } }, to: '${topicOf('{key}', 'site')}'`,
    );
    await past.run({ text: total, ...range }, fillWire);
    assert.deepEqual(await past.read('site/all', 't'), [
      [2, 13],
      [4, 5],
    ]);
    await assert.rejects(past.ask({ text: total, devices: ['p/a'] }, fillWire), /needs all devices/);
    await assert.rejects(
      past.ask({ text: total.replace('maxAge: 3m', 'maxAge: -1') }, fillWire),
      /needs a limited maxAge/,
    );
    for (const text of [hot(1), ruleOf("http: { url: 'https://a.test' }")]) {
      await assert.rejects(past.ask({ text }, fillWire), /only publishes readings/);
    }
  });

  it('is limited to the tenant, the devices and the permissions of its caller @slow', async () => {
    const site = await TenantSite.start();
    const timeMs = Math.floor(site.node.parts.clock.wallMs()) - minuteMs;
    await site.apply(
      'root',
      `{ kind: account, name: some, key: ${key}, manage: [rules, devices], devices: [p/mine] }`,
      `{ kind: account, name: blind, key: ${key}, manage: [rules] }`,
      `{ kind: account, name: viewer, key: ${key}, manage: [rules], view: [devices] }`,
    );
    for (const [user, ids] of Object.entries({
      root: ['mine', 'root'],
      'admin@acme': ['acme'],
      'admin@zeta': ['zeta'],
    })) {
      await site.apply(user, '{ kind: history, name: all }', ...(user === 'admin@acme' ? [hot(80)] : []));
      await site.plant.pass(3000);
      await site.read(user, 'readings/write', {
        points: ids.map((id) => ({ device: `p/${id}`, timeMs, properties: { t: 90 } })),
      });
    }
    const text = hot(85).replace('/p/', '/*/');
    const show = async (user: string, more = {}): Promise<string[]> => {
      const answer = await site.read(user, 'rules/try-history', { text, from: '1h', ...more });
      assert.doesNotMatch(answer, /tenant--/);
      return (JSON.parse(answer) as PastResult).run?.alarms.map((one) => `${one.difference} ${one.device}`) ?? [];
    };
    assert.deepEqual(await show('root'), ['added p/mine', 'added p/root']);
    assert.deepEqual(await show('some'), ['added p/mine']);
    assert.deepEqual(await show('admin@acme'), ['same p/acme']);
    assert.deepEqual(await show('admin@zeta', { text: text.replace('name:', 'tenant: acme, name:') }), [
      'added p/zeta',
    ]);
    assert.deepEqual(await show('root', { text: text.replace('name:', 'tenant: acme, name:') }), ['same p/acme']);
    const fill = (to: string) => ({
      text: ruleOf(`select: { properties: { u: 1 } }, to: '/history/p/${to}'`),
      from: '1h',
    });
    for (const [user, address, body] of [
      ['blind', 'rules/try-history', { text, from: '1h' }],
      ['some', 'rules/try-history', { text, from: '1h', devices: ['p/root'] }],
      ['viewer', 'rules/fill', fill('{device}')],
      ['some', 'rules/fill', fill('root')],
    ] as const) {
      assert.equal((await site.ask(user, address, body)).status, 403, `${user} ${address}`);
    }
    assert.match(await site.read('admin@acme', 'rules/fill', fill('{device}')), /"points":1/);
    assert.match(await site.read('admin@acme', 'readings?property=u'), /"device":"p\/acme"/);
    const relayed = await site.relay('some', 'rules/fill', { ...fill('root'), scope: ['*'] });
    assert.equal(relayed.status, 403, relayed.text);
  });
});

describe('the commands of the guide that run a rule over the history', () => {
  const page = 'docs/guide/rule-tools.md';

  it('print the alarms that a higher limit changes, exactly as the guide does @slow', async () => {
    const { plant } = await Past.start();
    const node = plant.node('a');
    const nowMs = Date.parse('2026-01-12T09:00Z');
    node.parts.clock.wallMs = () => toWallMs(nowMs);
    const overheated = (limit: number): string =>
      `{ kind: rule, name: overheated, from: '${topicOf('{device}', 'boiler')}', each: device, alarm: { raise: value.properties.t > ${limit} } }`;
    await plant.apply('{ kind: history, name: all, keep: 90d }', overheated(80));
    const peaks = [
      { id: 'b1', fromMs: Date.parse('2025-12-20T12:00Z'), minutes: 3, t: 90 },
      { id: 'b1', fromMs: Date.parse('2026-01-05T10:00Z'), minutes: 2, t: 82 },
      { id: 'b2', fromMs: Date.parse('2026-01-09T06:10Z'), minutes: 4, t: 82 },
      { id: 'b2', fromMs: Date.parse('2026-01-09T06:14Z'), minutes: 5, t: 90 },
    ];
    const pointOf = (id: string, timeMs: number) => {
      const peak = peaks.find(
        (one) => one.id === id && timeMs >= one.fromMs && timeMs < one.fromMs + one.minutes * minuteMs,
      );
      return { device: `boiler/${id}`, timeMs, properties: { t: peak?.t ?? 70 } };
    };
    for (let daysAgo = 30; daysAgo > 0; daysAgo -= 1) {
      const timesMs = Array.from({ length: 1440 }, (_, at) => nowMs + (at - 1440 * daysAgo) * minuteMs);
      await plant.settle(
        node.history.write(timesMs.flatMap((timeMs) => [pointOf('b1', timeMs), pointOf('b2', timeMs)])),
      );
    }
    assert.equal(
      await typeCommand(plant, readNamedBlock(page, 'past'), { 'overheated.yaml': overheated(85) }),
      readNamedBlock(page, 'past-output'),
    );
  });

  it('count the derived points, store them, and replace them after a correction', async () => {
    const past = await Past.start();
    const { plant } = past;
    const [count, fill, ...others] = readNamedBlock(page, 'fill').split('\n');
    assert.deepEqual(others, []);
    const power = readNamedBlock('docs/guide/history.md', 'rule');
    const points = [2, 3].map((amperes, at) => ({
      device: 'meter/m1',
      timeMs: past.startMs + at * minuteMs,
      properties: { volts: 230, amperes },
    }));
    await plant.settle(plant.node('a').history.write(points));
    assert.match(
      await typeCommand(plant, count, { 'power.yaml': power }),
      /^points for the history: 2, which rule fill would store$/m,
    );
    assert.deepEqual(await past.read('meter/m1', 'watts'), []);
    assert.match(await typeCommand(plant, fill, { 'power.yaml': power }), /^points for the history: 2, stored$/m);
    assert.deepEqual(await past.read('meter/m1', 'watts'), [
      [0, 460],
      [1, 690],
    ]);
    await typeCommand(plant, fill, { 'power.yaml': power.replace('.volts', '.volts * 2') });
    assert.deepEqual(await past.read('meter/m1', 'watts'), [
      [0, 920],
      [1, 1380],
    ]);
    assert.deepEqual(await past.read('meter/m1', 'volts'), [
      [0, 230],
      [1, 230],
    ]);
  });
});
