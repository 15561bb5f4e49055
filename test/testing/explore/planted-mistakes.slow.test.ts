import assert from 'node:assert/strict';
import { exploreFaults } from '../../../src/testing/index.ts';
import { plantedMistakes } from './planted-mistakes.ts';

describe('exploreFaults with planted bugs', function planted() {
  this.timeout(600_000);

  for (const [name, program] of Object.entries(plantedMistakes)) {
    it(`finds that ${name}, with at most five faults, which the fixed version survives`, async () => {
      const [found] = await Promise.allSettled([exploreFaults((world) => program(world, false), { seeds: 500 })]);
      const message = found.status === 'rejected' ? String(found.reason) : 'nothing was found';
      assert.match(message, /^Error: With \d steps? and [1-5] faults?, the check/);
      const [, replay = ''] = /replay: '(.+)'$/.exec(message) ?? [];
      await exploreFaults((world) => program(world, true), { replay });
    });

    it(`finds nothing after fixing the bug where ${name}`, async () => {
      const { faults } = await exploreFaults((world) => program(world, true));
      assert.ok(faults >= 50);
    });
  }
});
