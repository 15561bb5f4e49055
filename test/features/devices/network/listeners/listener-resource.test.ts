import assert from 'node:assert/strict';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import { planListener } from '../../../../../src/features/devices/listeners/listener-plan.ts';
import type { DeviceProtocol } from '../../../../../src/features/devices/api/device.ts';
import { FakeClient } from '../../fake-client.ts';
import { Site } from './site.ts';

const document = (port: number, more = ''): string =>
  `{ kind: listener, name: l, insecure: true, listen: 'tcp://0.0.0.0:${port}', ${more} }`;
const report = 'room/r1/report {}\n';
const scaled = (factor: number): DeviceProtocol =>
  defineDeviceProtocol({
    frame: { size: 1 },
    decode: ([byte = 0]) => (byte === 0 ? { device: 'd', login: true } : { properties: { value: byte * factor } }),
  });

describe('a listener', function suite() {
  this.timeout(120_000);

  it('opens on every node, pauses and updates in place, moves to another port, and closes', async () => {
    const site = await Site.open('b');
    await site.deploy(document(7000));
    await site.dial('a:7000');
    const peer = await (await site.dial('b:7000')).say(report);
    await site.deploy(document(7000, 'paused: true, idleMs: 1000000000'));
    await peer.say(report);
    assert.equal(site.reports.length, 1);
    await site.deploy(document(7000, 'clientsMax: 5, idleMs: 1000000000'));
    assert.deepEqual([site.reports.length, peer.isClosed], [2, false]);
    await site.deploy(document(7000, 'frame: { delimiter: ";" }'));
    await (await site.dial()).say('room/r1/report {};');
    assert.deepEqual([site.reports.length, peer.isClosed], [3, true]);
    await site.deploy(document(7001));
    await assert.rejects(site.dial('b:7000'));
    await site.dial('b:7001');
    await site.done(site.resources.delete(['listener/l']));
    await assert.rejects(site.dial('b:7001'));
  });

  it('fails only on the node whose port is occupied, keeps its old port there, and retries', async () => {
    const site = await Site.open('b');
    const rival = await site.listen({ listen: 'tcp://b:7001' }, 'b');
    await site.deploy(document(7000));
    await site.commit(document(7001));
    await site.untilStates(/"a","state":"ready","revision":2.*"b","state":"failed".*7001/);
    await site.dial('a:7001');
    await site.dial('b:7000');
    await site.settle(rival.stop());
    await site.untilStates(/^(?!.*(?:failed|starting))/);
    await site.dial('b:7001');
  });

  it('switches to a new protocol while devices stay logged in', async () => {
    const site = await Site.open();
    const options = { listen: 'tcp://a:7000', insecure: true };
    const listener = await site.listen({ ...options, protocol: scaled(1) });
    const peer = await (await site.dial()).say(Buffer.of(0, 2));
    await site.load(listener.update({ ...options, protocol: scaled(10) }));
    await peer.say(Buffer.of(2));
    assert.deepEqual(site.reports, ['d {"value":2}', 'd {"value":20}']);
  });

  it('rejects invalid options with a descriptive error', () => {
    const listen = 'tcp://127.0.0.1:1';
    const modbus = { connect: 'modbus://plc', units: { 1: 'a/b' } };
    for (const [options, message] of [
      [{ listen: 'tcp://0.0.0.0:1' }, /could speak for any device/],
      [{ listen: 'modbus://plc' }, /need connect/],
      [{ listen: 'https://127.0.0.1:1' }, /give cert and key/],
      [{ listen: 'coaps://127.0.0.1' }, /DTLS proxy/],
      [{ listen, tls: {} }, /tls/],
      [{ listen, authenticat: 'directory' }, /authenticate/],
      [{ listen, authenticate: 'directory' }, /carries no password/],
      [{ listen, frame: { size: 1, delimiter: 'x' } }, /exactly one/],
      [{ listen, frame: { delimiter: String.raw`\n` } }, /double quotes/],
      [{ listen, protocol: defineDeviceProtocol({ decode: () => [] }) }, /option frame/],
      [{ connect: 'mqtt://me:secret@broker' }, /not in the URL$/],
      [{ ...modbus, registers: { x: { input: 1, write: true } } }, /write/],
      [{ ...modbus, registers: { x: { holding: 65_535, type: 'int32' } } }, /registers.x.holding/],
    ] as const) {
      assert.throws(() => planListener(options as never), message);
    }
  });

  it('reports an invalid result of decode with a descriptive error', () => {
    for (const [decode, message] of [
      [() => ({ device: 'd', temperature: 1 }), /put values into properties/],
      [() => ({ properties: {} }), /names no device/],
      [() => ({ device: Number.NaN }), /integer/],
      [() => [Promise.reject(new Error('late'))], /make it async/],
    ] as const) {
      const decoded = defineDeviceProtocol({ decode } as never).decode(
        { topic: '', payload: Buffer.of(), qos: 0, headers: {} },
        new FakeClient('c'),
      );
      assert.match(JSON.stringify(decoded), message);
    }
  });
});
