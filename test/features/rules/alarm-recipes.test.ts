/** The recipes of the guide to alarms, with their expressions as the page has them. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { DeviceState } from '../../../src/features/devices/api/device.ts';
import { stateTopic } from '../../../src/features/devices/directory/device-name.ts';
import type { DryRunEvent } from '../../../src/features/rules/rule-view.ts';
import { readDryRunDevices } from '../../../src/features/rules/dry-run/dry-run-devices.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { LocalRule } from './state/local-rule.ts';
import { outputsOf } from './dry-run-fixture.ts';

const page = 'docs/guide/alarms.md';
const minuteMs = 60_000;
const head = 'name: boiler-hot\nfrom: /device/boiler/{device}/message/property/report\neach: device\n';
const hot = `${head}alarm: { raise: value.properties.temperature > 80 }\n`;
const report = (id: string, properties: object, atMs = 0): DryRunEvent => ({
  topic: `/device/boiler/${id}/message/property/report`,
  value: { properties },
  atMs,
});

/** The inline code of the page that begins with this text. */
function quoted(start: string): string {
  const texts = readFileSync(page, 'utf8').match(/(?<=[ \n]`)[^`\n]+(?=`)/g) ?? [];
  return texts.find((text) => text.startsWith(start))?.replaceAll('\\|', '|') ?? assert.fail(start);
}

const notify = (condition: string, text: string): string =>
  `steps:\n  - ${condition}\n    notify: { webhook: 'http://chat.test', text: '${text}' }`;

async function textsOf(...trial: Parameters<typeof outputsOf>): Promise<string[]> {
  return (await outputsOf(...trial)).flatMap((line) => /^POST \S+ \{"text":"(.*)"\}/.exec(line)?.slice(1) ?? []);
}

describe('the alarm recipes', () => {
  it('detect a stuck value and a silent device, until the value changes', async () => {
    const rule = await LocalRule.start(readNamedBlock(page, 'stuck'));
    const send = (id: string, level: number): void =>
      void rule.bus.publish(`/device/boiler/${id}/message/property/report`, { properties: { level } });
    send('silent', 1);
    for (const level of [1, 2, 3, 4, 5]) {
      send('stuck', 1);
      send('moving', level);
      assert.deepEqual(await rule.changes(11 * minuteMs), []);
    }
    assert.deepEqual((await rule.changes(6 * minuteMs)).toSorted(), ['silent raised', 'stuck raised']);
    send('stuck', 2);
    assert.deepEqual(await rule.changes(1), ['stuck cleared']);
  });

  it('detect a device that is offline for five minutes, until it is online or unknown', async () => {
    const rule = await LocalRule.start(readNamedBlock(page, 'offline'));
    const send = (id: string, state: DeviceState): void =>
      void rule.bus.publish(stateTopic({ product: 'boiler', id }), { state });
    send('closed', 'offline');
    send('cut', 'silent');
    send('brief', 'offline');
    assert.deepEqual(await rule.changes(4 * minuteMs), []);
    send('brief', 'online');
    assert.deepEqual((await rule.changes(2 * minuteMs)).toSorted(), ['closed raised', 'cut raised']);
    send('closed', 'online');
    send('cut', 'unknown');
    assert.deepEqual((await rule.changes(1)).toSorted(), ['closed cleared', 'cut cleared']);
  });

  it('read the limit and the mail on/off flag from the settings', async () => {
    const text = `${head}alarm: { raise: value.properties.temperature > ${quoted('settings.?limit')} }
${notify(quoted('if: settings'), '{key}')}`;
    const devices = readDryRunDevices({
      'boiler/high': { settings: { limit: '90' } },
      'boiler/quiet': { settings: { mail: 'false' } },
    });
    const events = ['high', 'quiet', 'usual'].map((id) => report(id, { temperature: 85 }));
    assert.deepEqual(await textsOf(text, events, { devices }), ['usual']);
    const lines = await outputsOf(text, events, { devices });
    assert.ok(lines.some((line) => line.startsWith('/alarm/boiler-hot/quiet ')));
  });

  it('send the measured value, and nothing when the alarm clears', async () => {
    const text = hot + notify(quoted('if: alarm.change'), quoted('{alarm.value'));
    const events = [85, 70].map((temperature, at) => report('b1', { temperature }, at * minuteMs));
    assert.deepEqual(await textsOf(text, events), ['85']);
  });

  it('raise no alarm while another one is active', async () => {
    const text = `name: mains\nfrom: /mains\nalarm: { raise: value == 0 }\n---\n${head}${quoted('with: { mains')}
alarm: { raise: 'value.properties.temperature > 80 && ${quoted('(mains ==')}' }`;
    const rule = await LocalRule.start(text);
    const send = (id: string): void =>
      void rule.bus.publish(`/device/boiler/${id}/message/property/report`, { properties: { temperature: 85 } });
    send('b1');
    assert.deepEqual(await rule.changes(1000), ['b1 raised']);
    rule.bus.publish('/mains', 0);
    assert.deepEqual(await rule.changes(1000), ['all raised']);
    send('b2');
    assert.deepEqual(await rule.changes(1000), []);
    send('b1');
    assert.deepEqual(await rule.changes(1000), ['b1 cleared']);
    rule.bus.publish('/mains', 230);
    assert.deepEqual(await rule.changes(1000), ['all cleared']);
    send('b2');
    assert.deepEqual(await rule.changes(1000), ['b2 raised']);
  });

  it('send one digest for the alarms of five minutes, and none without alarms', async () => {
    const events = [
      ...[85, 70, 85].map((temperature, at) => report('b1', { temperature }, at * minuteMs)),
      report('b2', { temperature: 85 }, 3 * minuteMs),
      report('b2', { temperature: 70 }, 7 * minuteMs),
    ];
    assert.deepEqual(await textsOf(`${hot}---\n${readNamedBlock(page, 'digest')}`, events), ['Too hot: b1, b2']);
  });
});
