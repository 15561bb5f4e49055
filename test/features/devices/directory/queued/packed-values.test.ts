import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { isData } from '../../../../../src/base/data.ts';
import {
  type DeviceRecord,
  DirectoryWire,
  mapCommandValues,
} from '../../../../../src/features/devices/directory/device-record.ts';
import { createMsgpackCodec, createViewingCodec } from '../../../../../src/io/codec/msgpack-codec.ts';

const wire = new DirectoryWire(createMsgpackCodec({ codeGeneration: false }), createViewingCodec());
const command = { id: 'a', name: 'a', wait: 'sent', timeoutMs: 1, keptMs: 1, untilMs: 2 } as const;
const add = (record: DeviceRecord, input: unknown): DeviceRecord => ({
  ...record,
  kept: [{ ...command, input }, ...(record.kept ?? [])],
});

/** Decodes a whole record in one step. */
const readWhole = (bytes: Uint8Array): unknown => wire.decode(bytes.subarray(18));

function check(value: unknown, added: unknown): void {
  const ended: DeviceRecord['ended'] = [
    ['b', { status: 'sent' }],
    ['c', { status: 'replied', output: value }],
  ];
  const record = add({ revision: 1, ended, activity: new Uint8Array(9000) }, value);
  const read = wire.readRecord(wire.writeRecord('p/d', record));
  const bytes = wire.writeRecord('p/d', add(read, added));
  const expected = readWhole(wire.writeRecord('p/d', add(record, added)));
  assert.deepEqual(readWhole(bytes), expected);
  assert.deepEqual(
    mapCommandValues(wire.readRecord(bytes), (part) => wire.unpack(part)),
    expected,
  );
}

describe('inputs and replies that stay encoded', () => {
  it('give a changed record the same values as decoded ones', async () => {
    const lengths = [0, 20, 200, 300, 66_000];
    const long = lengths.map((length) => ['x'.repeat(length), Buffer.alloc(length), new Int8Array(length)]);
    check([long, Array.from({ length: 300 }, (_, at) => at), 2n ** 100n, new Date(0)], new Map([[1, 100]]));
    check(new Map([[1, { input: 100 }]]), 1);
    const kinds = { withBigInt: true, withDate: true, withSet: true, withTypedArray: true, maxDepth: 2 };
    const values = fc
      .anything({ ...kinds, key: fc.constantFrom('input', 'kept', 'a') })
      .filter((one) => isData(one, 8));
    await fc.assert(fc.property(values, values, check), { numRuns: 50 });
  });
});
