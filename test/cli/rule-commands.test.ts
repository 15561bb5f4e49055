import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { firstValueFrom } from 'rxjs';
import { createProgram } from '../../src/cli/commands.ts';
import { createNode } from '../../src/node/create-node.ts';
import { checkRules, startRules } from '../../src/features/rules/node-rules.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { startWebServer } from '../features/rules/steps/outside-servers.ts';
import { KeptTerminal, makeCommandLine } from './cli-fixture.ts';

const rule =
  'name: warm\nfrom: /küche/温度/{id}\nwhere: >-\n  value.t > 30 &&\n  id != "ß"\neveryMs: 10\nselect:\n  t: value.t\nto: /heiß/{id}\n';
const alarm = 'name: hot\nfrom: /room/{id}\neach: id\nalarm: { raise: value.temperature > 30, repeat: 1h }';
const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le');

const readable: Readonly<Record<string, string | Buffer>> = {
  'a byte order mark': `\ufeff${rule}`,
  CRLF: rule.replaceAll('\n', '\r\n'),
  CR: rule.replaceAll('\n', '\r'),
  'UTF-16 and CRLF': utf16(`\ufeff${rule.replaceAll('\n', '\r\n')}`),
  'UTF-16 without a mark': utf16(rule),
  'big-endian UTF-16': utf16(`\ufeff${rule}`).swap16(),
  'tabs after the names': rule.replaceAll(': ', ':\t'),
  'names in capitals': `${rule.replaceAll(/^\w+:/gm, (name) => name.toUpperCase())}Placement: SPREAD`,
  underscores: rule.replace('everyMs', 'every_ms'),
  'dashes around it': `---\n${rule}---\n# the end\n`,
};

const refused: readonly (readonly [string, string | Buffer, RegExp])[] = [
  ['tabs in the indentation', rule.replace('  t:', '\tt:'), /:8:1: expected spaces, because YAML allows no tabs/],
  ['Windows-1252', Buffer.from(rule, 'latin1'), /:2:9: expected a file in UTF-8/],
  ['curly quotes', rule.replace('"ß"', '“ß”'), /:5:9: expected straight quotes/],
];

let folder = '';

