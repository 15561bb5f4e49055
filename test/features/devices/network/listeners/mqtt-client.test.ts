import assert from 'node:assert/strict';
import { generate, type Packet, parser } from 'mqtt-packet';
import { must } from '../../../../../src/base/assert.ts';
import { loadProducts } from '../../../../../src/features/devices/products/load-products.ts';
import { loadDeviceProtocol } from '../../../../../src/features/devices/products/load-protocol.ts';
import type { Connection } from '../../../../../src/io/transport/connections.ts';
import { largeBirth } from '../../protocols/sparkplug-payloads.ts';
import { replyTo, Site } from './site.ts';

/** A broker that gives messages to its clients in turn, as a shared subscription does. */
class TurnBroker {
  readonly clients: Connection[] = [];
  readonly filters = new Set<string>();
  readonly commands: string[] = [];
  readonly acknowledged: number[] = [];
  readonly clientIds = new Set<string>();
  login = '';
  #count = 0;

  readonly accept = (connection: Connection): void => {
    const packets = parser().on('packet', (packet) => this.#onPacket(connection, packet));
    connection.listen({
      onBytes: (bytes) => void packets.parse(Buffer.from(bytes)),
      onDrain: () => undefined,
      onClosed: () => void this.clients.splice(this.clients.indexOf(connection), 1),
    });
    this.clients.push(connection);
  };

  publish(topic: string, payload: string | Buffer): void {
    this.#count += 1;
    const client = must(this.clients[this.#count % this.clients.length], 'a client');
    client.write(
      generate({ cmd: 'publish', topic, payload, qos: 1, messageId: this.#count, dup: false, retain: false }),
    );
  }

  #onPacket(connection: Connection, packet: Packet): void {
    const { messageId = 0 } = packet;
    if (packet.cmd === 'connect') {
      this.clientIds.add(packet.clientId);
      this.login = `${packet.username}:${String(packet.password)}`;
      connection.write(Buffer.of(0x20, 2, 0, 0));
    } else if (packet.cmd === 'pingreq') connection.write(Buffer.of(0xd0, 0));
    else if (packet.cmd === 'puback') this.acknowledged.push(messageId);
    else if (packet.cmd === 'publish') {
      this.commands.push(`${packet.topic} ${packet.payload.toString()}`);
      connection.write(generate({ cmd: 'puback', messageId }));
    } else if (packet.cmd === 'subscribe') {
      for (const { topic } of packet.subscriptions) this.filters.add(topic);
      connection.write(generate({ cmd: 'suback', messageId, granted: packet.subscriptions.map(() => 1) }));
    }
  }
}

describe('devices of another MQTT broker', function suite() {
  this.timeout(120_000);

  it('have their messages acknowledged in order, even many or oversized ones, and reconnect with the broker', async () => {
    const [site, broker] = [await Site.open(), new TurnBroker()];
    await site.serve(1883, broker.accept);
    await site.listen({ connect: 'mqtt://field', messageBytesMax: 200, acknowledge: 'handled' });
    const ids = Array.from({ length: 1100 }, (_, index) => index + 1);
    for (const id of ids) broker.publish(`room/r${id}/report`, id === 50 ? ' '.repeat(300) : '{}');
    await site.pass(5000);
    assert.deepEqual([broker.acknowledged, site.reports.length], [ids, 1099]);
    broker.clients[0]?.destroy();
    assert.equal(await site.state('room/r1'), 'offline');
    broker.publish('room/r1/report', '{}');
    assert.equal(await site.state('room/r1'), 'online');
  });

  it('stay online and receive commands when a listener with a client id restarts', async () => {
    const [site, broker] = [await Site.open(), new TurnBroker()];
    await site.serve(1883, broker.accept);
    const listen = async () =>
      site.listen({ connect: 'mqtt://field', clientId: 'c', protocol: await loadDeviceProtocol('chirpstack') });
    const first = await listen();
    broker.publish('application/a1/device/e1/event/up', '{"object":{"t":1}}');
    await site.pass(2000);
    await site.load(first.stop());
    await listen();
    assert.equal(await site.state('chirpstack/e1'), 'online');
    await (
      await site.command('chirpstack/e1', 'down', { data: 'AQ==' })
    )();
    assert.match(broker.commands.join(), /^application\/a1\/device\/e1\/command\/down /);
  });

  it('use a different client id and different command ids for each listener of a node', async () => {
    const [site, broker] = [await Site.open(), new TurnBroker()];
    await site.serve(1883, broker.accept);
    for (let count = 0; count < 2; count += 1) {
      const listener = await site.listen({ connect: 'mqtt://field' });
      broker.publish('room/r1/report', '{}');
      await site.pass(1000);
      await site.command('room/r1', 'fan', true, { wait: 'sent' });
      await site.settle(listener.stop());
    }
    assert.deepEqual([broker.clientIds.size, new Set(broker.commands).size], [2, 2]);
  });

  it('have messages logged that their profile cannot parse or their model rejects', async () => {
    const [site, broker] = [await Site.open(), new TurnBroker()];
    await site.serve(1883, broker.accept);
    await site.load(
      loadProducts(site.node('a'), [
        { file: 'tasmota.yaml', text: '{ ifInvalid: refuse, properties: { t: number } }' },
      ]),
    );
    await site.listen({ connect: 'mqtt://field', protocol: await loadDeviceProtocol('tasmota') });
    for (const payload of ['{"t":"hot"}', 'cut']) broker.publish('tele/plug/SENSOR', payload);
    await site.pass(3000);
    const log = await site.settle(site.node('a').devices.log('tasmota/plug'));
    assert.equal(log.filter(({ kind }) => kind === 'unreadable').length, 2);
  });

  it('yield to the event loop during a large birth message, and between the messages queued behind it @slow', async () => {
    const [site, broker] = [await Site.open(), new TurnBroker()];
    await site.serve(1883, broker.accept);
    await site.listen({ connect: 'mqtt://field', protocol: await loadDeviceProtocol('sparkplug') });
    let [before, reportsMax] = [0, 0];
    site.simulator.mark = () => {
      [before, reportsMax] = [site.reports.length, Math.max(reportsMax, site.reports.length - before)];
    };
    broker.publish('spBv1.0/g/NBIRTH/n', largeBirth(5000));
    for (let count = 0; count < 20; count += 1) broker.publish('spBv1.0/g/NDATA/n', largeBirth(250));
    await site.pass(2000);
    assert.deepEqual([site.reports.length, broker.acknowledged.length], [40, 21]);
    assert.ok(reportsMax > 0 && reportsMax <= 6, `${reportsMax} reports in one callback`);
  });

  it('follow a profile, and stay online while they are idle', async () => {
    const [site, broker] = [await Site.open(), new TurnBroker()];
    await site.serve(1883, broker.accept);
    const listener = await site.listen({ connect: 'mqtt://field', protocol: await loadDeviceProtocol('tasmota') });
    broker.publish('tele/plug/LWT', 'Online');
    broker.publish('something/else', '');
    await site.pass(700_000);
    const result = await site.command('tasmota/plug', 'Power', 'ON');
    broker.publish('stat/plug/RESULT', '{"POWER":"ON"}');
    assert.deepEqual([broker.commands, await result()], [['cmnd/plug/Power ON'], { POWER: 'ON' }]);
    broker.publish('tele/plug/LWT', 'Offline');
    assert.deepEqual([await site.state('tasmota/plug'), listener.stats().lastRefused], ['offline', undefined]);
  });

  it('are reached with a password from an environment variable reserved for listeners', async () => {
    const [site, broker] = [await Site.open(), new TurnBroker()];
    await site.serve(1883, broker.accept);
    const document =
      "{ kind: listener, name: l, connect: 'mqtt://field', user: 007, password: { env: LISTENER_TEST } }";
    await assert.rejects(site.deploy(document.replace('LISTENER_', 'OTHER_')), /begin with LISTENER_, not OTHER_TEST/);
    process.env['LISTENER_TEST'] = 'pw';
    await site.deploy(document).finally(() => Reflect.deleteProperty(process.env, 'LISTENER_TEST'));
    await site.until(() => broker.login !== '');
    assert.equal(broker.login, '007:pw');
  });

  it('stay on one node of a shared subscription, whichever node receives their messages', async () => {
    const [site, broker] = [await Site.open('b', 'c'), new TurnBroker()];
    await site.serve(1883, broker.accept);
    const options = { connect: 'mqtt://field', share: 'plant' };
    const listeners = [await site.listen(options, 'b'), await site.listen(options, 'c')];
    assert.ok(broker.filters.has('$share/plant/+/+/report'));
    for (let count = 0; count < 84; count += 1) broker.publish(`room/r${count % 21}/report`, '{}');
    await site.pass(2000);
    for (const output of [1, 2]) {
      const result = await site.command('room/r1', 'fan');
      broker.publish('room/r1/reply', replyTo(broker.commands.pop() ?? '', output));
      assert.equal(await result(), output);
    }
    const [first = 0, second = 0] = listeners.map((listener) => listener.stats().counters.online);
    assert.deepEqual([first > 0, second > 0, first + second, site.reports.length], [true, true, 21, 84]);
  });
});
