import assert from 'node:assert/strict';
import type { DeviceClient } from '../../../../src/features/devices/api/device.ts';
import { SessionTable } from '../../../../src/features/devices/session/session-table.ts';
import { checkSessions } from '../../../testing/conformance/sessions.ts';

checkSessions({ describe, it }, 'a table in memory', () => new SessionTable({ sessionsMax: 5000, perClientMax: 100 }));

describe('the cached last session of a session table', () => {
  it('is not returned for another product, after a takeover, or after it is closed', () => {
    const table = new SessionTable();
    const device = { product: 'boiler', id: '1' };
    const first = table.open(device, { clientId: 'a' } as DeviceClient);
    assert.equal(table.find(device), first);
    assert.equal(table.find({ product: 'pump', id: '1' }), undefined);
    assert.equal(table.find(device), first);
    const second = table.open(device, { clientId: 'b' } as DeviceClient);
    assert.ok(second !== undefined && table.find(device) === second);
    table.close(second);
    assert.equal(table.find(device), undefined);
  });
});
