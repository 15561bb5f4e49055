import assert from 'node:assert/strict';
import { ClusterError } from '../../../../src/base/errors.ts';
import { type Logger, silentLogger } from '../../../../src/base/logger.ts';
import { DeviceGateway } from '../../../../src/features/devices/gateway/device-gateway.ts';
import { commandTopic } from '../../../../src/features/devices/api/device-topic.ts';
import { JsonProtocol } from '../../../../src/features/devices/gateway/json-protocol.ts';
import { SessionTable } from '../../../../src/features/devices/session/session-table.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import type {
  DeviceMessage,
  DeviceProtocol,
  DeviceRef,
  TransportMessage,
} from '../../../../src/features/devices/api/device.ts';
import { FakeComponent } from '../fake-client.ts';
import { PlainCluster } from '../plain-bus.ts';
import { createPlainHost } from '../plain-host.ts';
import type { GatewayOptions } from '../../../../src/features/devices/api/gateway-options.ts';

describe('a device gateway', () => {
  it('publishes reports and events on the topics that rules subscribe to', async () => {
    const { gateway, component, told } = await startGateway();
    const client = component.connect('any name');
    assert.equal(client.say('boiler/b1/report', { temperature: 21.5 }), 'no-subscribers');
    client.say('boiler/b1/event/overheat', { limit: 90 });
    client.say('boiler/b1/event/opened', '');
    const shared = { product: 'boiler', device: 'b1', timeMs: 1_767_225_600_000 };
    assert.deepEqual(told(), [
      [
        '/device/boiler/b1/online',
        { ...shared, node: 'n1', clientId: 'any name', remote: '10.0.0.9:5000', version: 1_767_225_600_000_002 },
      ],
      ['/device/boiler/b1/message/property/report', { ...shared, properties: { temperature: 21.5 } }],
      ['/device/boiler/b1/message/event/overheat', { ...shared, event: 'overheat', data: { limit: 90 } }],
      ['/device/boiler/b1/message/event/opened', { ...shared, event: 'opened', data: undefined }],
    ]);
    assert.equal(gateway.counters.published, 3);
  });

  it('keeps the order of one device by its key, and passes headers on', async () => {
    const { component, cluster } = await startGateway();
    const seen: unknown[] = [];
    cluster.bus('n2').subscribe('/device/**', (event) => void seen.push(event.headers));
    const headers = { trace: 't1', 'scalebus-order': '9 9' };
    const outcome = component.connect('c').say('boiler/b1/report', {}, { headers });
    assert.equal(outcome, 'taken');
    assert.deepEqual(seen, [{}, { trace: 't1', 'scalebus-order': '1767225600000002 1' }]);
    assert.deepEqual(
      cluster.log.map(({ key }) => key),
      ['boiler/b1', 'boiler/b1'],
    );
  });

  it('accepts a report whose headers leave no room for the order header', async () => {
    const { component, cluster } = await startGateway();
    const seen: unknown[] = [];
    cluster.bus('n2').subscribe('/device/*/*/message/**', (event) => void seen.push(event.headers));
    const headers = Object.fromEntries(Array.from({ length: 64 }, (_, at) => [`h${at}`, '']));
    assert.deepEqual([component.connect('c').say('boiler/b1/report', {}, { headers }), seen], ['taken', [headers]]);
  });

  it('escapes external names so that each stays one topic segment', async () => {
    const { component, told } = await startGateway();
    const client = component.connect('c');
    client.say('a,b/{x}*%/report', {});
    assert.deepEqual(
      told().map(([topic]) => topic),
      ['/device/a%2Cb/%7Bx%7D%2A%25/online', '/device/a%2Cb/%7Bx%7D%2A%25/message/property/report'],
    );
  });

  it('explains why a message is refused, and keeps the last one for inspection', async () => {
    const { gateway, component } = await startGateway();
    const client = component.connect('c', ({ id }) => id === 'b1');
    assert.equal(client.say('boiler/b1/reprot', {}), 'topic-invalid');
    assert.equal(client.say('boiler/b1/report', '{'), 'payload-invalid');
    assert.equal(client.say('boiler/b2/report', {}), 'not-authorized');
    const { lastRefused } = gateway.stats();
    assert.deepEqual(
      [lastRefused?.outcome, lastRefused?.topic, lastRefused?.clientId],
      ['not-authorized', 'boiler/b2/report', 'c'],
    );
    assert.equal(gateway.counters.messagesRefused, 3);
    assert.equal(gateway.counters.devices, 0);
  });

  it('refuses a message that makes a custom protocol throw, and keeps running', async () => {
    const { gateway, component } = await startGateway({}, { protocol: new BrokenProtocol() });
    const client = component.connect('c');
    assert.equal(client.say('boiler/b1/bad', {}), 'payload-invalid');
    assert.match(gateway.stats().lastRefused?.why ?? '', /no bytes left/);
    assert.equal(client.ask('boiler/b1/bad'), 'not-authorized');
    assert.equal(client.say('boiler/b1/report', {}), 'no-subscribers');
  });

  it('keeps running, whatever a custom protocol returns', async () => {
    const odd: readonly unknown[] = [
      undefined,
      null,
      {},
      [Promise.resolve({ kind: 'report' })],
      { kind: 'report', device: { product: '', id: 'b1' }, properties: {} },
      { kind: 'report', device: { product: 'boiler', id: 'b1' } },
      { kind: 'other', device: { product: 'boiler', id: 'b1' } },
    ];
    for (const result of odd) {
      const json = new JsonProtocol();
      const protocol = {
        name: 'odd',
        decode: () => result as DeviceMessage,
        findCommandTarget: (filter: string) =>
          filter === 'x' ? (result as DeviceRef) : json.findCommandTarget(filter),
        encode: () => result as TransportMessage,
      };
      const { component, cluster, simulator } = await startGateway({}, { protocol });
      const client = component.connect('c');
      assert.equal(client.say('boiler/b1/report', {}), 'payload-invalid');
      assert.equal(client.ask('x'), 'not-authorized');
      client.ask('boiler/b1/command/+');
      const answer = cluster.bus('n9').request('/device/boiler/b1/command/fan', 1);
      await assert.rejects(simulator.settle(answer, 100), /encode of protocol odd/);
    }
  });

  it('logs the first refused message of each client, with the reason and what is expected', async () => {
    const lines: unknown[] = [];
    const logger = { ...silentLogger, warn: (text: string, fields?: object) => lines.push([text, fields]) };
    const { component } = await startGateway({}, { logger });
    for (const clientId of ['c1', 'c2']) {
      const client = component.connect(clientId);
      client.say('tele/tasmota/SENSOR', {});
      client.say('boiler/b1/report', '31');
    }
    const forms = '{product}/{device}/report, {product}/{device}/event/{event} or {product}/{device}/reply';
    const fields = {
      remote: '10.0.0.9:5000',
      topic: 'tele/tasmota/SENSOR',
      reason: `the topic of a device is ${forms}, not tele/tasmota/SENSOR`,
    };
    assert.deepEqual(lines, [
      ['a message of a device was refused', { clientId: 'c1', ...fields }],
      ['a message of a device was refused', { clientId: 'c2', ...fields }],
    ]);
  });

  it('leaves no device in the table that it shares with other gateways when it stops', async () => {
    const { gateway, component, sessions } = await startGateway();
    component.connect('c').ask('boiler/b1/command/+');
    component.stop = async () => undefined;
    assert.equal(sessions.size, 1);
    await gateway.stop();
    assert.equal(sessions.size, 0);
  });

  it('grants a client its command topics and no others', async () => {
    const { component } = await startGateway();
    const client = component.connect('c', ({ id }) => id === 'b1');
    const filters = ['boiler/b1/command/+', 'boiler/b1/command/fan', 'boiler/b1/#', 'boiler/b1/command/#'];
    assert.deepEqual(
      filters.map((filter) => client.ask(filter)),
      filters.map(() => 'granted'),
    );
    const refused = ['#', '+/b1/command/+', 'boiler/+/command/+', 'boiler/b1/report', 'boiler/b2/command/+', '$SYS/#'];
    assert.deepEqual(
      refused.map((filter) => client.ask(filter)),
      refused.map(() => 'not-authorized'),
    );
  });

  it('waits for a confirmation if configured, and makes the device resend unconfirmed messages', async () => {
    const { component, cluster } = await startGateway({ acknowledge: 'delivered' });
    cluster.bus('n2').subscribe('/device/**', () => undefined);
    const client = component.connect('c');
    assert.equal(client.say('boiler/b1/report', {}, { qos: 1 }), 'later');
    assert.equal(await client.outcome, 'taken');
    cluster.missing = [{ node: 'n2', why: 'deadline' }];
    client.say('boiler/b1/report', {}, { qos: 1 });
    assert.equal(await client.outcome, 'retry');
    assert.equal(client.say('boiler/b1/report', {}, { qos: 0 }), 'taken');
  });

  it('does not make a device resend forever what the bus will never accept, at any acknowledgement level', async () => {
    for (const acknowledge of ['accepted', 'delivered'] as const) {
      const { gateway, component, cluster } = await startGateway({ acknowledge });
      const client = component.connect('c');
      for (const [code, outcome] of [
        ['invalid-value', 'payload-invalid'],
        ['too-large', 'payload-invalid'],
        ['invalid-topic', 'topic-invalid'],
        ['stopped', 'retry'],
      ] as const) {
        client.ask('boiler/b1/command/+');
        cluster.refuse = new ClusterError(code, 'as the bus says');
        const said = client.say('boiler/b1/report', {}, { qos: 1 });
        assert.equal(said === 'later' ? await client.outcome : said, outcome, `${acknowledge} ${code}`);
        assert.equal(gateway.stats().lastRefused?.why, `[${code}] as the bus says`);
        cluster.refuse = undefined;
      }
      assert.equal(gateway.counters.messagesRefused, 4);
    }
  });

  describe('commands', () => {
    it('reach the device from any node and come back with its reply', async () => {
      const { component, cluster, simulator } = await startGateway();
      const client = component.connect('c');
      client.ask('boiler/b1/command/+');
      const answer = cluster.bus('n9').request('/device/boiler/b1/command/fan', { on: true });
      await simulator.runAsync(1);
      const command = client.lastCommand();
      assert.deepEqual([command.topic, command.input], ['boiler/b1/command/fan', { on: true }]);
      assert.equal(client.say('boiler/b1/reply', { id: command.id, output: { speed: 3 } }), 'taken');
      const event = await simulator.settle(answer, 100);
      assert.deepEqual([event.value, event.source], [{ speed: 3 }, 'n1']);
    });

    it('with odd names find their device too', async () => {
      const { component, cluster, simulator } = await startGateway();
      const device = { product: 'a,b', id: 'ü*{' };
      const client = component.connect('c');
      client.ask('a,b/ü*{/command/set%41');
      const answer = cluster.bus('n9').request(commandTopic(device, 'set%41'), 1);
      await simulator.runAsync(1);
      assert.equal(client.lastCommand().topic, 'a,b/ü*{/command/set%41');
      client.say('a,b/ü*{/reply', { id: client.lastCommand().id });
      assert.equal((await simulator.settle(answer, 100)).value, undefined);
    });

    it('fail immediately when the device is not connected', async () => {
      const { component, cluster } = await startGateway();
      component.connect('c').say('boiler/b1/report', {});
      await assert.rejects(cluster.bus('n9').request('/device/boiler/b2/command/fan', 1), { code: 'no-responders' });
    });

    it('fail with the error of the device when it refuses', async () => {
      const { component, cluster, simulator } = await startGateway();
      const client = component.connect('c');
      client.ask('boiler/b1/command/+');
      const answer = cluster.bus('n9').request('/device/boiler/b1/command/fan', 1);
      await simulator.runAsync(1);
      client.say('boiler/b1/reply', { id: client.lastCommand().id, error: 'no fan' });
      await assert.rejects(answer, /device boiler\/b1 says: no fan/);
    });

    it('fail immediately when the device disconnects before it replies', async () => {
      const { component, cluster, simulator, gateway } = await startGateway();
      const client = component.connect('c');
      client.ask('boiler/b1/command/+');
      const before = simulator.now();
      const answer = cluster.bus('n9').request('/device/boiler/b1/command/fan', 1);
      answer.catch(() => undefined);
      await simulator.runAsync(1);
      client.end('lost');
      await assert.rejects(simulator.settle(answer, 10), /link-lost.*disconnected/);
      assert.ok(simulator.now() - before < 10);
      assert.equal(gateway.counters.commandsPending, 0);
      await assert.rejects(cluster.bus('n9').request('/device/boiler/b1/command/fan', 1), { code: 'no-responders' });
    });

    it('time out at the deadline, and a reply after it is counted as late', async () => {
      const { component, cluster, simulator, gateway } = await startGateway({ commandTimeoutMs: 5000 });
      const client = component.connect('c');
      client.ask('boiler/b1/command/+');
      for (const [timeoutMs, code] of [
        [1000, 'deadline-exceeded'],
        [60_000, 'remote'],
      ] as const) {
        const answer = cluster.bus('n9').request('/device/boiler/b1/command/fan', 1, { timeoutMs });
        answer.catch(() => undefined);
        await simulator.runAsync(5100);
        await assert.rejects(answer, { code });
        client.say('boiler/b1/reply', { id: client.lastCommand().id, output: 1 });
      }
      client.say('boiler/b1/reply', { id: 'never-asked', output: 1 });
      const { repliesLate, repliesUnknown, commandsFailed, commandsPending } = gateway.counters;
      assert.deepEqual(
        { repliesLate, repliesUnknown, commandsFailed, commandsPending },
        {
          repliesLate: 2,
          repliesUnknown: 1,
          commandsFailed: 2,
          commandsPending: 0,
        },
      );
    });

    it('accept no reply from another device', async () => {
      const { component, cluster, simulator, gateway } = await startGateway();
      const client = component.connect('c');
      client.ask('boiler/b1/command/+');
      const other = component.connect('d');
      const answer = cluster.bus('n9').request('/device/boiler/b1/command/fan', 1);
      await simulator.runAsync(1);
      const { id } = client.lastCommand();
      other.say('boiler/b2/reply', { id, output: 'forged' });
      client.say('boiler/b1/reply', { id, output: 'own' });
      assert.equal((await simulator.settle(answer, 10)).value, 'own');
      assert.equal(gateway.counters.repliesUnknown, 1);
    });

    it('beyond the per-device limit are refused', async () => {
      const { component, cluster, simulator } = await startGateway({ commandsPerDeviceMax: 2 });
      const client = component.connect('c');
      client.ask('boiler/b1/command/+');
      const bus = cluster.bus('n9');
      const asked = [1, 2, 3].map((input) => bus.request('/device/boiler/b1/command/fan', input));
      for (const one of asked) one.catch(() => undefined);
      await simulator.runAsync(1);
      await assert.rejects(asked[2] ?? Promise.resolve(), /overloaded/);
      assert.equal(client.sent.length, 2);
    });

    it('whose input is not JSON are refused before anything is sent', async () => {
      const { component, cluster } = await startGateway();
      const client = component.connect('c');
      client.ask('boiler/b1/command/+');
      await assert.rejects(cluster.bus('n9').request('/device/boiler/b1/command/fan', 1n), /invalid-value/);
      assert.equal(client.sent.length, 0);
    });
  });

  describe('the ownership of a device', () => {
    it('is reported when it starts and ends, with the reason', async () => {
      const { component, told } = await startGateway();
      const client = component.connect('c');
      client.say('boiler/b1/report', {});
      client.say('boiler/b2/report', {});
      told();
      client.end('lost');
      assert.deepEqual(
        told().map(([topic, value]) => [topic, reasonOf(value)]),
        [
          ['/device/boiler/b1/offline', 'lost'],
          ['/device/boiler/b2/offline', 'lost'],
        ],
      );
    });

    it('does not change when another client merely reports in its name', async () => {
      const { component, gateway } = await startGateway();
      const owner = component.connect('owner');
      owner.ask('boiler/b1/command/+');
      const guest = component.connect('guest');
      assert.equal(guest.say('boiler/b1/report', {}), 'no-subscribers');
      guest.end('left');
      assert.equal(owner.closed, undefined);
      assert.deepEqual([gateway.counters.devices, gateway.counters.offline], [1, 0]);
    });

    it('changes when another client subscribes to its commands; the old one is closed if it has no other device', async () => {
      const { component, told, gateway, cluster } = await startGateway();
      const first = component.connect('first');
      first.ask('boiler/b1/command/+');
      const hub = component.connect('hub');
      hub.ask('boiler/b1/command/+');
      assert.equal(first.closed, 'taken-over');
      hub.say('boiler/b2/report', {});
      const third = component.connect('third');
      third.ask('boiler/b1/command/+');
      assert.equal(hub.closed, undefined);
      assert.deepEqual(
        told().map(([topic]) => topic.split('/').slice(3).join('/')),
        ['b1/online', 'b1/online', 'b2/online', 'b2/message/property/report', 'b1/online'],
      );
      assert.equal(gateway.counters.takenOver, 1);
      assert.deepEqual(cluster.responders(), ['/device/*/*/command/*']);
    });

    it('fails the commands that are pending at the old client when it changes', async () => {
      const { component, cluster, simulator } = await startGateway();
      const first = component.connect('first');
      first.ask('boiler/b1/command/+');
      const answer = cluster.bus('n9').request('/device/boiler/b1/command/fan', 1);
      answer.catch(() => undefined);
      await simulator.runAsync(1);
      component.connect('second').ask('boiler/b1/command/+');
      await assert.rejects(simulator.settle(answer, 10), /link-lost/);
    });

    it('moves to another node with the device, which is never reported offline', async () => {
      const one = await startGateway();
      const two = await startGateway({}, { name: 'n2', shared: one.cluster, time: one.simulator });
      const old = one.component.connect('old');
      old.ask('boiler/b1/command/+');
      await one.simulator.runAsync(5000);
      one.told();
      two.component.connect('new').ask('boiler/b1/command/+');
      assert.equal(old.closed, 'taken-over');
      assert.deepEqual(
        one.told().map(([topic]) => topic),
        ['/device/boiler/b1/online'],
      );
      assert.deepEqual([one.gateway.counters.devices, two.gateway.counters.devices], [0, 1]);
      assert.equal(one.gateway.counters.moved, 1);
    });

    it('stays with one node when two claim the device at the same moment', async () => {
      for (const [first, second] of [
        ['n1', 'n2'],
        ['n2', 'n1'],
      ] as const) {
        const one = await startGateway({}, { name: first });
        const two = await startGateway({}, { name: second, shared: one.cluster, time: one.simulator });
        one.component.connect('a').ask('boiler/b1/command/+');
        two.component.connect('b').ask('boiler/b1/command/+');
        const holders = [one, two].filter(({ gateway }) => gateway.counters.devices === 1);
        assert.equal(holders.length, 1);
        assert.equal(holders[0]?.name, second);
      }
    });
  });

  it('ends with an offline event for every device when the gateway stops, and leaves nothing on the bus', async () => {
    const { component, gateway, told, cluster } = await startGateway();
    component.connect('c').ask('boiler/b1/command/+');
    told();
    await gateway.stop();
    assert.deepEqual(
      told().map(([topic]) => topic),
      ['/device/boiler/b1/offline'],
    );
    assert.deepEqual(cluster.responders(), []);
    await gateway.stop();
  });

  it('survives a refusal by the bus, which makes the device retry', async () => {
    const { component, gateway, cluster } = await startGateway();
    cluster.refuse = new ClusterError('stopped', 'the bus has stopped');
    const client = component.connect('c');
    assert.equal(client.say('boiler/b1/report', {}), 'retry');
    cluster.refuse = undefined;
    assert.equal(client.say('boiler/b1/report', {}), 'no-subscribers');
    assert.equal(gateway.counters.devices, 1);
  });

  it('leaves nothing behind when the component cannot start', async () => {
    const simulator = new Simulator({ seed: 1 });
    const cluster = new PlainCluster(simulator);
    const component = new FakeComponent();
    component.failWith = new ClusterError('address-in-use', 'taken');
    const sessions = new SessionTable();
    const { random } = simulator;
    const shared = { bus: cluster.bus('n1'), protocol: new JsonProtocol(), sessions, clock: simulator };
    const gateway = new DeviceGateway({
      ...shared,
      component,
      random,
      logger: silentLogger,
      host: createPlainHost(shared.bus, simulator, 'n1'),
    });
    await assert.rejects(gateway.start(), { code: 'address-in-use' });
    assert.equal(cluster.bus('n2').publish('/device/a/b/online', 1).nodes, 0);
    await gateway.stop();
  });
});

