import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SimCluster } from 'scalebus/testing';
import service, { boilers } from './boilers.mjs';

// The nodes are real, but their network and time are simulated. So the test opens no port.
await test('another node sets the limit of a boiler', async () => {
  const cluster = new SimCluster(1, ['server', 'caller']);
  await cluster.startAll();
  const [server, caller] = [cluster.node('server'), cluster.node('caller')];
  service.start(server);
  await cluster.settle(server.devices.put('boiler/b1'));
  await cluster.settle(caller.rpc.whenAvailable(boilers));
  const client = caller.rpc.client(boilers);

  await cluster.settle(client.setLimit({ id: 'b1', limit: 80 }));
  await assert.rejects(cluster.settle(client.setLimit({ id: 'b1', limit: 500 })), /from 40 to 110/);
  await assert.rejects(cluster.settle(client.setLimit({ id: 'b2', limit: 80 })), /no device boiler\/b2/);

  const { settings } = await cluster.settle(server.devices.get('boiler/b1'));
  assert.equal(settings?.limit, 80);
});
