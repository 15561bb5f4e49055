import assert from 'node:assert/strict';
import { RecordBytes } from '../../../src/cluster/access/record-bytes.ts';

describe('the memory limit for device records', () => {
  it('blocks large records of the largest tenant first, those of other tenants last, and never a small fleet', () => {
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
        .flatMap(([name, growth]) => (records.hasCapacity(growth) ? [] : [name]))
        .join(' ');
    };
    records.add(0, 'large', 90);
    records.add(1, undefined, 10);
    assert.deepEqual([440, 460, 610, 660, 710].map(refusedAt), [
      '',
      'asked',
      'asked acknowledged',
      'asked acknowledged small',
      'asked acknowledged small other',
    ]);
    // Something else fills the memory now, so nothing that was acknowledged is dropped until it is nearly full.
    records.add(0, 'large', -65);
    assert.deepEqual([850, 900].map(refusedAt), ['asked', 'asked acknowledged small other']);
    records.release(0);
    assert.equal(refusedAt(990), '');
  });

  it('does not read the resident set size while the records are small', () => {
    const records = new RecordBytes();
    let readings = 0;
    const memory = {
      externalBytes: 0,
      limitBytes: 1000,
      get residentBytes() {
        readings += 1;
        return 500;
      },
    };
    const counts = [24, 1].map((bytes) => {
      records.add(0, undefined, bytes);
      records.measure(memory);
      return readings;
    });
    assert.deepEqual(counts, [0, 1]);
  });
});
