import assert from 'node:assert/strict';
import { readNamedBlock } from '../../docs/snippets.ts';
import { buildTimeoutMs } from '../built-package.ts';
import { GuideReader, untilPrinted } from './guide-reader.ts';

const report = (product: string, id: string, properties: object): string =>
  `scalebus pub /device/${product}/${id}/message/property/report '${JSON.stringify({ properties })}'`;

describe('the commands of the guide to rules', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('rules');

  it('publish the result of a hot report, and nothing for a cool one', async () => {
    const [node, sub, pub] = reader.lines('first', 3);
    await reader.save('hot.yaml', reader.block('hot'));
    await reader.node(node);
    const listener = await reader.listen(sub);
    await reader.type(report('boiler', 'b1', { temperature: 70 }));
    await reader.type(pub);
    await untilPrinted(listener, /^\/hot\/b1 {"boiler":"b1","celsius":85}/m);
    assert.doesNotMatch(listener.text(), /"celsius":70/);
  });

  it('load a changed rule file only when the node starts', async () => {
    const save = (to: string): Promise<void> => reader.save('r.yaml', `{ name: r, from: /in, to: /out/${to} }`);
    const findOutput = async (): Promise<string | undefined> => {
      const listener = await reader.listen("scalebus sub '/out/*'");
      await reader.type('scalebus pub /in 1');
      await untilPrinted(listener, /^\/out\//m);
      await listener.end();
      return /^\/out\/(\w+)/m.exec(listener.text())?.[1];
    };
    await save('old');
    const node = await reader.node('scalebus node --rule r.yaml');
    await save('new');
    assert.equal(await findOutput(), 'old');
    await node.end();
    delete reader.env['SCALEBUS_NODE'];
    await reader.node('scalebus node --rule r.yaml');
    assert.equal(await findOutput(), 'new');
  });

  it('give a device its limit, and let a second node share the rule', async () => {
    const [node, put] = reader.lines('settings', 2);
    await reader.save('hot.yaml', reader.block('hot-limit').replace('window: 5m', 'window: 1s'));
    await reader.node(node);
    await reader.type(put);
    await reader.node(reader.block('second-node'));
    const listener = await reader.listen("scalebus sub '/hot/*'");
    await reader.type(report('boiler', 'b1', { temperature: 85 }));
    await reader.type(report('boiler', 'b2', { temperature: 85 }));
    await untilPrinted(listener, /^\/hot\/b2 {"celsius":85,"site":null}/m);
    await reader.type(report('boiler', 'b1', { temperature: 100 }));
    await untilPrinted(listener, /^\/hot\/b1 /m);
    assert.deepEqual(listener.text().match(/^\/hot\/\S+ \S+/gm), [
      '/hot/b2 {"celsius":85,"site":null}',
      '/hot/b1 {"celsius":100,"site":"north"}',
    ]);
    assert.match(await reader.type('scalebus rule ls'), /^hot on one, two: in 3 /m);
  });
});

describe('the commands of the guide to alarms', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('alarms');

  it('raise an alarm that survives a killed node, and acknowledge and clear it', async () => {
    const [one, two] = reader.lines('start', 2);
    const [pub, list, acknowledge] = reader.lines('acknowledge', 3);
    await reader.save('hot.yaml', reader.block('boiler-hot'));
    const killed = await reader.node(one, 'process');
    reader.use(await reader.node(two));
    const listener = await reader.listen("scalebus sub '/alarm/**'");
    await reader.type(pub);
    await untilPrinted(listener, /^\/alarm\/boiler-hot\/b1 .*"change":"raised"/m);
    await killed.end();
    await reader.repeat(list, /boiler-hot +b1 +warning/);
    await reader.type(acknowledge);
    await untilPrinted(listener, /"change":"seen","active":true.*on my way/);
    await reader.type('scalebus alarm clear boiler-hot b1');
    await untilPrinted(listener, /"change":"cleared"/);
  });

  it('mute the devices with a label, whose alarm is listed immediately and announced when the mute ends', async () => {
    const [byLabel, planned, list, unmute = ''] = reader.lines('mute', 4);
    await reader.save('leak.yaml', reader.block('leak'));
    await reader.node('scalebus node --rule leak.yaml --mqtt 127.0.0.1:1883');
    await reader.type('scalebus device put leak/k2 --label site=north');
    const [id = ''] = /\b[\da-f]{12}\b/.exec(await reader.type(byLabel)) ?? [];
    // A mute must end within a year, which fixed dates cannot do for ever.
    const [first, second] = [2, 3].map((days) => new Date(Date.now() + days * 86_400_000).toISOString().slice(0, 10));
    await reader.type(planned?.replace(/2030-01-31(.*)2030-02-01/, (_all, rest: string) => `${first}${rest}${second}`));
    assert.match(await reader.type(list), /^(?=.*site=north[^\n]*new pipes)(?=.*leak\/k1)/s);
    const listener = await reader.listen("scalebus sub '/alarm/**'");
    await reader.type(report('leak', 'k2', { wet: true }));
    await reader.repeat('scalebus alarm ls', /leak +k2/);
    await reader.type(report('leak', 'k1', { wet: true }));
    await untilPrinted(listener, /^\/alarm\/leak\/k1 /m);
    assert.doesNotMatch(listener.text(), /k2/);
    await reader.type(unmute.replace(/\w+$/, id));
    await untilPrinted(listener, /^\/alarm\/leak\/k2 /m);
  });
});

describe('the commands of the guide to testing rules', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('rule-tools');

  it('dry-run a rule on typed events, and on events that were recorded at a node', async () => {
    await reader.save('cool.yaml', reader.block('cool'));
    const printed = await reader.type(reader.block('try'));
    assert.equal(printed.replaceAll(/^[\d:.]{12}/gm, '10:00:00.000'), reader.block('printed'));
    const [record, replay] = reader.lines('record', 2);
    await reader.node('scalebus node');
    const recorder = await reader.listen(record);
    await reader.type(`scalebus pub /room/c '{"temperature":32}'`);
    await reader.repeat(replay, /command \/device\/fan\/c\/command\/start/);
    await recorder.end();
  });
});

describe('the commands of the guide to monitoring', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('monitoring');

  it('show the failure of a rule in the log and in the trace of its device, without the value', async () => {
    await reader.save('r.yaml', "{ name: cool, from: '/device/**', where: value.missing > 1, to: /cool }");
    await reader.node('scalebus node --name rules --rule r.yaml');
    const log = await reader.listen(readNamedBlock('docs/guide/logs.md', 'log'));
    const trace = await reader.listen(reader.block('trace'));
    await reader.type(report('boiler', 'b1', { mode: 'unusual' }));
    await untilPrinted(log, /^\/logging\/(?:error|warn)\/rules .*missing/m);
    await untilPrinted(trace, /^\/trace\/device\/boiler\/b1\/.*durationMs/m);
    assert.doesNotMatch(trace.text(), /unusual/);
  });
});
