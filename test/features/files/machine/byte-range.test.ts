import assert from 'node:assert/strict';
import { chooseRange, type RangeHeaders } from '../../../../src/features/files/machine/byte-range.ts';

describe('chooseRange', () => {
  // The first four are the examples of section 14.1.2 of RFC 9110.
  const cases: readonly (readonly [RangeHeaders, string])[] = [
    [{ range: 'bytes=0-499' }, '206 0 500'],
    [{ range: 'bytes=500-999' }, '206 500 1000'],
    [{ range: 'bytes=-500' }, '206 9500 10000'],
    [{ range: 'bytes=9500-' }, '206 9500 10000'],
    [{ range: `BYTES=9999-${'9'.repeat(400)}` }, '206 9999 10000'],
    [{ range: 'bytes=-20000' }, '206 0 10000'],
    [{ range: 'bytes=10000-' }, '416'],
    [{ range: 'bytes=-0' }, '416'],
    ...['bytes=5-4', 'bytes=-', 'bytes=0-0,-1', 'items=0-1'].map((range) => [{ range }, '200 0 10000'] as const),
    [{ range: 'bytes=1-1', 'if-range': '"x"' }, '206 1 2'],
    [{ range: 'bytes=1-1', 'if-range': 'W/"x"' }, '200 0 10000'],
    [{ 'if-none-match': '"y", W/"x"' }, '304'],
    [{ 'if-match': 'W/"x"', 'if-none-match': '*' }, '412'],
  ];
  for (const [headers, expected] of cases) {
    it(`returns ${expected} for ${JSON.stringify(headers).slice(0, 60)}`, () => {
      assert.equal(Object.values(chooseRange('GET', headers, 10_000, '"x"')).join(' '), expected);
    });
  }

  it('ignores a range for HEAD, and a suffix of an empty file', () => {
    assert.equal(chooseRange('HEAD', { range: 'bytes=0-1' }, 5, '"x"').status, 200);
    assert.equal(chooseRange('GET', { range: 'bytes=-1' }, 0, '"x"').status, 200);
  });
});
