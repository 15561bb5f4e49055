import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { createMqttGateway } from '../../../../src/features/broker/mqtt-gateway.ts';
import { Holders } from '../../../../src/features/devices/directory/holders.ts';
import { defineDeviceProtocol } from '../../../../src/features/devices/gateway/define-device-protocol.ts';
import { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { type DeviceOptions, MqttDevice } from '../../../comparison/mqtt-device.ts';
import { outcomeOf } from '../../../comparison/outcome-of.ts';
import { Site } from '../../../comparison/site.ts';

const rules = `
kind: rule
name: gone
nodes: { role: server }
from: /device-state/boiler/{device}
each: device
alarm: { raise: value.state == "offline", for: 2s }
to: /raised
---
kind: rule
name: presence
nodes: { role: server }
from: /mqtt/presence/{id}
each: id
alarm: { raise: string(value) == "offline", for: 5s }
to: /raised
---
kind: rule
name: fan
nodes: { role: server }
from: /hot/{id}/{name}
steps: [{ command: { product: boiler, device: '{id}', name: '{name}' } }]`;

/** Runs a test on three servers. `raised` collects the alarms of the rules above, each with its reason. */
function onSite(test: (site: Site, raised: readonly string[]) => Promise<void>, drainMs?: number): () => Promise<void> {
  return () => {
    const site = new Site(1);
    if (drainMs !== undefined) {
      const start = site.sim.start.bind(site.sim);
      site.sim.start = (name, options) => start(name, { ...options, drainMs });
    }
    const raised: string[] = [];
    const run = async (): Promise<void> => {
      await site.open([rules], []);
      site.app.bus.subscribe('/raised', ({ value }) => {
        if (readField(value, 'change') !== 'raised') return;
        raised.push(`${String(readField(value, 'key'))}: ${String(readField(value, 'reason'))}`);
      });
      await site.sleep(35_000);
      await test(site, raised);
    };
    return site.sim.settle(run(), 900_000);
  };
}

async function switchOn(site: Site, options: DeviceOptions): Promise<MqttDevice> {
  const device = new MqttDevice(site, options);
  await device.switchOn();
  return device;
}

/** A device that has reported once, and has neither a login nor a subscription. */
async function startQuiet(site: Site, id: string, reconnectMs: number): Promise<MqttDevice> {
  const device = await switchOn(site, { clientId: `client ${id}`, clean: true, reconnectMs });
  await device.publish(`boiler/${id}/report`, { n: 1 }, 1);
  return device;
}

/** A device that replies to each command after 100 ms. */
async function startObedient(site: Site, options: Partial<DeviceOptions> = {}): Promise<MqttDevice> {
  const filters = ['boiler/b1/command/+'];
  const device = await switchOn(site, { clientId: 'b1', filters, reconnectMs: 1000, ...options });
  const reply = async (): Promise<void> => {
    for (let count = 0; ; await site.sleep(100)) {
      for (const payload of device.client.payloads.slice(count)) {
        device.client.publish('boiler/b1/reply', JSON.stringify({ id: readField(JSON.parse(payload), 'id') }), 1);
        count += 1;
      }
    }
  };
  void reply();
  await site.sleep(1000);
  return device;
}

/** Starts a gateway for bells on `app`. `say` connects the client `hub` if necessary, and sends messages through it. */
async function startBells(site: Site) {
  const protocol = defineDeviceProtocol({ product: 'bell', decode: (_, { text }) => JSON.parse(text) });
  const create = () => createMqttGateway(site.app, { listen: 'app:1883', insecure: true, protocol });
  const hub = new SimMqttClient(site.sim, { clientId: 'hub', clean: true });
  let gateway = create();
  await gateway.start();
  return {
    say: async (messages: readonly object[]): Promise<void> => {
      if (hub.state === 'away') hub.connect('app');
      await site.until(() => hub.state === 'connected', 'the hub');
      hub.publish('up', JSON.stringify(messages), 1);
      await site.sleep(5000);
    },
    restart: async (): Promise<void> => {
      await gateway.stop();
      await site.sleep(3000);
      gateway = create();
      await gateway.start();
    },
    statesOf: (...ids: string[]) => Promise.all(ids.map((id) => stateOf(site, `bell/${id}`))),
  };
}

async function restartAll(site: Site): Promise<void> {
  // Nodes that stop together cannot store that their clients have left, so the wills are published after the start.
  await Promise.all(site.servers.map((name) => site.sim.stop(name)));
  await site.sleep(20_000);
  await Promise.all(site.servers.map((name) => site.startServer(name)));
}

async function stateOf(site: Site, device: string): Promise<string> {
  return (await site.app.devices.get(device)).state;
}

describe('a device that the cluster has disconnected @slow', () => {
  it(
    'raises no alarm by a will that is published after a restart of all nodes, unless it stays away',
    onSite(async (site, raised) => {
      const start = (clientId: string, reconnectMs: number): Promise<MqttDevice> => {
        const topic = `presence/${clientId}`;
        const properties = { willDelayInterval: 3 };
        return switchOn(site, {
          clientId,
          reconnectMs,
          createWill: () => ({ topic, payload: Buffer.from('offline'), qos: 1, retain: true, properties }),
          onAdmitted: (client) => client.publish(topic, 'online', 1, { retain: true }),
        });
      };
      const [back] = await Promise.all([start('back', 1e9), start('dead', 1e9)]);
      await restartAll(site);
      await site.sleep(15_000);
      assert.equal(raised.join(), '');
      back.client.connect('a');
      await site.sleep(25_000);
      assert.deepEqual(
        raised.map((text) => text.split(':')[0]),
        ['dead'],
      );
    }),
  );

  it(
    'is online again when its client is back, also after a restart of all nodes',
    onSite(async (site, raised) => {
      const ids = ['b1', 'b2', 'b3'];
      const [first] = await Promise.all(ids.map((id) => startQuiet(site, id, 1000)));
      const node = first?.client.node ?? '';
      const assertOnline = async (): Promise<void> => {
        await site.sleep(60_000);
        for (const id of ids) assert.equal(await stateOf(site, `boiler/${id}`), 'online');
        assert.deepEqual(raised, []);
      };
      await site.sim.stop(node);
      await site.startServer(node);
      await assertOnline();
      await restartAll(site);
      await assertOnline();
    }),
  );

  it(
    'gets an alarm that names the real wait if it returns late, and is then online again',
    onSite(async (site, raised) => {
      const { client } = await startQuiet(site, 'b1', 120_000);
      await site.sim.stop(client.node);
      await site.sleep(60_000);
      assert.deepEqual(raised, ['b1: offline (stopping) for 30 s']);
      await site.sleep(70_000);
      assert.equal(await stateOf(site, 'boiler/b1'), 'online');
    }),
  );

  it(
    'stays offline if it was removed, or if it has disconnected by itself',
    onSite(async (site) => {
      const [removed, roaming] = await Promise.all([startQuiet(site, 'b1', 10_000), startQuiet(site, 'b2', 0)]);
      roaming.reconnect();
      await site.sleep(3000);
      await site.sim.stop(removed.client.node);
      await site.app.devices.remove('boiler/b1');
      await site.sleep(20_000);
      assert.deepEqual([removed.client.state, roaming.client.state], ['connected', 'connected']);
      assert.notEqual(await stateOf(site, 'boiler/b1'), 'online');
      assert.equal(await stateOf(site, 'boiler/b2'), 'offline');
    }),
  );

  it(
    'returns with the other devices of its client, except for those that it has reported offline since',
    onSite(async (site) => {
      const { say, restart, statesOf } = await startBells(site);
      await say([{ device: 'hub' }, { device: 'l1', via: 'hub' }, { device: 'l2', via: 'hub' }, { device: 'p1' }]);
      await restart();
      await say([
        { device: 'l2', via: 'hub', online: false },
        { device: 'p1', online: false },
      ]);
      assert.deepEqual(await statesOf('hub', 'l1', 'l2', 'p1'), ['online', 'online', 'offline', 'offline']);
    }),
  );

  it(
    'does not return if it was silent',
    onSite(async (site) => {
      await site.apply(site.app, ['{ kind: product, name: bell, silentAfter: 12s }']);
      const { say, restart, statesOf } = await startBells(site);
      await say([{ device: 'hub' }, { device: 'l1', via: 'hub' }]);
      for (let count = 0; count < 2; count += 1) await say([{ device: 'hub' }]);
      assert.deepEqual(await statesOf('hub', 'l1'), ['online', 'silent']);
      await restart();
      await say([]);
      assert.deepEqual(await statesOf('hub', 'l1'), ['online', 'offline']);
    }),
  );

  it(
    'does not return if it was disabled or its parent was removed',
    onSite(async (site) => {
      const { say, restart, statesOf } = await startBells(site);
      await say([{ device: 'hub' }, { device: 'l1', via: 'hub' }, { device: 'p1' }]);
      await restart();
      await site.app.devices.remove('bell/hub');
      await site.app.devices.put('bell/p1', { disabled: true });
      const announced: string[] = [];
      site.app.bus.subscribe('/device/bell/*/online', ({ topic }) => void announced.push(topic));
      await site.sleep(2000);
      await say([]);
      assert.deepEqual(announced, []);
      assert.deepEqual(await statesOf('hub', 'l1', 'p1'), ['unknown', 'offline', 'offline']);
    }),
  );

  it(
    'is searched for only every 10 s once it is late',
    onSite(async (site) => {
      const { client } = await startQuiet(site, 'b1', 1e9);
      await site.sim.stop(client.node);
      await site.sleep(35_000);
      const resume = Reflect.get(Holders.prototype, 'resume');
      let count = 0;
      Holders.prototype.resume = function (devices) {
        count += 1;
        return resume.call(this, devices);
      };
      await site.sleep(33_000).finally(() => (Holders.prototype.resume = resume));
      assert.ok(count === 3 || count === 4, `${count} searches`);
    }),
  );

  it(
    'does not delay a command to all devices for those that are online',
    onSite(async (site) => {
      await startObedient(site);
      const { say, restart } = await startBells(site);
      await say(Array.from({ length: 130 }, (_, n) => ({ device: `l${n}` })));
      await restart();
      const devices: string[] = [];
      for await (const { device } of site.app.devices.commandAll({}, 'ring')) devices.push(device);
      assert.deepEqual([devices[0], devices.length], ['boiler/b1', 131]);
    }),
  );

  it(
    'does not block the commands of a rule for other devices after a crash',
    onSite(async (site) => {
      const { client } = await startObedient(site);
      const bridge = await switchOn(site, { clientId: 'bridge', clean: true, reconnectMs: 1e9 });
      const ids = Array.from({ length: 600 }, (_, n) => `lost${n}`);
      for (const id of ids) bridge.client.publish(`boiler/${id}/report`, '{}', 0);
      await site.sleep(3000);
      site.sim.kill(bridge.client.node, 'reset');
      await site.sleep(15_000);
      assert.equal((await site.app.devices.get('boiler/lost599')).reason, 'node-lost');
      for (const id of [...ids, 'b1']) site.app.bus.publish(`/hot/${id}/fan`, {});
      await site.sleep(3000);
      assert.equal(client.payloads.length, 1);
    }),
  );

  for (const sender of ['program', 'rule']) {
    it(
      `gets a command that a ${sender} issues between its return and its subscription`,
      onSite(async (site) => {
        const { client } = await startObedient(site, {
          clean: true,
          filters: [],
          onAdmitted: (admitted) => admitted.publish('boiler/b1/report', '{}', 1),
        });
        const stopping = site.sim.stop(client.node);
        await site.until(() => client.state === 'away', 'the disconnect');
        await site.until(() => client.state === 'connected', 'the return');
        await site.sleep(500);
        const result =
          sender === 'rule' ? site.app.bus.publish('/hot/b1/fan', {}) : site.app.devices.command('boiler/b1', 'fan');
        await site.sleep(500);
        client.subscribe(['boiler/b1/command/+'], 1);
        await Promise.all([result, stopping, site.sleep(3000)]);
        assert.equal(client.messages.length, 1);
      }),
    );

    it(
      `gets the commands of a ${sender} in order, also those that are issued as it returns`,
      onSite(async (site) => {
        const { client } = await startObedient(site, { reconnectMs: 3000 });
        const stopping = site.sim.stop(client.node);
        await site.until(() => client.state === 'away', 'the disconnect');
        await site.sleep(2000);
        const names = Array.from({ length: 40 }, (_, n) => `c${n}`);
        const results: Promise<unknown>[] = [];
        for (const name of names) {
          if (sender === 'rule') site.app.bus.publish(`/hot/b1/${name}`, {});
          else results.push(site.app.devices.command('boiler/b1', name));
          await site.sleep(70);
        }
        await Promise.all([...results, stopping, site.sleep(3000)]);
        assert.deepEqual(
          client.messages.map(({ topic }) => topic.split('/').at(-1)),
          names,
        );
      }),
    );
  }

  it(
    'lets commands fail immediately again if it returns without a subscription',
    onSite(async (site) => {
      const { client } = await switchOn(site, {
        clientId: 'b1',
        reconnectMs: 3000,
        onAdmitted: (admitted) => admitted.publish('boiler/b1/report', '{}', 1),
      });
      await site.sleep(1000);
      const stopping = site.sim.stop(client.node);
      await site.until(() => client.state === 'away', 'the disconnect');
      const waits: Promise<number>[] = [];
      for (let count = 0; count < 20; count += 1) {
        const startMs = site.nowMs;
        waits.push(assert.rejects(site.app.devices.command('boiler/b1', 'fan')).then(() => site.nowMs - startMs));
        await site.sleep(2000);
      }
      const waitsMs = await Promise.all(waits);
      assert.deepEqual(
        [waitsMs[0], waitsMs.at(-1)].map((waitMs = NaN) => Math.round(waitMs / 1000)),
        [9, 0],
      );
      await stopping;
    }),
  );

  for (const { until, timeoutMs, drainMs, seconds } of [
    { until: 'its timeout', timeoutMs: 6000, seconds: 6 },
    { until: 'the limit of the broker', timeoutMs: 30_000, seconds: 12 },
    { until: 'the end of a set drain', timeoutMs: 30_000, drainMs: 4000, seconds: 4 },
  ]) {
    it(
      `stays connected for an unanswered command until ${until}`,
      onSite(async (site) => {
        const { client } = await switchOn(site, { clientId: 'b1', filters: ['boiler/b1/command/+'], reconnectMs: 1e9 });
        await site.sleep(1000);
        const failing = assert.rejects(site.app.devices.command('boiler/b1', 'fan', {}, { timeoutMs }));
        await site.until(() => client.payloads.length === 1, 'the command');
        const startMs = site.nowMs;
        const stopping = site.sim.stop(client.node);
        await site.until(() => client.state === 'away', 'the disconnect');
        assert.equal(Math.round((site.nowMs - startMs) / 1000), seconds);
        await Promise.all([failing, stopping]);
      }, drainMs),
    );
  }

  const disconnects = {
    stop: (site: Site, node: string) => site.sim.stop(node),
    drain: (site: Site, node: string) => site.http.post('drain', { node, waitMs: 120_000 }),
  };
  for (const [name, disconnect] of Object.entries(disconnects)) {
    it(
      `can reply after 9 s to a command from before a ${name}`,
      onSite(async (site) => {
        const { client } = await switchOn(site, { clientId: 'b1', filters: ['boiler/b1/command/+'], reconnectMs: 1e9 });
        await site.sleep(1000);
        const reply = async (): Promise<void> => {
          await site.until(() => client.payloads.length === 1, 'the command');
          const disconnecting = disconnect(site, client.node);
          await site.sleep(9000);
          const id = readField(JSON.parse(client.payloads.join()), 'id');
          client.publish('boiler/b1/reply', JSON.stringify({ id }), 1);
          await disconnecting;
        };
        const [{ status }] = await Promise.all([site.app.devices.command('boiler/b1', 'fan'), reply()]);
        assert.equal(status, 'replied');
      }),
    );

    for (const clean of [false, true]) {
      it(
        `gets each command once and in order during a ${name}, with a ${clean ? 'clean' : 'persistent'} session`,
        onSite(async (site) => {
          const { client } = await startObedient(site, { clean });
          const { node } = client;
          const disconnecting = site.sleep(1000).then(() => disconnect(site, node));
          const results: Promise<unknown>[] = [];
          for (let n = 0; n < 60; n += 1) {
            results.push(outcomeOf(site.app.devices.command('boiler/b1', 'fan', n).then(({ status }) => status)));
            await site.sleep(170);
          }
          assert.notEqual(client.node, node);
          assert.deepEqual(new Set(await Promise.all(results)), new Set([await outcomeOf(Promise.resolve('replied'))]));
          assert.deepEqual(
            client.payloads.map((payload) => readField(JSON.parse(payload), 'input')),
            results.map((_, n) => n),
          );
          await disconnecting;
        }),
      );
    }
  }

  it(
    'gets the commands of a rule and of an HTTP request that are issued while it is away',
    onSite(async (site) => {
      const { client } = await startObedient(site, { reconnectMs: 6000 });
      const stopping = site.sim.stop(client.node);
      await site.until(() => client.state === 'away', 'the disconnect');
      site.app.bus.publish('/hot/b1/rule', {});
      await site.http.post('devices/command', { device: 'boiler/b1', name: 'http' });
      await site.sleep(1000);
      const topics = client.messages.map(({ topic }) => topic);
      assert.deepEqual(topics.toSorted(), ['boiler/b1/command/http', 'boiler/b1/command/rule']);
      await stopping;
    }),
  );

  it(
    'lets a command wait only while there is time for a reply, and not at all after 30 s',
    onSite(async (site) => {
      const { client } = await startObedient(site, { reconnectMs: 1e9 });
      await site.sim.stop(client.node);
      const measure = async (): Promise<number> => {
        const startMs = site.nowMs;
        const sending = site.app.devices.command('boiler/b1', 'fan', {}, { timeout: '3s' });
        await assert.rejects(sending, /is offline \(stopping\)/);
        return Math.round((site.nowMs - startMs) / 1000);
      };
      assert.equal(await measure(), 2);
      await site.sleep(30_000);
      assert.equal(await measure(), 0);
    }),
  );
});
