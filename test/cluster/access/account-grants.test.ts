import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { noPermissions } from '../../../src/cluster/access/account-access.ts';
import { permissionsToGrants } from '../../../src/cluster/access/account-grants.ts';
import { matchesSegments, parsePattern } from '../../../src/base/topic.ts';
import { levelsCover, levelsOverlap } from '../../../src/io/mqtt/machine/topic-filter.ts';

const toPath = (...parts: string[]): fc.Arbitrary<string[]> =>
  fc.array(fc.constantFrom(...parts), { minLength: 1, maxLength: 3 });
const grantsOf = (subscribe: readonly string[]) => permissionsToGrants({ ...noPermissions, subscribe }, () => ({}));

describe('a permission with alternatives', () => {
  it('grants the same as its expanded patterns', async () => {
    const first = fc.constantFrom('mqtt', 'a,mqtt', 'a,b', '*');
    const cases = [
      first,
      toPath('a', 'a,b', 'c,b', '*', '**'),
      toPath('a', 'b', 'c'),
      toPath('a', 'b', '+', '#'),
    ] as const;
    const property = fc.property(...cases, (root, segments, levels, wanted) => {
      const pattern = `/${root}/${segments.join('/')}`;
      const expanded = parsePattern(pattern);
      const whole = grantsOf([pattern]);
      const filters = expanded.map(({ text }) => text.slice(1).replaceAll('**', '#').replaceAll('*', '+').split('/'));
      const matches = expanded.some((one) => matchesSegments(one.segments, ['mqtt', ...levels]));
      assert.equal(whole.subscribe?.(`/mqtt/${levels.join('/')}`), matches);
      assert.equal(whole['mqtt-session'] !== undefined, root !== 'a,b');
      for (const group of [undefined, 'g']) {
        const wish = { filter: wanted.join('/'), group };
        const reaches = group === undefined ? levelsOverlap : levelsCover;
        const isGranted = filters.some((filter) => reaches(filter, ['mqtt', ...wanted]));
        assert.equal(whole['mqtt-subscribe']?.(wish), isGranted);
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 300 });
  });
});

describe('the permission to receive a message', () => {
  it('is matched once for all clients of an account, and again for another topic', () => {
    let matches = 0;
    const patterns = new Proxy(['/mqtt/a'], {
      get(target, name) {
        if (name === Symbol.iterator) matches += 1;
        return Reflect.get(target, name);
      },
    });
    const grants = grantsOf(patterns);
    for (const ask of [grants['mqtt-read'], (name: string) => grants.receive?.({ topic: `/mqtt/${name}`, value: 1 })]) {
      matches = 0;
      const answers = ['a', 'a', 'a', 'b', 'b', 'a'].map((name) => ask?.(name));
      assert.deepEqual([answers, matches], [[true, true, true, false, false, true], 3]);
    }
  });
});
