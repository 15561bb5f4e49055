import assert from 'node:assert/strict';
import { formatProgress } from '../../../../src/features/files/commands/command-transfer.ts';

describe('the progress of a transfer', () => {
  it('uses a unit that suits the file size', () => {
    assert.deepEqual(
      [
        formatProgress(7, 7),
        formatProgress(50_000, 50_000),
        formatProgress(2 ** 19, 2 ** 21),
        formatProgress(2048, undefined),
      ],
      ['7 of 7 bytes (100 %)', '48.8 of 48.8 KiB (100 %)', '0.5 of 2.0 MiB (25 %)', '2.0 KiB'],
    );
  });
});
