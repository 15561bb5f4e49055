import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { must } from '../../../../../src/base/assert.ts';
import { planListener } from '../../../../../src/features/devices/listeners/listener-plan.ts';
import { rtuFrames, tcpFrames } from '../../../../../src/features/devices/network/modbus/modbus-frames.ts';
import { ModbusLine } from '../../../../../src/features/devices/network/modbus/modbus-line.ts';
import { readBlocks } from '../../../../../src/features/devices/network/modbus/read-blocks.ts';
import {
  type ModbusRegister,
  registersToBlocks,
  resolveRegisters,
} from '../../../../../src/features/devices/network/modbus/register-table.ts';
import { readValue, valueToRequest } from '../../../../../src/features/devices/network/modbus/register-values.ts';
import type { Connection } from '../../../../../src/io/transport/connections.ts';
import { Simulator } from '../../../../../src/testing/simulator.ts';
import { hex, Site } from './site.ts';

const runs = { seed: Number(process.env['FUZZ_SEED'] ?? 1), numRuns: Number(process.env['FUZZ_RUNS'] ?? 100) };
const toHex = (bytes: Uint8Array | string): string =>
  typeof bytes === 'string' ? bytes : Buffer.from(bytes).toString('hex');
const toRegister = (given: ModbusRegister): Parameters<typeof readValue>[0] =>
  must(resolveRegisters({ x: given })[0], 'a register');

/** Each holding register has its address as its value. */
function answerRead(request: Uint8Array, lacks: (address: number) => boolean = () => false): Uint8Array {
  const addresses = Array.from({ length: request[4] ?? 0 }, (_, index) => (request[2] ?? 0) + index);
  const values = addresses.flatMap((address) => [0, address]);
  return Uint8Array.from(addresses.some(lacks) ? [0x83, 2] : [3, values.length, ...values]);
}

/** A unit behind a converter. `answer` gives the answer to each request, or nothing. */
function speakRtu(connection: Connection, answer: (body: Uint8Array) => Uint8Array | undefined): { isClosed: boolean } {
  const state = { isClosed: false };
  let request = Buffer.alloc(0);
  connection.listen({
    onBytes: (bytes) => {
      request = Buffer.concat([request.length < 8 ? request : Buffer.alloc(0), bytes]);
      const body = request.length < 8 ? undefined : answer(request.subarray(1, -2));
      if (body === undefined) return;
      connection.write(Buffer.from('heartbeat'));
      connection.write(rtuFrames.write({ id: 0, unit: request[0] ?? 0, body }));
    },
    onDrain: () => undefined,
    onClosed: () => {
      state.isClosed = true;
    },
  });
  return state;
}

