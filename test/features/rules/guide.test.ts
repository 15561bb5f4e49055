import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import {
  commandTopic,
  eventTopic,
  offlineTopic,
  onlineTopic,
  reportTopic,
} from '../../../src/features/devices/api/device-topic.js';
import { resolveMqttOptions } from '../../../src/features/broker/gateway/mqtt-options.js';
import { compileRules } from '../../../src/features/rules/rule-compiler.js';
import { faultToText } from '../../../src/features/rules/rule-fault.js';
import { Simulator } from '../../../src/testing/simulator.js';
import { readNamedBlock } from '../../docs/snippets.js';

const page = 'docs/guide/devices.md';
const guide = readFileSync(page, 'utf8');

describe('the guide to connecting devices', () => {
  it('shows a rule that compiles', () => {
    assert.deepEqual(faultsOf(readNamedBlock(page, 'rule')), []);
  });

  it('shows the very line that its rule is refused with', () => {
    const rule = readNamedBlock(page, 'rule');
    const expected = readNamedBlock(page, 'mistake');
    assert.deepEqual(faultsOf(rule.replace('where: value.', 'where: velue.')), [expected.trim()]);
  });

  it('names the topics that gateways use', () => {
    const device = { product: '{product}', id: '{device}' };
    const topics = [
      onlineTopic(device),
      offlineTopic(device).replace(/.*\//, '/'),
      reportTopic(device),
      eventTopic(device, '{event}'),
      commandTopic(device, '{name}'),
    ];
    for (const topic of topics) {
      const readable = topic.replaceAll('%7B', '{').replaceAll('%7D', '}');
      assert.ok(guide.includes(`\`${readable}\``), readable);
    }
  });

  it('leads to a reference with the limits that hold', () => {
    const options = resolveMqttOptions({ listen: { host: '127.0.0.1', port: 1883 } });
    const reference = readFileSync('docs/reference/devices.md', 'utf8');
    assert.ok(reference.includes(`| \`packetMax\` | size | \`${options.packetBytesMax / 1024}KiB\` |`));
    assert.ok(reference.includes(`| \`connectMax\` | size | \`${options.connectBytesMax / 1024}KiB\` |`));
  });
});

function faultsOf(text: string): string[] {
  const result = compileRules([{ file: 'cool.yaml', text }], new Simulator({ seed: 1 }));
  return result.kind === 'faulty' ? result.faults.map((fault) => faultToText(fault)) : [];
}
