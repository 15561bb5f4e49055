import assert from 'node:assert/strict';
import { type LogFields, silentLogger } from '../../../../../src/base/logger.ts';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import { Site } from './site.ts';

describe('bytes between the frames of a TCP device', () => {
  it('are all counted, and logged once for each connection', async () => {
    const warnings: LogFields[] = [];
    const logger = { ...silentLogger, warn: (_: string, fields: LogFields = {}) => void warnings.push(fields) };
    const site = await Site.open();
    await site.add('b', { logger });
    const protocol = defineDeviceProtocol({ product: 'p', frame: { start: '##', delimiter: '\n' }, decode: () => [] });
    const listener = await site.listen({ listen: 'tcp://b:7000', protocol }, 'b');
    const peer = await site.dial('b:7000');
    await peer.say('ping');
    await peer.say('ping');
    const lines = warnings.filter(({ reason }) => String(reason).startsWith('4 bytes'));
    assert.deepEqual([listener.stats().network['dropped'], lines.length], [2, 1]);
    assert.match(String(lines[0]?.['remote']), /:\d+$/);
  }).timeout(60_000);
});
