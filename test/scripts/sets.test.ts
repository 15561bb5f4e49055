import assert from 'node:assert/strict';
import { findAffected } from '../../scripts/tests/affected.js';
import { filesOfSet, listTestFiles, setOfFile, testSets } from '../../scripts/tests/sets.js';
import { gates } from '../../scripts/gates/list.js';

describe('the sets of tests', () => {
  it('have every test file, and each has a gate', () => {
    assert.deepEqual([...new Set(testSets.flatMap(filesOfSet))].toSorted(), listTestFiles());
    for (const set of testSets) assert.equal(gates.filter(({ name }) => name === set).length, 1, set);
  });

  it('follow from the path of a file', () => {
    for (const [path, set] of [
      ['test/features/rules/window.test.ts', 'fast'],
      ['test/features/rules/window.slow.test.ts', 'processes'],
      ['test/compatibility/names.test.ts', 'fast'],
      ['test/compatibility/one-cluster.slow.test.ts', 'processes'],
      ['test/integration/link/dial.test.ts', 'processes'],
      ['test/bench/run.test.ts', 'processes'],
      ['test/package/projects.test.ts', 'package'],
      ['test/servers/java.test.ts', 'servers'],
    ] as const) {
      assert.equal(setOfFile(path, ''), set, path);
    }
  });

  it('keep a test that installs the package out of those that have no network', () => {
    assert.ok(filesOfSet('package').includes('test/integration/readme.test.ts'));
  });

  it('give the network only to the tests of servers that download something', () => {
    const names = ['bridge-kafka', 'bridge-rocketmq-classic', 'bridge-rocketmq', 'deployment-run', 'java'];
    assert.deepEqual(
      filesOfSet('downloads'),
      names.map((name) => `test/servers/${name}.test.ts`),
    );
  });
});

describe('the tests of a change', () => {
  const tests = new Map([
    ['test/core/queue.test.ts', ''],
    ['test/docs/links.test.ts', ''],
    ['test/features/rules/window.test.ts', ''],
    ['test/features/rules/steps/notify.test.ts', ''],
    ['test/features/broker/will.test.ts', "import { Queue } from '../../../src/core/collections/queue.js';"],
  ]);
  const [queue, links, window, notify, will] = tests.keys();

  it('are all of the feature, also if none imports the file', () => {
    assert.deepEqual(findAffected(['src/features/rules/machine/timers.ts'], tests), [window, notify]);
    assert.deepEqual(findAffected(['test/features/rules/rule-fixture.ts'], tests), [window, notify]);
  });

  it('include those of other folders that import the file', () => {
    assert.deepEqual(findAffected(['src/core/collections/queue.ts'], tests), [queue, will]);
  });

  it('are those of all features for a feature without tests', () => {
    assert.deepEqual(findAffected(['src/features/new/start.ts'], tests), [window, notify, will]);
  });

  it('are only the changed test, or those of the documents', () => {
    assert.deepEqual(findAffected(['test/features/rules/window.test.ts'], tests), [window]);
    assert.deepEqual(findAffected(['docs/guide/rules.md'], tests), [links]);
  });
});
