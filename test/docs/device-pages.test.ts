/** Examples that need a foreign server. Their syntax is checked with all other YAML; here they are compared with the text around them. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { parse } from 'yaml';
import { type ModbusRegister, resolveRegisters } from '../../src/features/devices/network/modbus/register-table.ts';
import { valueToRequest } from '../../src/features/devices/network/modbus/register-values.ts';
import { speak } from '../features/devices/protocols/speaker.ts';
import { readNamedBlock } from './snippets.ts';

describe('the device guides', () => {
  const listeners = 'docs/guide/other-protocols.md';

  it('write a scaled value to the Modbus register 40011', () => {
    const { registers }: { registers: { limit: ModbusRegister } } = parse(readNamedBlock(listeners, 'modbus'));
    const requests = resolveRegisters({ limit: registers.limit }).map((limit) => valueToRequest(limit, 16.5));
    assert.deepEqual(requests, [Uint8Array.of(6, 0, 10, 0, 165)]);
  });

  it('read an existing broker with an included protocol', async () => {
    const { protocol }: { protocol: string } = parse(readNamedBlock(listeners, 'existing-broker'));
    const { hear } = await speak(protocol);
    assert.deepEqual(hear('tele/plug1/SENSOR', { Power: 7 }), [['report', 'tasmota/plug1', { Power: 7 }]]);
  });

  it('use the same history table name as the queries in the reference', () => {
    const guide = 'docs/guide/history-databases.md';
    const { name }: { name: string } = parse(readNamedBlock(guide, 'database'));
    for (const page of [guide, 'docs/reference/history-databases.md']) {
      const tables = readFileSync(page, 'utf8').match(/history_\w+_readings/g);
      assert.deepEqual(new Set(tables), new Set([`history_${name}_readings`]), page);
    }
  });
});
