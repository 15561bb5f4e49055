import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { UserFolder } from '../package/user-folder.ts';

const tests = `
const warn = (text) => process.stderr.write('scalebus a: warning ' + text + '\\n');
it('passes', () => { warn('in a good test'); process.stderr.write('not of a node\\n'); });
it('fails', () => { warn('in a bad test'); throw new Error('bad'); });
describe('a suite', () => {
  before(() => { warn('in a bad hook'); throw new Error('bad'); });
  it('never runs', () => undefined);
});`;

describe('node warnings in a test run', () => {
  for (const flags of [[], ['--parallel', '--jobs', '2']]) {
    it(`are printed only for failing tests and hooks, with the flags [${flags.join(' ')}]`, () => {
      const folder = new UserFolder();
      try {
        folder.write('a.test.ts', tests);
        const words = ['node_modules/mocha/bin/mocha.js', ...flags, join(folder.path, 'a.test.ts')];
        const { stderr } = spawnSync(process.execPath, words, { encoding: 'utf8' });
        assert.deepEqual(stderr.match(/in a \w+ \w+|not of a node/g), [
          'not of a node',
          'in a bad test',
          'in a bad hook',
        ]);
      } finally {
        folder.remove();
      }
    });
  }
});
