import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { posix, sep } from 'node:path';
import { simScenarios } from './sim-scenarios.ts';

/** A checker that refuses nothing lets every seed pass, so each one must show that it can fail. */
describe('the checkers of the simulator', () => {
  const files = ['test/testing/scenarios', 'src/testing/conformance']
    .flatMap((root) =>
      readdirSync(root, { recursive: true, encoding: 'utf8' }).map((path) => `${root}/${path.replaceAll(sep, '/')}`),
    )
    .filter((path) => /(?<!\.test)\.ts$/.test(path));
  const checkers = files.filter((path) => path.endsWith('-checker.ts'));

  it('are used by every scenario, directly or through a file beside it or of a conformance suite', () => {
    const scenarios = files.filter((path) => read(path).includes(': SimScenario = {'));
    assert.equal(scenarios.length, simScenarios.length);
    const hasChecker = (path: string): boolean => importsOf(path).some((one) => checkers.includes(one));
    const partsOf = (path: string): string[] =>
      importsOf(path).filter(
        (one) => one.startsWith(posix.dirname(path)) || one.startsWith('src/testing/conformance/'),
      );
    assert.deepEqual(
      scenarios.filter((path) => ![path, ...partsOf(path)].some(hasChecker)),
      [],
    );
  });

  for (const checker of checkers) {
    const test = checker.replace('src/', 'test/').replace(/\.ts$/, '.test.ts');
    it(`have a test that gives ${posix.basename(checker)} valid and invalid histories`, () => {
      assert.ok(existsSync(test), `${test} is missing`);
      assert.ok(importsOf(test).includes(checker), `${test} does not import its checker`);
      for (const call of ['itAccepts(', 'itRefuses(']) assert.ok(read(test).includes(call), `${test} lacks ${call}…)`);
    });
  }
});

function read(path: string): string {
  return readFileSync(path, 'utf8');
}

function importsOf(path: string): string[] {
  return Array.from(read(path).matchAll(/from '(\.[^']+)\.ts'/g), ([, name]) =>
    posix.join(posix.dirname(path), `${name}.ts`),
  );
}
