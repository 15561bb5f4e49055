import assert from 'node:assert/strict';
import { RecordBytes } from '../../../src/cluster/access/record-bytes.js';

describe('the bytes of the records of devices', () => {
  it('stop large records of the largest tenant first, those of other tenants last, and never a small fleet', () => {
    const records = new RecordBytes();
    const growths = {
      asked: { tenant: 'large', bytes: 5000, isAcknowledged: false },
      acknowledged: { tenant: 'large', bytes: 5000, isAcknowledged: true },
      small: { tenant: 'large', bytes: 500, isAcknowledged: false },
      other: { tenant: undefined, bytes: 5000, isAcknowledged: false },
    };
    const refusedAt = (residentBytes: number): string => {
      records.measure({ residentBytes, externalBytes: 200, limitBytes: 1000 });
      return Object.entries(growths)
        .flatMap(([name, growth]) => (records.hasRoom(growth) ? [] : [name]))
        .join(' ');
    };
    records.add(0, 'large', 40);
    records.add(1, undefined, 10);
    assert.deepEqual([540, 560, 710, 760, 810].map(refusedAt), [
      '',
      'asked',
      'asked acknowledged',
      'asked acknowledged small',
      'asked acknowledged small other',
    ]);
    records.release(0);
    assert.equal(refusedAt(990), '');
  });
});
