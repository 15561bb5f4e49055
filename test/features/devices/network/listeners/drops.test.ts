import assert from 'node:assert/strict';
import { type LogFields, silentLogger } from '../../../../../src/base/logger.ts';
import { Site } from './site.ts';

describe('a listener that drops a message', function suite() {
  this.timeout(120_000);

  it('logs the sender and the reason', async () => {
    const lines: string[] = [];
    const warn = (_text: string, { remote, reason }: LogFields = {}): void =>
      void lines.push(`${String(remote).replace(/:.*/, '')} ${String(reason)}`);
    const site = await Site.openWith({ logger: { ...silentLogger, warn } });
    await site.listen({ listen: 'udp://a:7000', paused: true });
    await site.listen({ listen: 'http://a:7001' });
    lines.length = 0;
    await (await site.bind()).say('p/d/report {}');
    await (await site.dial('a:7001')).say('POST /p/%zz/report HTTP/1.1\r\nContent-Length: 0\r\n\r\n');
    assert.deepEqual(lines, ['field the listener is paused', 'field the path has a wrong escape']);
  });
});
