import assert from 'node:assert/strict';
import { OwnPart } from '../../../../src/cluster/table/machine/own-part.ts';
import { ReaderCursor } from '../../../../src/cluster/table/machine/reader-cursor.ts';
import { tableLimits } from '../../../../src/cluster/table/machine/table-limits.ts';
import { ByteWriter } from '../../../../src/base/bytes.ts';

describe('the cursor of a reader', () => {
  it('scans only a few revisions per chunk, even if later ones have replaced them', () => {
    const part = new OwnPart(tableLimits);
    const cursor = new ReaderCursor('t', part, tableLimits);
    for (let at = 0; at < 10_000; at += 1) part.set('a key of 16 sign', Uint8Array.of(at));
    let chunks = 0;
    for (; cursor.hasMore; chunks += 1) cursor.write(new ByteWriter(), 1);
    assert.equal(chunks, 13);
  });
});
