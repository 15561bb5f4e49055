import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, defineService } from 'scalebus';
import { exploreFaults, SimCluster } from 'scalebus/testing';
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

// No fault hits the client of a test, so it must hold no devices itself. It reaches them by this service.
const directory = defineService('directory', { version: '1.0.0', methods: { add: call(), limitOf: call() } });

/** @param {import('scalebus').ClusterNode} node */
async function setUp(node) {
  service.start(node);
  node.rpc.register(directory, {
    add: async (id) => {
      await node.devices.put(`boiler/${String(id)}`);
    },
    limitOf: async (id) => (await node.devices.get(`boiler/${String(id)}`)).settings?.limit,
  });
  // A node keeps a part of the devices from its first use of them.
  await node.devices.count();
}

// This runs the service many times, while nodes are killed, paused and partitioned. A failure tells its story, and how to repeat it.
await test('a limit that was confirmed survives faults', async ({ signal }) => {
  await exploreFaults(
    () => {
      /** @type {Map<string, number>} */
      const confirmed = new Map();
      return {
        nodes: { one: setUp, two: setUp, three: setUp },
        step: async (client, number) => {
          const [id, limit] = [`b${number}`, 40 + number];
          await client.rpc.client(directory).add(id);
          await client.rpc.client(boilers).setLimit({ id, limit });
          confirmed.set(id, limit);
        },
        atEnd: async (client) => {
          for (const [id, limit] of confirmed) assert.equal(await client.rpc.client(directory).limitOf(id), limit);
        },
      };
    },
    // More seeds find rarer failures, and take longer.
    { seeds: 5, steps: 4, signal },
  );
});
