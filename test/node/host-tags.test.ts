import assert from 'node:assert/strict';
import { arch, hostname, platform } from 'node:os';
import { call, createNode, defineService, packageVersion } from '../../src/index.ts';

const camera = defineService('camera', { version: '1.0.0', methods: { look: call<void, string>() } });

describe('the tags that describe a machine', () => {
  it('are on every node, and calls can select nodes by them', async () => {
    const node = createNode({ port: 0, seeds: [] });
    await node.start();
    try {
      const tags = node.members()[0]?.tags ?? {};
      assert.deepEqual([tags['host.name'], tags['host.os'], tags['host.arch']], [hostname(), platform(), arch()]);
      assert.ok(Number(tags['host.cpus']) > 0 && Number(tags['host.memoryGiB']) > 0);
      assert.equal(tags['host.scalebus'], packageVersion);
      node.rpc.register(camera, { look: () => 'seen' });
      const client = node.rpc.client(camera);
      assert.equal(await client.look(undefined, { tags: { 'host.os': platform() } }), 'seen');
      await assert.rejects(client.look(undefined, { tags: { 'host.os': 'another' } }), { code: 'not-found' });
    } finally {
      await node.stop();
    }
  });
});
