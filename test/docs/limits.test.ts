import assert from 'node:assert/strict';
import { fillLimitNumbers } from '../../scripts/reference/limit-numbers.ts';

describe('the limits page', function limits() {
  this.timeout(60_000);

  it('gets its numbers from the constants, in the unit of the page', () => {
    const marks = [
      '<!--base/limits headersBytesMax-->',
      '<!--query-cost periodsMax-->',
      '<!--download-handler downloadsMax-->',
    ];
    const line = (numbers: readonly string[]): string => numbers.map((one, at) => `${one}${marks[at]}`).join(', ');
    assert.equal(fillLimitNumbers(line(['1 KiB', '1', '1,000,000'])), line(['8 KiB', '50,000', '2,000']));
  });

  it('rejects a marker without a number, without a unique constant, or with an unsuitable unit', () => {
    assert.throws(() => fillLimitNumbers('many<!--base/limits headersMax-->'), /no mark behind a number/);
    assert.throws(() => fillLimitNumbers('1<!--base/limits goneMax-->'), /no constant goneMax/);
    assert.throws(() => fillLimitNumbers('1<!--tenant-documents lengthMax-->'), /several constants/);
    assert.throws(() => fillLimitNumbers('1 MiB<!--base/limits headersBytesMax-->'), /not an integer/);
  });
});
