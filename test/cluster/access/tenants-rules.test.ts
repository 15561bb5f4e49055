import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { toClusterName } from '../../../src/base/tenant-names.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { message } from '../../features/broker/broker-fixture.ts';
import { key, subscribe, TenantSite } from './tenant-site.ts';

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);

describe('the rule of a tenant', () => {
  it('fails an event that needs too much work, and counts it', async () => {
    const site = await TenantSite.start();
    const doubling = numbers(18).map((at) => `{ name: s${at + 1}, select: [s${at}, s${at}] }`);
    const cases = [
      ['select: "value.map(a, value.map(b, value.map(c, c))).size()", to: /b', numbers(70), /too-large/],
      [`steps: [{ name: s0, select: value }, ${doubling.join()}]`, 1, /too-large|overloaded/],
      ['steps: [{ forEach: value, steps: [{ forEach: value, to: /b }] }]', numbers(60), /overloaded/],
      ['steps: [{ forEach: value.l, to: /b }]', { l: numbers(20), s: 'a'.repeat(400_000) }, /overloaded/],
      [`steps: [{ forEach: value, to: /b, select: [${numbers(1000).join()}] }]`, numbers(400), /overloaded/],
    ] as const;
    for (const [index, [fields, value, code]] of cases.entries()) {
      const reply = await site.apply('admin@acme', `{ kind: rule, name: r${index}, from: /a/${index}, ${fields} }`);
      assert.equal(reply.status, 200, reply.text);
      await site.read('admin@acme', 'publish', { topic: `/a/${index}`, value });
      await site.plant.pass(500);
      const info = (await site.read('admin@acme', 'rules')).split(`"name":"r${index}"`)[1] ?? '';
      assert.match(info, /"failed":1\b/, fields);
      assert.match(info, code, fields);
    }
  });

  // Each use costs 10,000 steps, so 200 of them are more than the shares of three nodes.
  const costly = `'[1, 2, 3, 4, 5].all(n, timestamp(0).getHours("UTC") == 0)'`;
  const windows = 'each: value.properties.n, window: 2s';
  for (const [what, fields] of [
    ['acknowledged reports', `where: ${costly}, to: /mqtt/out`],
    ['acknowledged reports at the owners of their keys', `${windows}, where: ${costly}, to: /mqtt/out`],
    ['windows that close together', `${windows}, having: ${costly}, to: /mqtt/out`],
    ['the actions for such windows', `${windows}, steps: [{ if: ${costly}, to: /mqtt/out }]`],
  ]) {
    it(`holds back ${what} while its share is low @slow`, async () => {
      const site = await TenantSite.start({ copies: 3 }, ['b', 'c']);
      const from = '/device/boiler/*/message/property/report';
      await site.plant.apply(`{ kind: rule, name: r, tenant: acme, from: ${from}, ${fields} }`);
      await site.plant.pass(5000);
      const [device, reader] = [await site.connect('admin@acme', 'b1'), await site.connect('admin@acme', 'reader')];
      await subscribe(reader, 'out');
      for (const n of numbers(200)) device.send({ ...message('boiler/b1/report', `{"n":${n}}`, 1), messageId: n + 1 });
      await site.plant.pass(10_000);
      assert.deepEqual([device.take().length, reader.take().length], [200, 200]);
    });
  }

  for (const [what, fields] of [
    ['events', `where: ${costly}, to: /out`],
    [
      'events at the owners of their keys',
      `each: '"one"', where: ${costly}, select: 'previous == -1 ? 0 : value', to: /out`,
    ],
  ]) {
    it(`delays ${what} while its share is low, and keeps their order${what === 'events' ? '' : ' @slow'}`, async () => {
      const { plant, node } = await TenantSite.start({}, ['b', 'c']);
      await plant.apply(`{ kind: rule, name: r, tenant: acme, from: /in/*, ${fields} }`);
      await plant.pass(5000);
      const got: number[] = [];
      node.bus.subscribe('/$tenant/acme/out', ({ value }) => void got.push(Number(value)));
      await plant.pass(500);
      for (const n of numbers(120)) node.bus.publish(`/$tenant/acme/in/${n % 3}`, n);
      await plant.pass(3000);
      const inOrder = (list: number[]): number[][] => numbers(3).map((rest) => list.filter((n) => n % 3 === rest));
      assert.deepEqual(inOrder(got), inOrder(numbers(120)));
    });
  }

  it('passes no queued event to a version with different topics', async () => {
    const { plant, node } = await TenantSite.start();
    const version = (name: string): string =>
      `{ kind: rule, name: r, tenant: acme, from: /${name}, where: ${costly}, select: '"${name}"', to: /out }`;
    await plant.apply(version('old'));
    const got: unknown[] = [];
    node.bus.subscribe('/$tenant/acme/out', ({ value }) => void got.push(value));
    await plant.pass(5000);
    for (const n of numbers(120)) node.bus.publish('/$tenant/acme/old', n);
    await plant.apply(version('new'));
    await plant.pass(3000);
    assert.deepEqual([got.length, new Set(got)], [120, new Set(['old'])]);
  });

  it('clears the alarm of its own removed device, and not for the same name of another owner @slow', async () => {
    const { plant, node } = await TenantSite.start();
    const owners = [undefined, 'acme', 'zeta'];
    const fields = 'from: /device/boiler/*/message/property/report, each: value.device, alarm: { raise: true }';
    await plant.apply(...owners.map((one) => `{ kind: rule, name: r, ${one ? `tenant: ${one}, ` : ''}${fields} }`));
    const cleared: string[] = [];
    node.bus.subscribe(['/alarm/**', '/$tenant/*/alarm/**'], ({ topic, value }) => {
      if (readField(value, 'active') === false) cleared.push(topic);
    });
    // Each owner removes one name. The reports come afterwards, so no event of a removal can clear their alarms.
    for (const owner of owners) {
      const name = `${toClusterName(owner, 'boiler')}/of-${owner ?? 'root'}`;
      await plant.settle(node.devices.put(name));
      await plant.settle(node.devices.remove(name));
    }
    await plant.pass(1000);
    for (const root of ['', '/$tenant/acme', '/$tenant/zeta']) {
      for (const device of ['of-root', 'of-acme', 'of-zeta']) {
        node.bus.publish(`${root}/device/boiler/${device}/message/property/report`, { product: 'boiler', device });
      }
    }
    await plant.pass(35_000);
    assert.deepEqual(cleared.toSorted(), [
      '/$tenant/acme/alarm/r/of-acme',
      '/$tenant/zeta/alarm/r/of-zeta',
      '/alarm/r/of-root',
    ]);
  });

  it('has its alarms outside the scope of an account with a device of the same name', async () => {
    const site = await TenantSite.start();
    const fields = 'from: /device/boiler/*/message/property/report, each: value.device, alarm: { raise: true }';
    const account = (name: string, device: string): string =>
      `{ kind: account, name: ${name}, key: ${key}, manage: [alarms], devices: [${device}] }`;
    await site.plant.apply(
      `{ kind: rule, name: r, ${fields} }`,
      `{ kind: rule, name: r, tenant: acme, ${fields} }`,
      account('plain', 'boiler/b1'),
      account('helper', 'tenant--acme.boiler/b1'),
    );
    await site.plant.pass(5000);
    for (const root of ['', '/$tenant/acme']) {
      site.node.bus.publish(`${root}/device/boiler/b1/message/property/report`, { product: 'boiler', device: 'b1' });
    }
    await site.plant.pass(1000);
    const listRules = async (user: string): Promise<unknown> =>
      Array.from((await site.read(user, 'alarms')).matchAll(/"rule":"([^"]+)"/g), ([, rule]) => rule);
    assert.deepEqual([await listRules('plain'), await listRules('helper')], [['r'], ['tenant--acme.r']]);
    const clear = async (user: string): Promise<number> =>
      (await site.ask(user, 'alarms/clear', { rule: 'tenant--acme.r', key: 'b1' })).status;
    assert.deepEqual([await clear('plain'), await clear('helper')], [404, 200]);
  });

  for (const [what, fields] of [
    ['an event', 'alarm: { raise: true }'],
    ['a window', 'window: 1s, alarm: { raise: count > 0, clear: false }'],
    ['a window with held events', 'time: nowMs, late: 1s, window: 1s, alarm: { raise: count > 0, clear: false }'],
  ]) {
    it(`hides its alarm on ${what} in an operator rule from the scope of a same-named device${what === 'an event' ? '' : ' @slow'}`, async () => {
      const site = await TenantSite.start();
      const rights = `key: ${key}, manage: [alarms], subscribe: ['/**'], request: ['/**']`;
      await site.plant.apply(
        `{ kind: rule, name: r, from: ['/$tenant/**', /report], each: 'value.product + "/" + value.device', ${fields} }`,
        `{ kind: account, name: plain, ${rights}, devices: [boiler/b1] }`,
        `{ kind: account, name: helper, ${rights}, devices: [tenant--acme.boiler/b1] }`,
      );
      await site.plant.pass(5000);
      const taps = [
        await site.follow('plain', 'live?topic=/alarm/**'),
        await site.follow('helper', 'live?topic=/alarm/**'),
      ];
      site.node.bus.publish('/$tenant/acme/report', { product: 'boiler', device: 'b1' });
      await site.plant.pass(4000);
      const lists = [await site.read('plain', 'alarms'), await site.read('helper', 'alarms')];
      const seen = [...lists, ...taps.map((texts) => texts.join())].map((text) => text.includes('raised'));
      assert.deepEqual(seen, [false, true, false, true]);
      const [request, wish] = [
        { topic: '/alarm/r/boiler%2Fb1/acknowledge', value: {} },
        { rule: 'r', key: 'boiler/b1' },
      ];
      const replies = [
        await site.ask('plain', 'request', request),
        await site.ask('root', 'request', request),
        await site.ask('plain', 'alarms/clear', wish),
        await site.ask('helper', 'alarms/clear', wish),
      ];
      assert.deepEqual(
        replies.map(({ status }) => status),
        [404, 200, 404, 200],
      );
      site.node.bus.publish('/report', { product: 'boiler', device: 'b1' });
      await site.plant.pass(4000);
      assert.match(await site.read('plain', 'request', request), /"seen":true/);
    });
  }

  describe('with little memory', () => {
    let site: TenantSite;
    const metrics = new ProcessMetrics();
    const read = (name: string, label: string): number =>
      Number(
        new RegExp(`^scalebus_tenant_rule_${name}\\{(?=.*"small")(?=.*"${label}").*\\} (\\d+)`, 'm').exec(
          metrics.toPrometheusText(),
        )?.[1],
      );
    before(async () => {
      site = await TenantSite.start({ metrics });
      await site.plant.apply(
        '{ kind: tenant, name: small, ruleBytesMax: 512KiB }',
        '{ kind: rule, name: idle, tenant: small, from: /idle, to: /out }',
      );
    });

    for (const [part, parts, what, fields] of [
      ['keys', 2, 'windows', 'each: value.n, window: 1h, aggregate: { all: { last: value } }, to: /out'],
      ['keys', 2, 'latest values', "with: { l: { latest: '/in/{n}' } }, where: 'false', to: /out"],
      ['events', 8, 'events behind a delay', 'steps: [{ delay: 1h }]'],
      [
        'outputs',
        8,
        'outputs behind a delay',
        'each: value.text.size(), where: previous != value, steps: [{ delay: 1h }]',
      ],
      [
        'steps',
        8,
        'steps that wait',
        `steps: [{ parallel: [${numbers(40)
          .map(() => '{ delay: 1h }')
          .join()}] }]`,
      ],
      ['repeats', 16, 'keys of every', 'key: value.n, every: 1h, to: /out'],
    ] as const) {
      it(`limits and counts its ${what}`, async () => {
        const { plant, node } = site;
        const before = read('overflows_total', part);
        await plant.apply(`{ kind: rule, name: r, tenant: small, from: '/in/{n}', ${fields} }`);
        await plant.pass(3000);
        for (const n of numbers(300)) {
          node.bus.publish(`/$tenant/small/in/${n}`, { n, text: 'x'.repeat(1000) });
          if (n % 10 === 0) await plant.pass(50);
        }
        await plant.pass(1000);
        const [bytes, bytesMax] = [read('bytes', part), (512 * 1024) / parts];
        assert.ok(bytes > bytesMax / 2 && bytes < bytesMax * 1.1, `${bytes} of ${bytesMax} bytes`);
        assert.ok(read('overflows_total', part) > (before || 0));
        await plant.settle(node.resources.delete(['rule/tenant--small.r']));
        await plant.pass(6000);
        for (const one of ['keys', 'events', 'outputs', 'steps']) assert.equal(read('bytes', one), 0, one);
      });
    }
  });

  it('starts without an error if it joins the latest values', async () => {
    const site = await TenantSite.start();
    for (const name of ['first', 'second']) {
      await site.apply(
        'admin@acme',
        `{ kind: rule, name: ${name}, from: /a, with: { l: { latest: /x } }, to: /l, select: l }`,
      );
      await site.plant.pass(3000);
      assert.doesNotMatch(await site.read('admin@acme', 'rules'), /Expected/);
    }
  });
});