interface RunningGateway {
  readonly name: string;
  readonly simulator: Simulator;
  readonly cluster: PlainCluster;
  readonly component: FakeComponent;
  readonly gateway: DeviceGateway;
  readonly sessions: SessionTable;
  /** What was published since the last call. */
  readonly told: () => [topic: string, value: unknown][];
}

/** Throws for every topic that ends in `bad`, as a user's parser might. */
class BrokenProtocol extends JsonProtocol {
  override decode(message: TransportMessage): ReturnType<JsonProtocol['decode']> {
    if (message.topic.endsWith('bad')) throw new RangeError('no bytes left');
    return super.decode(message);
  }

  override findCommandTarget(filter: string): DeviceRef | undefined {
    if (filter.endsWith('bad')) throw new RangeError('no such filter');
    return super.findCommandTarget(filter);
  }
}

interface GatewayParts {
  readonly name?: string;
  readonly shared?: PlainCluster;
  readonly time?: Simulator;
  readonly protocol?: DeviceProtocol;
  readonly logger?: Logger;
}

async function startGateway(options: GatewayOptions = {}, parts: GatewayParts = {}): Promise<RunningGateway> {
  const { name = 'n1', shared, time, protocol = new JsonProtocol(), logger = silentLogger } = parts;
  const simulator = time ?? new Simulator({ seed: 1 });
  const cluster = shared ?? new PlainCluster(simulator);
  const component = new FakeComponent();
  const sessions = new SessionTable();
  const deps = {
    bus: cluster.bus(name),
    component,
    protocol,
    sessions,
    clock: simulator,
    random: simulator.random,
    logger,
    host: createPlainHost(cluster.bus(name), simulator, name),
  };
  const gateway = new DeviceGateway(deps, options);
  await gateway.start();
  return {
    name,
    simulator,
    cluster,
    component,
    gateway,
    sessions,
    told: () => cluster.log.splice(0).map(({ topic, value }) => [topic, value]),
  };
}

function reasonOf(value: unknown): unknown {
  return typeof value === 'object' && value !== null && 'reason' in value ? value.reason : undefined;
}
