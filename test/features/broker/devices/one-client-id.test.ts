import assert from 'node:assert/strict';
import { DeviceSite } from './device-site.ts';

describe('two clients with one id', () => {
  it('are logged once, unlike a client that replaces its own connection', async () => {
    const site = await new DeviceSite(['n1']).start();
    const connect = async (times: number): Promise<readonly string[]> => {
      for (let count = 0; count < times; count += 1) {
        await site.connect('n1', [], { clientId: 'esp32' });
        await site.cluster.pass(5000);
      }
      return site.warnings.filter((line) => line.includes('esp32'));
    };
    assert.deepEqual(await connect(3), []);
    const lines = await connect(4);
    assert.equal(lines.length, 1);
    assert.match(lines.join(), /give each client its own id/);
  });
});