describe('Modbus frames and values', () => {
  it('have the RTU checksum with its low byte first', () => {
    assert.equal(toHex(rtuFrames.write({ id: 0, unit: 0x11, body: hex('03 006b 0003') })), '1103006b00037687');
  });

  it('are found after a heartbeat or an echo, however they are split', async () => {
    const data = fc.array(fc.nat(255), { minLength: 2, maxLength: 250, size: 'max' });
    const property = fc.property(
      fc.boolean(),
      fc.string(),
      data,
      fc.integer({ min: 1, max: 300 }),
      async (isRtu, noise, bytes, step) => {
        const values = bytes.slice(0, bytes.length & ~1);
        const frames = isRtu ? rtuFrames : tcpFrames;
        const request = { id: 1, unit: 1, body: Uint8Array.of(3, 0, 9, 0, values.length / 2) };
        const connection = { write: () => undefined } as unknown as Connection;
        const line = new ModbusLine(new Simulator({ seed: 1 }), connection, { isRtu, answerMs: 1000, gapMs: 0 });
        const asked = line.request(1, request.body);
        const answer = frames.write({ ...request, body: Uint8Array.of(3, values.length, ...values) });
        const all = Buffer.concat([isRtu ? frames.write(request) : Buffer.alloc(0), Buffer.from(noise), answer]);
        for (let at = 0; at < all.length; at += step) line.receive(all.subarray(at, at + step));
        assert.deepEqual(await asked, Uint8Array.of(values.length, ...values));
      },
    );
    await fc.assert(property, runs);
  });

  it('are not matched inside the payload of a late response', () => {
    const request = { id: 7, unit: 1, body: hex('03 0000 0001') };
    const late = tcpFrames.write({ id: 6, unit: 1, body: hex('03 0c 0007 0000 0005 0103 0200 6300') });
    const own = tcpFrames.write({ ...request, body: hex('03 02 0001') });
    assert.equal(toHex(tcpFrames.findResponse(request, Buffer.concat([late, own])) ?? ''), '03020001');
  });

  it('are not accepted as a response if one bit is flipped', () => {
    const request = { id: 0, unit: 1, body: hex('03 0000 0002') };
    const answer = rtuFrames.write({ ...request, body: hex('03 04 1234 5678') });
    for (let bit = 0; bit < 8 * answer.length; bit += 1) {
      const damaged = answer.map((byte, index) => (index === bit >> 3 ? byte ^ (1 << (bit & 7)) : byte));
      assert.equal(rtuFrames.findResponse(request, damaged), undefined);
    }
  });

  it('yield every register that a unit has, and need no further block splits in the next poll', async () => {
    const addresses = fc.uniqueArray(fc.nat(40), { minLength: 1, maxLength: 40, size: 'max' });
    const property = fc.property(
      addresses,
      fc.array(fc.nat(40)),
      fc.integer({ min: 1, max: 125 }),
      async (all, lacking, blockMax) => {
        let asked = 0;
        const ask: Parameters<typeof readBlocks>[0] = async (request) => {
          asked += 1;
          assert.ok((request[4] ?? 0) <= blockMax);
          const answer = answerRead(request, (address) => lacking.includes(address));
          return answer[0] === 3 ? answer.subarray(1) : { why: 'exception 2', kind: 'address' };
        };
        const table = Object.fromEntries(all.map((holding) => [`r${holding}`, { holding }]));
        const first = await readBlocks(ask, registersToBlocks(resolveRegisters(table), blockMax));
        const present = all.filter((address) => !lacking.includes(address));
        assert.deepEqual(first.properties, Object.fromEntries(present.map((address) => [`r${address}`, address])));
        asked = 0;
        assert.deepEqual([await readBlocks(ask, first.blocks), asked], [first, first.blocks.length]);
      },
    );
    await fc.assert(property, runs);
  });

  it('can be strings and long integers, and are written with the configured function code', () => {
    const vectors: readonly (readonly [ModbusRegister, unknown, string])[] = [
      [{ holding: 1, type: 'text', count: 3 }, 'SN-12', '10 0001 0003 06 534e2d313200'],
      [{ holding: 1, type: 'text', count: 2, order: 'BADC' }, 'abc', '10 0001 0002 04 62610063'],
      [{ holding: 1, type: 'uint64' }, '18446744073709551615', '10 0001 0004 08 ffffffffffffffff'],
      [{ holding: 1, function: 16 }, 7, '10 0001 0001 02 0007'],
      [{ holding: 1 }, 7, '06 0001 0007'],
      [{ coil: 1, function: 15 }, true, '0f 0001 0001 01 01'],
    ];
    for (const [given, value, request] of vectors) {
      assert.equal(toHex(valueToRequest(toRegister(given), value)), toHex(hex(request)));
      assert.equal(readValue(toRegister(given), hex(request.split(' ').at(-1) ?? ''), 1), value);
    }
    const text = toRegister({ holding: 0, type: 'text', count: 2 });
    assert.equal(readValue(text, hex('4120ffff'), 0), 'A');
    assert.match(toHex(valueToRequest(text, 'long text')), /at most 4 bytes/);
  });

  it('have their options validated', () => {
    const plc = { connect: 'modbus://plc', units: { 1: 'a/b' }, registers: { x: { holding: 0 } } };
    const modems = { listen: 'modbus://127.0.0.1:1', registers: plc.registers };
    for (const [options, message] of [
      [{ ...plc, registers: { x: { holding: 0, type: 'text' } } }, /x.count/],
      [{ ...plc, registers: { x: { holding: 0, type: 'int32', function: 6 } } }, /give 16/],
      [{ ...plc, blockMax: 1, registers: { x: { holding: 0, type: 'int32' } } }, /at least 2 for x/],
      [{ ...plc, rtu: true, units: { 0: 'a/b' } }, /an id in option units/],
      [{ ...plc, baud: 9600 }, /baud/],
      [{ ...modems, modems: { m1: { 1: 'a/b' }, m10: { 1: 'a/c' } } }, /m10 begins with m1/],
      [{ ...modems, modems: { m1: { 1: 'a/b' }, m2: { 1: 'a/b' } } }, /its own device/],
      [{ ...modems, listen: 'modbus://0.0.0.0:1', units: plc.units }, /could speak for any device/],
    ] as const) {
      assert.throws(() => planListener(options), message);
    }
  });
});

