import assert from 'node:assert/strict';
import { textToBytes } from '../../../../src/base/text.ts';
import type { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import type { DeviceCommandOptions, Devices } from '../../../../src/features/devices/api.ts';
import type { DeviceClientHandlers } from '../../../../src/features/devices/api/device.ts';
import { collect, endOf, watchStates, watchTopics } from '../../devices/directory/fleet-fixture.ts';
import { DeviceSite, lastCommandId } from './device-site.ts';

/** One device of a product of its own. It connects to node a; all other clients and the program use `there`. */
class Scene {
  readonly site: DeviceSite;
  readonly there: string;
  readonly product: string;
  readonly name: string;
  readonly devices: Devices;

  constructor(site: DeviceSite, there: string, product: string) {
    this.site = site;
    this.there = there;
    this.product = product;
    this.name = `${product}/d`;
    this.devices = site.cluster.node(there).devices;
  }

  /** Filters are below the name of the device. */
  device(filter = 'command/+', clean = true): Promise<SimMqttClient> {
    return this.site.connect('a', [`${this.name}/${filter}`], { clean });
  }

  other(...filters: string[]): Promise<SimMqttClient> {
    return this.site.connect(
      this.there,
      filters.map((filter) => `${this.name}/${filter}`),
    );
  }

  say(client: SimMqttClient, topic: string, value: unknown): Promise<boolean> {
    return this.site.say(client, `${this.name}/${topic}`, value);
  }

  ask<T>(call: (devices: Devices, name: string) => Promise<T>): Promise<T> {
    return this.site.cluster.settle(call(this.devices, this.name));
  }

  pass(ms: number): Promise<void> {
    return this.site.cluster.pass(ms);
  }

  async state(): Promise<string> {
    const { state, reason = '' } = await this.ask((devices, name) => devices.get(name));
    return `${state} ${reason}`.trim();
  }

  async log(kind: string): Promise<string> {
    const lines = await this.ask((devices, name) => devices.log(name));
    return lines.flatMap((line) => (line.kind === kind ? line.text : [])).join('\n');
  }

  /** The last levels of the events of the device. */
  async events(): Promise<string[]> {
    const seen: string[] = [];
    const { bus } = this.site.cluster.node(this.there);
    bus.subscribe(`/device/${this.name}/**`, ({ topic }) => seen.push(topic.split('/').at(-1) ?? ''));
    await this.pass(100);
    return seen;
  }

  command(options: DeviceCommandOptions = {}, name = 'fan'): Promise<unknown> {
    return this.site.cluster.settle(endOf(this.devices.command(this.name, name, 1, options)));
  }

  /** The clients that get a command. */
  async commanded(...clients: SimMqttClient[]): Promise<boolean[]> {
    const before = clients.map(({ messages }) => messages.length);
    await this.command({ wait: 'sent' });
    return clients.map(({ messages }, index) => messages.length > (before[index] ?? 0));
  }

  /** Sends a command, and lets `replier` answer it. */
  async answer(device: SimMqttClient, reply: object, replier = device): Promise<unknown> {
    const ended = endOf(this.devices.command(this.name, 'fan', 1));
    await this.pass(100);
    await this.say(replier, 'reply', { id: lastCommandId(device), ...reply });
    return this.site.cluster.settle(ended);
  }

  /** A report from an address without a connection, as by UDP, HTTP or CoAP. Returns the commands that go there. */
  async reportFrom(node: string): Promise<unknown[]> {
    const sent: unknown[] = [];
    let handlers: DeviceClientHandlers | undefined;
    this.site.fleet.accept(node, {
      clientId: 'sender',
      remote: '10.0.0.7:7',
      user: undefined,
      takesOver: true,
      onlineForMs: 3000,
      allows: () => true,
      listen: (given) => void (handlers = given),
      send: async (message) => void sent.push(message),
      close: () => undefined,
    });
    void handlers?.onMessage({ topic: `${this.name}/report`, payload: textToBytes('{"t":7}'), qos: 0, headers: {} });
    await this.pass(100);
    return sent;
  }
}

const behaviours: Readonly<Record<string, (scene: Scene) => Promise<void>>> = {
  async 'is unknown, online from its first message, and offline when it has gone'(scene) {
    assert.equal(await scene.state(), 'unknown');
    const events = await scene.events();
    const device = await scene.site.connect('a');
    await scene.say(device, 'report', { t: 1 });
    await scene.say(device, 'event/door', { open: true });
    assert.equal(await scene.state(), 'online');
    device.drop();
    await scene.pass(1200);
    assert.deepEqual([await scene.state(), events], ['offline lost', ['online', 'report', 'door', 'offline']]);
    assert.deepEqual((await scene.ask((devices, name) => devices.read(name))).properties, { t: 1 });
    assert.match(await scene.log('connected'), new RegExp(device.clientId));
  },
  async 'is not created by a subscription to all its topics, but by a declaration or a report'(scene) {
    const events = await scene.events();
    const watcher = await scene.device('#');
    await scene.pass(1200);
    assert.deepEqual([await scene.state(), events], ['unknown', []]);
    await scene.say(watcher, 'report', { t: 1 });
    assert.deepEqual(await scene.commanded(watcher), [true]);
    watcher.drop();
    await scene.pass(1200);
    assert.deepEqual(await scene.commanded(await scene.device('#')), [true]);
  },
  async 'is not changed by a copy of its retained messages, but by its own messages with the retain flag'(scene) {
    const events = await scene.events();
    const retain = async (client: SimMqttClient, t: number): Promise<unknown[]> => {
      for (const topic of ['report', 'event/door']) {
        client.publish(`${scene.name}/${topic}`, JSON.stringify({ t }), 1, { retain: true });
      }
      await scene.pass(1200);
      return [await scene.state(), events.splice(0), (await scene.ask((all, name) => all.read(name))).properties];
    };
    const copier = await scene.site.connect(scene.there, [], { clientId: 'scalebus-copy-7' });
    assert.deepEqual(await retain(copier, 1), ['unknown', [], {}]);
    assert.deepEqual((await scene.other('report')).payloads, ['{"t":1}']);
    assert.deepEqual(await retain(await scene.device(), 2), ['online', ['online', 'report', 'door'], { t: 2 }]);
    assert.deepEqual(await retain(copier, 3), ['online', [], { t: 2 }]);
  },
  async 'stays online for a watcher when it reconnects within a second'(scene) {
    const seen = watchStates(scene.site.cluster.node(scene.there), { devices: [scene.name] });
    (await scene.device()).drop();
    await scene.pass(200);
    await scene.say(await scene.other(), 'report', {});
    await scene.pass(1500);
    assert.deepEqual(seen, [`${scene.name} online`]);
  },
  async 'is silent after silentAfter, unless a second connection reports'(scene) {
    scene.site.addProduct(scene.product, { silentAfterMs: 1500 });
    await scene.device();
    const reporter = await scene.other();
    await scene.pass(700);
    await scene.say(reporter, 'report', {});
    await scene.pass(1000);
    assert.equal(await scene.state(), 'online');
    await scene.pass(600);
    assert.deepEqual([await scene.state(), await scene.command()], ['silent', 'silent']);
  },
  async 'is online for onlineFor without a connection, and gets commands at its latest address'(scene) {
    const addresses = [await scene.reportFrom('a'), await scene.reportFrom(scene.there)];
    await scene.command({ wait: 'sent' });
    assert.deepEqual([await scene.state(), addresses.map(({ length }) => length)], ['online', [0, 1]]);
    await scene.pass(3100);
    assert.equal(await scene.state(), 'silent silent');
  },
  async 'replies to a command, refuses it, or lets its time run out'(scene) {
    const device = await scene.device();
    assert.deepEqual(
      [await scene.answer(device, { output: 1 }), await scene.answer(device, { error: 'no' })],
      ['replied', 'refused'],
    );
    assert.equal(await scene.command({ timeoutMs: 200 }), 'no-answer');
    await scene.say(device, 'reply', { id: lastCommandId(device) });
    assert.match(await scene.log('dropped'), /a reply came after the end of its command/);
    assert.match(scene.site.warnings.join(), new RegExp(`${scene.name}","reason":"a reply came after`));
  },
  async 'gets no command that its model refuses'(scene) {
    scene.site.addProduct(scene.product);
    const device = await scene.device();
    assert.deepEqual([await scene.command({}, 'wrong'), device.messages], ['invalid', []]);
  },
  async 'gets the newest kept command when it returns'(scene) {
    assert.equal(await scene.command(), 'offline');
    for (const input of [1, 2]) {
      await scene.ask((devices, name) => devices.command(name, 'fan', input, { ifOffline: 'keep' }));
    }
    const device = await scene.device();
    await scene.pass(500);
    assert.match(device.payloads.join(), /^\{"id":"[^"]+","input":2\}$/);
  },
  async 'is found and commanded by its labels'(scene) {
    const labels = { site: scene.product };
    await scene.ask((devices, name) => devices.put(name, { labels }));
    await scene.device();
    const { devices: listed } = await scene.ask((devices) => devices.list({ labels, state: 'online' }));
    assert.deepEqual([listed.length, (await scene.ask((devices) => devices.count({ labels }))).online], [1, 1]);
    const outcomes = await scene.ask((devices) => collect(devices.commandAll({ labels }, 'fan', 1, { wait: 'sent' })));
    assert.deepEqual(outcomes, [{ device: scene.name, status: 'sent' }]);
  },
  async 'is disconnected when it is kicked, disabled or removed'(scene) {
    const ways = [
      (devices: Devices, name: string): Promise<unknown> => devices.kick(name),
      (devices: Devices, name: string): Promise<unknown> => devices.remove(name),
      (devices: Devices, name: string): Promise<unknown> => devices.put(name, { disabled: true }),
    ];
    for (const end of ways) {
      const device = await scene.device();
      await scene.ask(end);
      await scene.pass(100);
      assert.equal(device.state, 'away');
    }
  },
  async 'that the directory refuses reaches no subscriber by the client id of a copy'(scene) {
    scene.site.addProduct(scene.product, { ifUnknown: 'refuse' });
    const reader = await scene.other('report', 'event/+', 'reply');
    const copier = await scene.site.connect('a', [], { clientId: 'scalebus-copy-8' });
    const sendAll = async (id: string): Promise<void> => {
      for (const topic of ['report', 'event/door', 'reply']) {
        copier.publish(`${scene.name}/${topic}`, JSON.stringify({ id }), 1, { retain: true });
      }
      await scene.pass(1200);
    };
    await sendAll('1');
    assert.deepEqual(reader.payloads, []);
    await scene.ask((devices, name) => devices.put(name));
    const events = await scene.events();
    await sendAll('2');
    assert.deepEqual([reader.payloads, events], [['{"id":"2"}', '{"id":"2"}', '{"id":"2"}'], []]);
  },
  async 'needs an entry with ifUnknown: refuse, and subscribers get nothing without one'(scene) {
    scene.site.addProduct(scene.product, { ifUnknown: 'refuse' });
    const reader = await scene.other('report');
    const device = await scene.site.connect('a');
    assert.equal(await scene.say(device, 'report', { t: 1 }), false);
    await scene.ask((devices, name) => devices.put(name));
    assert.deepEqual([await scene.say(device, 'report', { t: 2 }), reader.payloads], [true, ['{"t":2}']]);
  },
  async 'gets an entry with ifUnknown: register'(scene) {
    scene.site.addProduct(scene.product, { ifUnknown: 'register' });
    const events = watchTopics(scene.site.cluster.node(scene.there), `/device/${scene.name}/registered`);
    await scene.say(await scene.site.connect('a'), 'report', {});
    assert.deepEqual(
      events.map(({ bySelf }) => bySelf),
      [true],
    );
  },
  async 'has its unreadable messages refused and logged'(scene) {
    const device = await scene.site.connect('a');
    await scene.say(device, 'report', {});
    assert.equal(await scene.say(device, 'report', 'text'), false);
    assert.match(await scene.log('unreadable'), /not JSON/);
  },
  async 'keeps its connection and its commands when a second client reports and replies'(scene) {
    const device = await scene.device();
    const events = await scene.events();
    const second = await scene.other();
    await scene.say(second, 'report', { t: 2 });
    assert.equal(await scene.answer(device, { output: 1 }, second), 'replied');
    second.drop();
    await scene.pass(1500);
    assert.deepEqual([device.state, second.lastDisconnect, events], ['connected', undefined, ['report']]);
    assert.deepEqual((await scene.ask((devices, name) => devices.read(name))).properties, { t: 2 });
  },
  async 'keeps its commands when a second client reports at the same moment'(scene) {
    const second = await scene.other();
    const device = scene.site.fleet.connect('a', scene.name);
    second.publish(`${scene.name}/report`, '{}', 0);
    await scene.pass(1);
    device.subscribe();
    await scene.pass(1500);
    assert.deepEqual([device.end, second.state, await scene.command()], [undefined, 'connected', 'replied']);
  },
  async 'keeps its connection when a report comes without a connection'(scene) {
    const device = await scene.device();
    const sent = await scene.reportFrom(scene.there);
    assert.deepEqual([await scene.commanded(device), sent], [[true], []]);
  },
  async 'keeps its commands when a client watches all its topics'(scene) {
    const device = await scene.device();
    await scene.say(device, 'report', {});
    const watcher = await scene.other('#');
    assert.deepEqual(await scene.commanded(device, watcher), [true, false]);
  },
  async 'is taken over by a subscriber of # that reports, which does not get its own reports'(scene) {
    const device = await scene.device();
    const newer = await scene.other('#');
    await scene.say(newer, 'report', { t: 1 });
    assert.deepEqual([newer.payloads, await scene.commanded(device, newer), device.state], [[], [false, true], 'away']);
  },
  async 'with a stored session gets the reports of others, but not its own'(scene) {
    const device = await scene.device('#', false);
    await scene.say(device, 'report', { t: 1 });
    await scene.say(await scene.other(), 'report', { t: 2 });
    assert.deepEqual(device.payloads, ['{"t":2}']);
    assert.doesNotMatch(scene.site.warnings.join(), new RegExp(`"${device.clientId}"`));
  },
  ...Object.fromEntries(
    ['a product', 'an entry', 'a report'].map((proof) => [
      `with ${proof} is disconnected when a newer client takes it over, and that is logged`,
      async (scene: Scene) => {
        if (proof === 'a product') scene.site.addProduct(scene.product);
        if (proof === 'an entry') await scene.ask((devices, name) => devices.put(name));
        const older = await scene.device();
        if (proof === 'a report') await scene.say(older, 'report', { t: 1 });
        const newer = await scene.other('command/+');
        assert.deepEqual([older.lastDisconnect?.reasonCode, await scene.commanded(newer)], [0x8e, [true]]);
        await scene.pass(1200);
        assert.match(await scene.log('disconnected'), new RegExp(`${older.clientId}: another client has taken`));
        assert.match(scene.site.warnings.join(), new RegExp(`disconnected \\{"clientId":"${older.clientId}"`));
      },
    ]),
  ),
  async 'that is only a topic disconnects no subscriber'(scene) {
    const clients = [await scene.device('command/door'), await scene.other('command/light'), await scene.other('#')];
    await scene.say(await scene.other(), 'command/door', 'open');
    assert.deepEqual(
      clients.map(({ state, payloads }) => [state, ...payloads]),
      [['connected', 'open'], ['connected'], ['connected', 'open']],
    );
  },
  async 'that is only a topic takes any payload, and hides no message'(scene) {
    assert.equal(await scene.say(await scene.other(), 'report', 'text'), true);
    const hall = await scene.device('#');
    await scene.say(hall, 'event/door', 1);
    await scene.say(await scene.other(), 'event/door', 2);
    assert.deepEqual(hall.payloads, ['1', '2']);
  },
};

for (const [where, names] of [
  ['on one node', ['a']],
  ['across two nodes', ['a', 'b']],
] as const) {
  describe(`a device ${where}`, () => {
    let site: DeviceSite;
    before(async () => {
      site = await new DeviceSite(names).start();
    });

    for (const [index, [title, behave]] of Object.entries(behaviours).entries()) {
      it(title, () => behave(new Scene(site, names.at(-1) ?? 'a', `p${index}`)));
    }
  });
}

describe('a client that publishes for more devices than it can carry', () => {
  it('has all messages accepted and published as events @slow', async () => {
    const site = await new DeviceSite(['a']).start();
    const events = watchTopics(site.cluster.node('a'), '/device/room/*/message/**');
    const bridge = await site.connect('a');
    for (let capacity = 0; capacity < 1024; capacity += 1) bridge.publish(`room/${capacity}/event/door`, '1', 0);
    assert.deepEqual([await site.say(bridge, 'room/last/event/door', 2), events.length], [true, 1025]);
    assert.match(site.warnings.join(), /room\/last.*too many devices/);
  });
});
