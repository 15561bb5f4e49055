import assert from 'node:assert/strict';
import { parser } from 'mqtt-packet';
import { readField } from '../../../../../src/base/errors.ts';
import { createMqttBroker } from '../../../../../src/features/broker/mqtt-broker.ts';
import { loadDeviceProtocol } from '../../../../../src/features/devices/products/load-protocol.ts';
import { withReplication } from '../../../../../src/testing/sim-cluster.ts';
import { SimMqttClient } from '../../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { Site } from './site.ts';

const voters = ['a', 'b', 'c'];
const options = { ...withReplication(voters), logger: false } as const;
const stream = 'kind: stream\nname: reports\ntopics: [/device/*/*/message/property/report]';
const listener = 'kind: listener\nname: home\nconnect: mqtt://old';

/** Starts the broker `old`, which belongs to no cluster, and returns a function that publishes a report to it. */
async function startOtherBroker(site: Site): Promise<(n: number) => void> {
  const node = await site.settle(site.start('old', { seeds: [], logger: false }));
  await site.load(createMqttBroker(node, { listen: 'old:1883', insecure: true, slots: 1 }).start());
  const device = new SimMqttClient(site, { clientId: 'device' });
  device.connect('old');
  await site.until(() => device.state === 'connected');
  return (n) => device.publish('room/r1/report', JSON.stringify({ n }), 1);
}

async function readStream(site: Site): Promise<unknown[]> {
  const found = new Set<unknown>();
  const reports = await site.node('a').streams.open('reports');
  for await (const { value } of reports.read({ untilNow: true, onGap: () => undefined })) {
    found.add(readField(readField(value, 'properties'), 'n'));
  }
  return [...found];
}

/** Records each CONNECT at `field:1883` as `clean ID` or `session ID`, and never responds. */
async function recordLogins(site: Site): Promise<Set<string>> {
  const logins = new Set<string>();
  await site.serve(1883, (connection) => {
    const packets = parser().on('packet', (packet) => {
      if (packet.cmd === 'connect') logins.add(`${packet.clean === true ? 'clean' : 'session'} ${packet.clientId}`);
    });
    connection.listen({
      onBytes: (bytes) => void packets.parse(Buffer.from(bytes)),
      onDrain: () => undefined,
      onClosed: () => undefined,
    });
  });
  return logins;
}

describe('the session of a listener at another broker', function suite() {
  this.timeout(120_000);

  it('has all reports stored through failovers and a stop of all nodes @slow', async () => {
    const site = new Site(1, voters);
    const startNodes = (names: readonly string[]) =>
      site.load(Promise.all(names.map((name) => site.start(name, options))));
    await startNodes(voters);
    const publish = await startOtherBroker(site);
    await site.deploy(`${stream}\n---\n${listener}`);
    await site.pass(3000);
    let count = 0;
    const report = async (seconds: number): Promise<void> => {
      for (let left = seconds; left > 0; left -= 1) {
        publish((count += 1));
        await site.pass(1000);
      }
    };
    for (const name of voters) {
      await report(2);
      site.kill(name, 'reset');
      await report(15);
      await startNodes([name]);
      await site.untilStates(/^(?!.*(?:failed|starting))/);
    }
    await site.settle(Promise.all(voters.map((name) => site.stop(name))));
    await report(5);
    await startNodes(voters);
    await site.untilStates(/^(?!.*(?:failed|starting))/);
    await site.pass(20_000);
    const expected = Array.from({ length: count }, (_, index) => index + 1);
    assert.deepEqual(await site.settle(readStream(site)), expected);
  });

  it('has an id that differs between clusters, listeners and filters, and that any broker accepts', async () => {
    const ids = new Set<string>();
    for (const seed of [1, 2]) {
      const site = new Site(seed, ['a']);
      await site.add('a', { logger: false });
      const logins = await recordLogins(site);
      for (const fields of ['name: one', 'name: two', "name: two, filters: ['room/#']"]) {
        await site.deploy(`{ kind: listener, connect: 'mqtt://field', ${fields} }`);
        await site.pass(2000);
      }
      for (const login of logins) ids.add(login);
    }
    assert.equal(ids.size, 6);
    for (const id of ids) assert.match(id, /^session scalebus[\da-z]{2,14}$/);
  });

  it('belongs to the node if a program starts the listener', async () => {
    const site = await Site.openWith({ data: '/data', copies: 1 }, 'b');
    const logins = await recordLogins(site);
    for (const node of ['a', 'b', 'a']) {
      await site.settle((await site.listen({ connect: 'mqtt://field' }, node)).stop());
    }
    assert.deepEqual(
      Array.from(logins, (login) => login.split(' ')[0]),
      ['session', 'session'],
    );
  });

  it('is not kept for a shared subscription or a Sparkplug primary host', async () => {
    const site = await Site.openWith({ data: '/data', copies: 1 });
    const logins = await recordLogins(site);
    await site.listen({ connect: 'mqtt://field', share: 'plant' });
    const hostState = {
      topic: 'state',
      write: () => new Uint8Array(),
      saysOffline: () => false,
      isInFilter: () => false,
    };
    const protocol = await loadDeviceProtocol('tasmota');
    await site.listen({
      connect: 'mqtt://field',
      protocol: Object.assign(Object.create(protocol) as typeof protocol, { hostState }),
    });
    assert.deepEqual(
      Array.from(logins, (login) => login.split(' ')[0]),
      ['clean', 'clean'],
    );
  });
});