describe('devices on Modbus RTU', function suite() {
  this.timeout(120_000);
  const registers = { a: { holding: 1 }, missing: { holding: 2 }, c: { holding: 3 } };
  const lacksTwo = (body: Uint8Array): Uint8Array => answerRead(body, (address) => address === 2);

  it('report the registers next to a missing address, and are offline while they reject every request', async () => {
    const site = await Site.open();
    let answer = lacksTwo;
    await site.serve(502, (connection) => void speakRtu(connection, (body) => answer(body)));
    await site.listen({ connect: 'modbus://field', rtu: true, units: { 1: 'meter/m1' }, registers });
    assert.equal(site.reports.at(-1), 'm1 {"a":1,"c":3}');
    answer = () => Uint8Array.of(0x83, 4);
    await site.pass(2000);
    assert.equal(await site.state('meter/m1'), 'offline');
    answer = lacksTwo;
    await site.pass(10_000);
    assert.equal(await site.state('meter/m1'), 'online');
  });

  it('never have a late response matched to the next request', async () => {
    const site = await Site.open();
    let count = 0;
    await site.serve(502, (connection) => {
      speakRtu(connection, (body) => {
        count += 1;
        if (count !== 2) return answerRead(body);
        const late = rtuFrames.write({ id: 0, unit: 1, body: answerRead(body) });
        site.simulator.setTimer((site.simulator.now() + 1500) as never, () => connection.write(late));
        return undefined;
      });
    });
    const apart = { a: { holding: 1 }, b: { holding: 3 }, c: { holding: 5 } };
    await site.listen({ connect: 'modbus://field', rtu: true, units: { 1: 'meter/m1' }, registers: apart });
    await site.pass(2000);
    assert.deepEqual(site.reports.slice(0, 2), ['m1 {"a":1,"c":5}', 'm1 {"a":1,"b":3,"c":5}']);
  });

  it('never report the value of another register after the line has stalled', async () => {
    const site = await Site.open();
    let [count, freeAt] = [0, 0];
    await site.serve(502, (connection) => {
      speakRtu(connection, (body) => {
        const now = site.simulator.now();
        count += 1;
        freeAt = count === 2 ? now + 2500 : Math.max(now, freeAt) + 30;
        const answer = rtuFrames.write({ id: 0, unit: 1, body: answerRead(body) });
        site.simulator.setTimer(freeAt as never, () => connection.write(answer));
        return undefined;
      });
    });
    const apart = { a: { holding: 1 }, b: { holding: 3 }, c: { holding: 5 }, d: { holding: 7 } };
    await site.listen({ connect: 'modbus://field', rtu: true, units: { 1: 'meter/m1' }, registers: apart });
    await site.pass(3000);
    assert.deepEqual([...new Set(site.reports)], ['m1 {"a":1,"c":5,"d":7}', 'm1 {"a":1,"b":3,"c":5,"d":7}']);
  });

  it('stay online when their modem moves to another node and leaves a half-open connection', async () => {
    const site = await Site.open('b');
    const units = { 1: 'meter/m1', 2: 'meter/m2' };
    for (const node of ['a', 'b']) {
      await site.listen({ listen: `modbus://${node}:7000`, rtu: true, units, registers }, node);
    }
    let current = '';
    const dial = async (host: string): Promise<{ isClosed: boolean }> => {
      const { connections } = site.network.machine('field');
      current = host;
      const connection = await site.settle(connections.dial({ host, port: 7000 }, { timeoutMs: 1000 }));
      return speakRtu(connection, (body) => (current === host ? lacksTwo(body) : undefined));
    };
    const old = await dial('a');
    await site.pass(3000);
    const offline: string[] = [];
    site.node('a').bus.subscribe('/device/*/*/offline', ({ topic }) => void offline.push(topic));
    await dial('b');
    await site.pass(1500);
    const wasClosed = old.isClosed;
    await site.pass(20_000);
    assert.deepEqual([offline, wasClosed, await site.state('meter/m1')], [[], true, 'online']);
  });

  it('are polled through the modem that identifies itself, on any node, but not through an unknown client', async () => {
    const site = await Site.open('b');
    const modems = { 'dtu-1': { 1: 'meter/m1' }, 'hex:00ff': { 1: 'meter/m2' } };
    const listener = await site.listen({ listen: 'modbus://b:7000', rtu: true, modems, registers }, 'b');
    const dial = async (...greeting: readonly (string | Buffer)[]): Promise<{ isClosed: boolean }> => {
      const { connections } = site.network.machine('field');
      const connection = await site.settle(connections.dial({ host: 'b', port: 7000 }, { timeoutMs: 1000 }));
      const state = speakRtu(connection, lacksTwo);
      for (const piece of greeting) {
        connection.write(Buffer.from(piece));
        await site.pass(300);
      }
      return state;
    };
    const all = [await dial('dt', 'u-1\r\n'), await dial(hex('00ff')), await dial('dtu-9'), await dial('dtu-1')];
    assert.deepEqual(
      all.map(({ isClosed }) => isClosed),
      [true, false, true, false],
    );
    assert.deepEqual(new Set(site.reports), new Set(['m1 {"a":1,"c":3}', 'm2 {"a":1,"c":3}']));
    assert.deepEqual(await (await site.command('meter/m1', 'read', ['c']))(), { c: 3 });
    const { connections, clients, notAuthorized } = listener.stats().network;
    assert.deepEqual([connections, clients, notAuthorized], [2, 2, 1]);
    await site.settle(listener.stop());
    assert.equal(await site.state('meter/m2'), 'offline');
  });
});
