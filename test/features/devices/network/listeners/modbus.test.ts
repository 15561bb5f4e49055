import assert from 'node:assert/strict';
import { must } from '../../../../../src/base/assert.ts';
import {
  type ModbusRegister,
  registersToBlocks,
  resolveRegisters,
} from '../../../../../src/features/devices/network/modbus/register-table.ts';
import { readValue, valueToRequest } from '../../../../../src/features/devices/network/modbus/register-values.ts';
import { hex, Site } from './site.ts';

/** Units with the holding registers 0 to 3. They answer byte by byte. */
async function serveUnits(site: Site, alive: ReadonlySet<number>): Promise<void> {
  const memory = hex('08fd 0005 0000 0000');
  const answer = (request: Buffer): readonly number[] => {
    const [code, address, word] = [request.readUInt8(7), request.readUInt16BE(8), request.readUInt16BE(10)];
    if (address > 3) return [code + 0x80, 2];
    if (code === 3) return [3, 2 * word, ...memory.subarray(2 * address, 2 * (address + word))];
    memory.writeUInt16BE(word, 2 * address);
    return [...request.subarray(7)];
  };
  await site.serve(502, (connection) => {
    let request = Buffer.alloc(0);
    connection.listen({
      onBytes: (bytes) => {
        request = Buffer.concat([request.length < 12 ? request : Buffer.alloc(0), bytes]);
        if (request.length < 12 || !alive.has(request.readUInt8(6))) return;
        const body = [request.readUInt8(6), ...answer(request)];
        for (const byte of [...request.subarray(0, 5), body.length, ...body]) connection.write(Uint8Array.of(byte));
      },
      onDrain: () => undefined,
      onClosed: () => undefined,
    });
  });
}

describe('devices on Modbus', function suite() {
  this.timeout(120_000);
  const options = {
    connect: 'modbus://field',
    units: { 1: 'meter/m1', 2: 'meter/m2' },
    registers: {
      volts: { holding: 0, scale: 0.1 },
      limit: { holding: 1, write: true },
      missing: { holding: 9, write: true },
    },
  };

  it('have values of each type and byte order', () => {
    const vectors: readonly (readonly [ModbusRegister, string, number])[] = [
      [{ type: 'int16', scale: 0.1 }, 'ff9b', -10.1],
      [{ scale: 0.1, offset: -40 }, '0191', 0.1],
      [{ type: 'float32' }, '4366199a', 230.1],
      [{ type: 'float32', order: 'CDAB' }, '199a4366', 230.1],
      [{ type: 'uint32', order: 'BADC' }, '02010403', 0x01_02_03_04],
      [{ type: 'int32', order: 'DCBA' }, 'feffffff', -2],
      [{ type: 'uint64', order: 'CDAB' }, '0003000200010000', 0x1_00_02_00_03],
      [{ type: 'float64' }, '3ff8000000000000', 1.5],
    ];
    for (const [given, bytes, value] of vectors) {
      const register = must(resolveRegisters({ x: { holding: 5, ...given } })[0], 'a register');
      assert.equal(readValue(register, hex(bytes), 5), value);
      assert.ok(Buffer.from(valueToRequest(register, value)).toString('hex').endsWith(bytes), bytes);
    }
  });

  it('are read in requests of at most 125 registers without gaps', () => {
    const table = Object.fromEntries(
      Array.from({ length: 70 }, (_, index) => [`r${index}`, { input: 2 * index, type: 'float32' } as const]),
    );
    const blocks = registersToBlocks(resolveRegisters({ ...table, far: { input: 141 } }));
    assert.deepEqual(
      blocks.map(({ address, count }) => `${address}+${count}`),
      ['0+124', '124+16', '141+1'],
    );
  });

  it('get commands while the handler of a report still runs', async () => {
    const site = await Site.open();
    await serveUnits(site, new Set([1, 2]));
    const { promise, resolve } = Promise.withResolvers<void>();
    site.node('a').bus.subscribe('/device/meter/*/message/property/report', () => promise);
    await site.listen({ ...options, acknowledge: 'handled', acknowledgeTimeout: '1m' });
    const ended = await site.command('meter/m1', 'write', { limit: 7 }, { timeout: '4s' });
    assert.deepEqual(await ended(), { limit: 7 });
    resolve();
  });

  it('are polled, read and written, even if one register is invalid', async () => {
    const site = await Site.open();
    await serveUnits(site, new Set([1, 2]));
    await site.listen(options);
    site.reports.length = 0;
    await site.pass(10_000);
    assert.equal(site.reports.filter((report) => report === 'm1 {"volts":230.1,"limit":5}').length, 10);
    const run = async (name: string, input: unknown): Promise<unknown> =>
      (await site.command('meter/m1', name, input))();
    assert.deepEqual(
      [await run('write', { limit: 9 }), await run('read', ['volts'])],
      [{ limit: 9 }, { volts: 230.1 }],
    );
    assert.match(String(await run('write', { limit: 65_536 })), /^invalid: .*does not fit/);
    assert.match(String(await run('write', { volts: 1 })), /^invalid: .*write: true/);
    assert.match(String(await run('write', { missing: 1 })), /^refused: .*exception 2/);
  });

  it('go offline individually, and come back online', async () => {
    const site = await Site.open();
    const alive = new Set([1, 2]);
    await serveUnits(site, alive);
    await site.listen(options);
    alive.delete(2);
    await site.pass(5000);
    assert.deepEqual([await site.state('meter/m1'), await site.state('meter/m2')], ['online', 'offline']);
    alive.add(2);
    await site.pass(10_000);
    assert.equal(await site.state('meter/m2'), 'online');
  });

  it('are polled by one node of a resource, and fail over when that node dies @slow', async () => {
    const site = await Site.open('b', 'c');
    await serveUnits(site, new Set([1, 2]));
    await site.deploy(JSON.stringify({ kind: 'listener', name: 'meters', nodes: ['b', 'c'], ...options }));
    for (let round = 0; round < 2; round += 1) {
      await site.pass(40_000);
      site.reports.length = 0;
      await site.pass(10_000);
      assert.equal(site.reports.length, 20);
      site.kill(must((await site.settle(site.node('a').devices.get('meter/m1'))).node, 'a node'), 'reset');
    }
  });
});

const readMarked = (given: ModbusRegister, bytes: string): unknown =>
  readValue(must(resolveRegisters({ v: { input: 0, ...given } })[0], 'a register'), hex(bytes), 0);

describe('a Modbus register with sentinel values for "not available"', () => {
  it('reads them as null, signed or unsigned, before scaling', () => {
    assert.equal(readMarked({ type: 'int32', notAvailable: 0x8000_0000 }, '8000 0000'), null);
    assert.equal(readMarked({ type: 'int32', order: 'CDAB', notAvailable: [-(2 ** 31)] }, '0000 8000'), null);
    assert.equal(readMarked({ type: 'uint32', scale: 0.001, notAvailable: [0, -1] }, 'ffff ffff'), null);
    assert.equal(readMarked({ type: 'uint64', notAvailable: '0xFFFFFFFFFFFFFFFF' }, 'ffff ffff ffff ffff'), null);
    assert.equal(readMarked({ type: 'float32', notAvailable: -999.9 }, 'c479 f99a'), null);
    assert.equal(readMarked({ type: 'uint16', notAvailable: 0xffff }, 'fffe'), 65_534);
  });

  it('rejects a sentinel that does not fit the type', () => {
    for (const notAvailable of [0x1_0000, 1.5, 'none']) {
      assert.throws(() => readMarked({ notAvailable }, '0000'), /notAvailable.*16 bits/);
    }
  });
});
