import assert from 'node:assert/strict';
import type { HistoryEntry } from '../../../../src/features/history/api.ts';
import type { Column } from '../../../../src/features/history/blocks/columns.ts';
import { decodeEntries } from '../../../../src/features/history/blocks/entry-block.ts';
import { decodeHours, encodeHours } from './whole-hours.ts';
import { decodeReadings } from '../../../../src/features/history/blocks/reading-block.ts';

const timesMs = Array.from({ length: 20 }, (_, at) => 1_790_035_200_000 + at * 240_000);
const columns: Column[] = [
  { property: 'decimal', timesMs, values: timesMs.map((_, at) => (at === 3 ? Math.PI : (200 + (at % 7)) / 10)) },
  { property: 'double', timesMs: timesMs.slice(1, 3), values: [Math.E, Math.SQRT2] },
  { property: 'mixed', timesMs: timesMs.slice(0, 6), values: ['on', 2n ** 63n, 2n ** 63n + 1n, true, 5, '\ud83d'] },
  { property: 'single', timesMs: timesMs.slice(0, 6), values: [21.3, 21.4, 21.1, 20.9, 21, 21.3].map(Math.fround) },
];
const entries: HistoryEntry[] = [
  { device: 'boiler/b1', timeMs: 1_790_035_200_000, kind: 'alarm', name: 'hot', value: { by: 'ada' } },
];

/** Users have such bytes on their disks, so they MUST NOT be written again. */
const version1 = {
  readings:
    'AQEUAILMOuC6jgcCAAAHZGVjaW1hbJ0AFABBBpADAgQQFNAOAADtAAABCEAJIftURC0YDQIGZG91YmxlmgACAAUCAgIAgAhABb8KixRXaQh/8x+U7WtspAVtaXhlZLkABgAGAAIAAQAFBgNCJQAVAgICb24FAGQ4M2QABQACAoACf/ABQBM5MjIzMzcyMDM2ODU0Nzc1ODA4BnNpbmdsZY4ABgAGAAIAACEFqgMD6mQvnWoz',
  hours:
    'AQIHZGVjaW1hbJ4AAgCB9O4GoNk8AgIAgcw6/LqOBwQKABUGAgMABQAA3QCTAABBpQYAAgIBCEAJIftURC0YBQCHAAABBZwDAQGTAABB3R8AAgIBCEBx8KpdDu7BBQCUAACACEBOszMzMzM0CH+XKqqqqqq0hwAAAQWQAwIChgAAARVQAgKBAAAGZG91YmxlmQABAIGM082x0AECAIHYjc6x0AECAAkCAAUA0QCLAACACD/2oJ5mfzvNiwAAgAhABb8KixRXaYsAAIAIQBCHrN8p+qiLAACACD/2oJ5mfzvNiwAAgAhABb8KixRXaYsAAIAIP/agnmZ/O82BAAAFbWl4ZWSZAAEAgcCYzbHQAQIAgby9z7HQAQIAGQIACQLxAIQAAAAFApwAAQARAoACf/ATOTIyMzM3MjAzNjg1NDc3NTgwOYUAAIACQ/CEAAAAGQKLAAEADQIBAm9uAAUAjgABAA0CAQUAZDgzZAAFAKEAAQAJBAEBABUCgAJ/8BM5MjIzMzcyMDM2ODU0Nzc1ODA4BnNpbmdsZZkAAQCBwJjNsdABAgCBvL3PsdABAgAZAgAFALAAhQAAIcUGAoUAACHZBgKIAACABUBfv//4hQAAAaUNAoUAACHVBgKFAAAh1QYCgQAA5/mMgQ==',
  entries: 'AQMBAIHAmM2x0AECAA0CAQlib2lsZXIvYjEABQABA2hvdAAFAAsA3gABomJ5o2FkYZ0spAg=',
};

describe('history: stored blocks', () => {
  it('of version 1 can be read', () => {
    assert.deepEqual(decodeReadings(Buffer.from(version1.readings, 'base64')), columns);
    assert.deepEqual(decodeHours(Buffer.from(version1.hours, 'base64')), decodeHours(encodeHours(columns)));
    assert.deepEqual(decodeEntries(Buffer.from(version1.entries, 'base64')), entries);
  });
});
