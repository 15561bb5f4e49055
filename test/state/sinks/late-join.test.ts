import assert from 'node:assert/strict';
import { join } from 'node:path';
import { connectAsync, type IDisconnectPacket } from 'mqtt';
import { createMqttBroker } from '../../../src/features/broker/mqtt-broker.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import { createNode } from '../../../src/node/create-node.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { makeFolder } from '../../io/storage/real-folder.ts';
import { joinTimeoutMs } from '../../patient-join.ts';

describe('a new node that learns of the option `copies` after its ports have opened', function () {
  this.timeout(120_000);
  const nodes: ClusterNode[] = [];
  let disk: ReturnType<typeof makeFolder>;

  async function start(name: string, options: NodeOptions): Promise<ClusterNode> {
    const node = createNode({ name, port: 0, logger: false, data: join(disk.path, name), ...options });
    nodes.push(node);
    await node.start();
    return node;
  }

  before(() => void (disk = makeFolder()));

  after(async () => {
    await Promise.all(nodes.map((node) => node.stop()));
    disk.remove();
  });

  it('disconnects its MQTT clients with a reason, and accepts no new ones @slow', async () => {
    const node = await start('b', { seeds: [] });
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', devices: true });
    await broker.start();
    const connect = () => connectAsync(`mqtt://${broker.address}`, { protocolVersion: 5, reconnectPeriod: 0 }, false);
    const client = await connect();
    const disconnected = new Promise<IDisconnectPacket>((resolve) => client.once('disconnect', resolve));
    await start('a', { seeds: [node.address], joinTimeoutMs, copies: 1, registry: true });
    assert.match((await disconnected).properties?.reasonString ?? '', /takes no clients, .* same value of copies/);
    await client.endAsync(true);
    await assert.rejects(connect(), { code: 'ECONNREFUSED' });
  });
});
