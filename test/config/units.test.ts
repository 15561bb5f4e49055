import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { durationToText, findDurationMs, findSizeBytes, sizeToText } from '../../src/config/units.ts';

const amounts = fc.oneof(
  fc.maxSafeNat(),
  fc.tuple(fc.nat(9999), fc.constantFrom(1000, 60_000, 86_400_000, 1024, 2 ** 30)).map(([count, unit]) => count * unit),
);

describe('the parser of durations and sizes', () => {
  it('reads every spelling of a duration', () => {
    const times = {
      '500ms': 500,
      '30s': 30_000,
      '1.5h': 5_400_000,
      '2 min': 120_000,
      '5 Seconds': 5000,
      '1D': 86_400_000,
    };
    for (const [text, ms] of Object.entries(times)) assert.equal(findDurationMs(text), ms, text);
  });

  it('rejects ambiguous input', () => {
    for (const text of ['', '90', '1M', '-1s', '1,5h', '1h30m', '1e3s', '1w']) {
      assert.equal(findDurationMs(text), undefined, text);
    }
    for (const text of ['', '1.024', '-1KB', '1,5GB', '1PB', '1iB']) assert.equal(findSizeBytes(text), undefined, text);
  });

  it('gives a bare number the default unit of its field', () => {
    assert.deepEqual(
      [findDurationMs('90', 's'), findDurationMs('90', 'ms'), findDurationMs('90ms', 's')],
      [90_000, 90, 90],
    );
  });

  it('counts 1024 bytes for each K', () => {
    assert.deepEqual(
      ['64KiB', '64KB', '64k', '1.5 MB', '7', '7B'].map(findSizeBytes),
      [65_536, 65_536, 65_536, 1_572_864, 7, 7],
    );
  });

  it('reads what it writes', async () => {
    await fc.assert(
      fc.property(amounts, (amount) => {
        assert.equal(findDurationMs(durationToText(amount)), amount);
        assert.equal(findSizeBytes(sizeToText(amount)), amount);
      }),
      { seed: 1, numRuns: 1000 },
    );
  });

  it('returns an integer or undefined for any string', async () => {
    const pieces = fc.constantFrom('0', '9', '99999999', '.', '-', ' ', 'e', 'm', 's', 'd', 'K', 'i', 'B');
    await fc.assert(
      fc.property(fc.string({ unit: pieces, maxLength: 6 }), (text) => {
        for (const found of [findDurationMs(text, 's'), findSizeBytes(text)]) {
          assert.ok(found === undefined || (Number.isSafeInteger(found) && found >= 0));
        }
      }),
      { seed: 1, numRuns: 2000 },
    );
  });
});
