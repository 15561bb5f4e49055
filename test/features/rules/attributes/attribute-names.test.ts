import assert from 'node:assert/strict';
import { findTopicDevice } from '../../../../src/features/rules/attributes/attribute-names.ts';
import { compileRules } from '../../../../src/features/rules/rule-compiler.ts';
import { formatRuleFileError } from '../../../../src/features/rules/rule-file-error.ts';
import type { DryRunDevice, DryRunEvent } from '../../../../src/features/rules/rule-view.ts';
import { yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { readDryRunDevices } from '../../../../src/features/rules/dry-run/dry-run-devices.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { readNamedBlock } from '../../../docs/snippets.ts';
import { outputsOf } from '../dry-run-fixture.ts';

const head = 'name: r\nfrom: /device/boiler/{device}/message/**\n';
const clock = new Simulator({ seed: 1 });
const report = (id: string, properties: object, more = {}): DryRunEvent => ({
  topic: `/device/boiler/${id}/message/property/report`,
  value: { properties, ...more },
});
const run = (text: string, device: DryRunDevice, ...events: DryRunEvent[]): Promise<string[]> =>
  outputsOf(text, events, { devices: readDryRunDevices({ 'boiler/b1': device }) });

function faultsOf(text: string): string {
  const result = compileRules([{ file: 'r.yaml', text }], clock);
  return result.kind === 'faulty' ? result.faults.map((fault) => formatRuleFileError(fault)).join('\n') : '';
}

describe('the device attributes in a rule', () => {
  it('give each device of the guide its own limit', async () => {
    const text = readNamedBlock('docs/guide/alarms.md', 'over-its-limit');
    const device = { settings: { limit: '90' }, labels: { site: 'north' } };
    const events = [
      report('b1', { temperature: 85 }),
      report('b2', { temperature: 85 }),
      report('b1', { temperature: 95 }),
    ];
    const lines = await run(text, device, ...events);
    assert.deepEqual(
      lines.map((line) => line.replace(/ .*"value":/, ' ')),
      [
        '/alarm/over-its-limit/b2 {"site":null,"temperature":85},"device":"boiler/b2"}',
        '/alarm/over-its-limit/b1 {"site":"north","temperature":95},"device":"boiler/b1"}',
      ],
    );
  });

  it('are available in templates, in keys, at the end of a window and in the steps of a timer', async () => {
    const device = { labels: { site: 'north' }, wanted: { target: 5 } };
    const rules = [
      "to: '/out/{labels.site}'\nselect: wanted.target",
      "each: labels.site\nwindow: 1m\nselect: count + wanted.target - 1\nto: '/out/{key}'",
      "each: device\nalarm: { silent: 1m }\nto: '/out/{labels.site}'\nselect: wanted.target",
    ];
    for (const rule of rules) {
      assert.match(
        (await run(head + rule, device, report('b1', {}))).join(),
        /^\/out\/north (5|.*"value":5,"device":"boiler\/b1"\})$/,
        rule,
      );
    }
  });

  it('include the latest values of earlier reports, merged by path, except those of bad quality', async () => {
    const lines = await run(
      'name: r\nfrom: /device/boiler/*/message/event/*\nselect: latest\nto: /out',
      { latest: { mode: 'eco', t: 1 } },
      report('b1', { t: 2, motor: { rpm: 1, on: true } }),
      { topic: '/device/boiler/b1/message/event/e', value: {} },
      report('b1', { t: 3, motor: { rpm: 7 } }, { partial: true, quality: { t: 'bad' } }),
      { topic: '/device/boiler/b1/message/event/e', value: {} },
    );
    assert.deepEqual(lines, [
      '/out {"mode":"eco","motor":{"rpm":1,"on":true},"t":2}',
      '/out {"mode":"eco","motor":{"rpm":7,"on":true},"t":2}',
    ]);
  });

  it('parse a numeric or boolean setting, and give a hint for any other string', async () => {
    const settings = { a: '90', b: '2.50', c: 'TRUE', d: '007', e: '90 C', f: 3, constructor: 'x' };
    assert.deepEqual(
      await run(
        `${head}select: '[settings.a, settings.b, settings.c, settings.d, settings.f]'\nto: /out`,
        { settings },
        report('b1', {}),
      ),
      ['/out [90,2.5,true,"007",3]'],
    );
    for (const where of ['value.properties.t > settings.e', 'settings.e <= 5', 'labels.max < value.properties.t']) {
      const device = { settings: { e: '90 C' }, labels: { max: '5' } };
      const [line = ''] = await run(`${head}where: ${where}\nto: /out`, device, report('b1', { t: 1 }));
      assert.match(line, /one side is a string: write double/);
    }
    const [rule] = yamlToRules(`${head}where: settings.a == "90" && settings.d == "007"\nto: /out`, clock);
    assert.match(rule?.findWarnings().join('\n') ?? '', /^rule r: settings.a never equals the text "90"[^\n]*$/);
  });

  it('keep a setting that its product declares as a string, and let a rule compare it with one', async () => {
    const doubts: string[] = [];
    const lines = await outputsOf(
      `${head}where: settings.pin == "1234"\nselect: settings\nto: /out`,
      [report('b1', {})],
      {
        devices: readDryRunDevices({ 'boiler/b1': { settings: { pin: '1234', limit: '90' } } }),
        language: { findModel: () => ({ settings: { pin: { type: 'text' }, limit: { type: 'number' } } }) },
        warn: (doubt) => void doubts.push(doubt),
      },
    );
    assert.deepEqual([lines, doubts], [['/out {"pin":"1234","limit":90}'], []]);
  });

  it('do not shadow a name that a rule already defines, and are then not loaded', async () => {
    const rules = [
      'from: /device/boiler/{labels}/message/**\nselect: labels',
      `from: /device/boiler/*/message/**\nselect: '["b1"].map(settings, settings)[0]'`,
      `from: /device/boiler/*/message/**\nwindow: 1s\naggregate: { latest: { last: '"b1"' } }\nselect: latest`,
      `from: /device/boiler/*/message/**\nselect: value.?settings.orValue("b1")`,
    ].map((fields) => `name: r\n${fields}\nto: /out`);
    rules.push(`${head}steps: [{ name: wanted, select: device }, { to: /out, select: wanted }]`);
    for (const text of rules) {
      assert.deepEqual(yamlToRules(text, clock)[0]?.attributes.names, [], text);
      assert.deepEqual(await run(text, {}, report('b1', {})), ['/out "b1"'], text);
    }
    const both = 'name: r\nfrom: /device/boiler/{labels}/message/**\nselect: labels + settings.x\nto: /out';
    assert.deepEqual(await run(both, { settings: { x: '!' } }, report('b1', {})), ['/out "b1!"']);
  });

  it('are rejected with the position and a fix where they cannot work', () => {
    const mistakes = [
      ['name: r\nfrom: /room/{id}\nwhere: 1 < settings.max', /:3:12: expected a "from" below \/device/],
      ["name: r\nat: '0 7 * * *'\nselect: labels", /expected a "from" below/],
      [`${head}where: labels.floor == 2`, /expected double\(…\) around a label/],
      [`${head}where: device.settings.max > 1`, /expected settings without "device."/],
      [`${head}where: secrets.password == "a"`, /Unknown variable: secrets/],
      [`${head}where: latest.on\nsteps: [{ name: latest, select: 1 }]`, /another name for the step latest/],
    ] as const;
    for (const [text, fault] of mistakes) assert.match(faultsOf(`${text}\nto: /out`), fault);
    for (const given of [[], { b1: {} }, { 'a/b': { secrets: {} } }, { 'a/b': { labels: { floor: 2 } } }]) {
      assert.throws(() => readDryRunDevices(given), { code: /^invalid-/ });
    }
  });

  it('belong to the device in the topic, and never to a device of another tenant', () => {
    const acme = 'tenant--acme.r';
    const cases = [
      ['r', '/device/boiler/a%2Fb/online', 'boiler/a/b'],
      ['r', '/hall1/device/boiler/b1/online', 'boiler/hall1/b1'],
      ['r', '/$tenant/acme/device/boiler/b1/online', 'tenant--acme.boiler/b1'],
      ['r', '/device/tenant--acme.boiler/b1/online', undefined],
      ['r', '/device/boiler', undefined],
      [acme, '/device/boiler/b1/online', 'tenant--acme.boiler/b1'],
      [acme, '/device/tenant--zeta.boiler/b1/online', 'tenant--acme.tenant--zeta.boiler/b1'],
      [acme, '/$tenant/zeta/device/boiler/b1/online', undefined],
    ] as const;
    for (const [rule, topic, device] of cases) assert.equal(findTopicDevice(rule, topic), device, topic);
  });
});