describe('scalebus rule', () => {
  const [cool, printed, replay] = ['cool', 'printed', 'replay'].map((name) =>
    readNamedBlock('docs/guide/rule-tools.md', name),
  );
  before(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-rule-'))));
  after(() => rmSync(folder, { recursive: true }));

  it('takes the result of a step from --answer, and advances time with --wait', async () => {
    const file = save(readNamedBlock('docs/guide/rule-steps.md', 'refill'));
    const event = ['--event', '/device/tank/t1/message/property/report {"properties":{"level":5}}'];
    assert.match(await run(0, 'try', file, ...event, '--answer', 'stock={"liters":500}'), /command \/device\/pump\/t1/);
    assert.match(await run(0, 'try', file, ...event, '--answer', 'stock={"liters":5}'), /only 5 l are left/);
    const late = 'name: late\nfrom: /in\nsteps: [{ delay: 1h }, { to: /out }]';
    assert.match(await run(0, 'try', save(late), '--event', '/in 1', '--wait', '2h'), /publish \/out 1/);
    assert.match(await run(2, 'try', save(late.replace('1h', '61m'))), /delay/);
  });

  it('passes the settings of a device to a dry run', async () => {
    const file = save(readNamedBlock('docs/guide/alarms.md', 'over-its-limit'));
    const event = ['--event', '/device/boiler/b1/message/property/report {"properties":{"temperature":85}}'];
    assert.match(await run(0, 'try', file, ...event), /"change":"raised"/);
    assert.match(
      await run(0, 'try', file, '--device', 'boiler/b1 {"settings":{"limit":"90"}}', ...event),
      /in 1 = held 1/,
    );
    assert.match(await run(2, 'try', file, '--device', 'boiler/b1'), /--device needs a name and JSON/);
  });

  for (const [what, content] of Object.entries(readable)) {
    it(`reads a file with ${what}, and so does a node`, async () => {
      assert.match(
        await run(0, 'try', save(content), '--event', '/küche/温度/é {"t":31}'),
        /publish \/heiß\/é \{"t":31\}/,
      );
      await checkRules(createNode(), [save(content)]);
    });
  }

  for (const [what, content, reason] of refused) {
    it(`refuses a file with ${what} with the reason, and so does a node`, async () => {
      assert.match(await run(2, 'try', save(content)), reason);
      await assert.rejects(checkRules(createNode(), [save(content)]), reason);
    });
  }

  it('prints what the guide shows', async () => {
    const output = await run(
      0,
      'try',
      save(cool),
      '--event',
      '/room/a {"temperature":29}',
      '--event',
      '/room/b {"temperature":31}',
    );
    assert.equal(output.replaceAll(/^[\d:.]{12}/gm, '10:00:00.000'), printed);
    assert.match(
      await run(0, 'try', save(alarm), '--replay', save(replay, 'day')),
      /10:01:00.000 +publish .*"change":"seen"/,
    );
  });

  it('passes bytes to a dry run under /mqtt and from Base64, and never moves its time backwards', async () => {
    const file = save('name: r\nfrom: /mqtt/a\nselect: [value.hex(), nowMs]\nto: /out');
    assert.match(await run(0, 'try', file, '--event', '/mqtt/a {}'), /publish \/out \["7b7d",/);
    const lines = [2000, 1000].map((atMs) => JSON.stringify({ atMs, topic: '/mqtt/a', value: { base64: '/w==' } }));
    const output = await run(0, 'try', file, '--replay', save(lines.join('\n'), 'day'));
    assert.deepEqual(output.match(/\["ff",\d+\]/g), ['["ff",2000]', '["ff",2000]']);
  });

  it('stubs calls and commands with null and HTTP with 200 in a dry run, and only validates without events', async () => {
    const file = save(`name: r\nfrom: /in\nsteps:
  - { name: a, call: { service: s, method: m } }
  - { name: b, command: { product: p, device: d, name: x } }
  - { name: c, http: { url: 'http://erp.test' } }
  - { to: /out, select: [a, b, c.status] }`);
    assert.match(await run(0, 'try', file, '--event', '/in 1'), /publish \/out \[null,null,200\]/);
    assert.doesNotMatch(await run(0, 'try', file), /publish/);
    assert.match(
      await run(1, 'try', save('name: r\nfrom: /in\nto: /out/{value.x}'), '--event', '/in {}'),
      /No such key/,
    );
  });

  it('runs the filters and functions of --load, and only shows its actions', async () => {
    const module = `export const functions = { twice: (value) => value * 2 };
export const steps = {
  odd: { role: 'filter', read: () => 0, compile: () => ({ kind: 'odd', handle: (one, output) => void (one.value % 2 === 1 && output(one)) }) },
  act: { read: () => 0, compile: () => () => { throw new Error('it has run'); } },
};`;
    const file = save('name: r\nfrom: /in\nodd: 1\nselect: twice(value)\nact: 1');
    const output = await run(0, 'try', file, '--load', save(module, 'own.mjs'), '--event', '/in 2', '--event', '/in 3');
    assert.match(output, /act \(not run\) 6\nr: in 2 = filtered 1 \+ out 1/);
  });

  it('checks the names of a rule against --product', async () => {
    const product = save('kind: product\nname: boiler\nproperties: { temperature: number }', 'boiler.yaml');
    const file = save('name: r\nfrom: /device/boiler/*/message/**\nwhere: value.properties.temperatur > 1\nto: /out');
    await run(0, 'try', file);
    assert.match(await run(2, 'try', file, '--product', product), /did you mean temperature/);
  });

  it('reports only the YAML syntax error until it is fixed', async () => {
    const text = 'name: r\nfrom: /in\nwehre: 1\nto: /out\nselect: [1';
    assert.doesNotMatch(await run(2, 'try', save(text)), /did you mean where/);
    assert.match(await run(2, 'try', save(`${text}]`)), /did you mean where/);
  });

  for (const [fields, code] of [
    ['where: value.properties.t > 80\nto: /hot', 1],
    ['select: value.properties.t\nto: /hot', 1],
    ['steps: [{ to: /hot, select: value.properties.t }]', 1],
    ['window: 1s\naggregate: { n: { avg: value.properties.t } }\nto: /hot', 1],
    ['alarm: { raise: value.properties.t > 80 }', 1],
    ['where: value.properties.t > 80\nalarm: { silent: 1m }', 1],
    ['window: 1s\naggregate: { n: { avg: value.properties.t } }\nalarm: { raise: n > 80 }', 1],
    ['where: has(value.properties.t) && value.properties.t > 80\nto: /hot', 0],
    ['alarm: { raise: has(value.properties.t) && value.properties.t > 80 }', 0],
  ] as const) {
    it(`exits with ${code} if no report has the property of ${fields.replaceAll('\n', ', ')}`, async () => {
      const partial = [save(`name: r\nfrom: /in\n${fields}`), '--event', '/in {"properties":{"p":1}}'];
      assert.equal((await run(code, 'try', ...partial)).includes('every event is missing a field'), code === 1);
      await run(0, 'try', ...partial, '--event', '/in {"properties":{"t":20}}');
    });
  }

  it('names a field of clear that no event has, if the alarm stays active', async () => {
    const tryClear = (field: string): Promise<string> => {
      const file = save(`name: r\nfrom: /in\nalarm: { raise: value.temp > 80, clear: value.${field} < 75 }`);
      return run(0, 'try', file, '--event', '/in {"temp":90}', '--event', '/in {"temp":77}', '--event', '/in {}');
    };
    assert.match(await tryClear('tmep'), /hint: .*no event had the field value\.tmep/);
    assert.doesNotMatch(await tryClear('temp'), /hint/);
  });

  it('explains errors in events', async () => {
    assert.match(await run(1, 'try', save(cool), '--event', '/room/a {}'), /No such key: temperature/);
    assert.match(await run(0, 'try', save(cool), '--event', '/Room/a "\u202e"'), /\\u202e[^]*differs in letter case/);
    assert.match(
      await run(2, 'try', save(cool), '--replay', save('\n{"atMs":"noon"}', 'day')),
      /day:2: .*atMs must be a number/,
    );
  });

  it('warns about an alarm that can never clear, and about a key without the product', async () => {
    assert.match(
      await run(0, 'try', save(`${alarm}\nwhere: value.temperature > 30`)),
      /^warning: rule hot: the alarm can never clear/m,
    );
    assert.match(
      await run(0, 'try', save(alarm.replace('/room/{id}', '/device/{kind}/{id}/message/**'))),
      /^warning: rule hot: .*write each: kind \+ "\/" \+ id$/m,
    );
    assert.doesNotMatch(await run(0, 'try', save(alarm)), /warning/);
  });

  it('replays what sub has recorded', async () => {
    const file = join(folder, 'recorded');
    assert.equal(await makeCommandLine().run('sub', '/*', '--count', '2', '--record', file), 0);
    if (process.platform !== 'win32') assert.equal(statSync(file).mode & 0o777, 0o600);
    assert.match(await run(0, 'try', save('name: r\nfrom: /b\nto: /c'), '--replay', file), /publish \/c "two"/);
  });

  it('lists, shows, taps and pauses the rules of a node @slow', async () => {
    const node = createNode({ name: 'n', port: 0, seeds: [], logger: false });
    await node.start();
    const at = ['--node', node.address];
    const reports = setInterval(() => node.bus.publish('/room/a', { temperature: 31 }), 10);
    try {
      assert.match(await run(0, 'ls', ...at), /no node runs a rule/);
      await startRules(node, [save(alarm)]);
      assert.match(await run(0, 'tap', 'hot', '--count', '5', ...at), /n \/room\/a \{"temperature":31\} -> hot held/);
      assert.match(await run(0, 'info', 'hot', ...at), /alarm raise: value.temperature > 30/);
      assert.match(await run(0, 'info', 'hot', 'a', ...at), /repeat: \d+ s to go/);
      assert.equal(await run(0, 'pause', 'hot', ...at), 'hot is paused on n');
      assert.match(await run(0, 'ls', ...at), /hot on n \(paused on n\): in \d+ = held \d+ \+ out 1/);
      assert.equal(await run(0, 'resume', 'hot', ...at), 'hot runs on n');
      assert.equal(await run(0, 'resume', 'hot', '--discard', ...at), 'hot runs on n; waiting events deleted: 0');
      assert.match(await run(3, 'tap', 'cold', ...at), /there is no rule cold/);
    } finally {
      clearInterval(reports);
      await node.stop();
    }
  });

  it('replays the dead letters of a rule, and fails while its action does @slow', async () => {
    const node = createNode({ name: 'n', port: 0, seeds: [], logger: false, data: join(folder, 'data') });
    const [web] = await Promise.all([startWebServer([400, 404]), node.start()]);
    const [, replayLine = ''] = readNamedBlock('docs/guide/rule-steps.md', 'dead-letters').split('\n');
    const replayLetters = (exitCode: number) =>
      run(exitCode, ...replayLine.split(' ').slice(2), '--node', node.address);
    try {
      await startRules(node, [save(`name: to-erp\nfrom: /in\nhttp: { url: 'http://${web.host}' }`)]);
      node.bus.publish('/in', 7);
      const letters = await node.streams.open('rule.to-erp.dead', { wait: '30s' });
      await firstValueFrom(letters.read().toObservable());
      assert.match(await replayLetters(1), /replayed: 0\nfailed again: 1\n.*stream read rule.to-erp.dead/);
      assert.equal(await replayLetters(0), 'dead letters replayed: 1');
      assert.deepEqual(
        web.got.map(({ body }) => body),
        ['7', '7', '7'],
      );
    } finally {
      web.close();
      await node.stop();
    }
  });
});

function save(content: string | Buffer | undefined, name = 'rule.yaml'): string {
  writeFileSync(join(folder, name), content ?? '');
  return join(folder, name);
}

async function run(exitCode: number, ...args: string[]): Promise<string> {
  const terminal = new KeptTerminal();
  const code = await createProgram(terminal).run(['rule', ...args]);
  const output = [...terminal.lines, ...terminal.notes].join('\n');
  assert.equal(code, exitCode, output);
  return output;
}
