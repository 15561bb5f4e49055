import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { findAffected, isServerTestAffected } from '../../scripts/tests/affected.js';
import { filesOfSet, listTestFiles, mediumFiles, setOfFile, testSets } from '../../scripts/tests/sets.js';

describe('the sets of tests', () => {
  it('have every test file', () => {
    assert.deepEqual([...new Set(testSets.flatMap(filesOfSet))].toSorted(), listTestFiles());
  });

  it('have each file that is listed as medium, so that none returns to npm test by a new name', () => {
    assert.deepEqual(filesOfSet('medium'), mediumFiles.toSorted());
  });

  it('follow from the path of a file', () => {
    for (const [path, set] of [
      ['test/features/rules/window.test.ts', 'fast'],
      ['test/features/rules/window.slow.test.ts', 'processes'],
      ['test/compatibility/names.test.ts', 'compatibility'],
      ['test/compatibility/one-cluster.slow.test.ts', 'compatibility'],
      ['test/docs/links.test.ts', 'docs'],
      ['test/tidy.test.ts', 'docs'],
      ['test/faults/plan.test.ts', 'fast'],
      ['test/faults/real-nodes.test.ts', 'faults'],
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
    ['test/base/queue.test.ts', ''],
    ['test/docs/links.test.ts', ''],
    ['test/features/rules/window.test.ts', ''],
    ['test/features/rules/steps/notify.test.ts', ''],
    ['test/features/broker/will.test.ts', "import { Queue } from '../../../src/base/collections/queue.js';"],
  ]);
  const [queue, links, window, notify, will] = tests.keys();

  it('are all of the feature, also if none imports the file', () => {
    assert.deepEqual(findAffected(['src/features/rules/machine/timers.ts'], tests), [window, notify]);
    assert.deepEqual(findAffected(['test/features/rules/rule-fixture.ts'], tests), [window, notify]);
  });

  it('include those of the scenarios of a changed feature', () => {
    const scenario = 'test/testing/scenarios/rules/rules-checker.test.ts';
    const only = new Map([[scenario, '']]);
    assert.deepEqual(findAffected(['src/features/rules/start.ts'], only), [scenario]);
    assert.deepEqual(findAffected(['src/features/jobs/start.ts'], only), []);
  });

  it('include those of other folders that import the file', () => {
    assert.deepEqual(findAffected(['src/base/collections/queue.ts'], tests), [queue, will]);
  });

  it('are those of all features for a feature without tests', () => {
    assert.deepEqual(findAffected(['src/features/new/start.ts'], tests), [window, notify, will]);
  });

  it('are only the changed test, or those of the documents', () => {
    assert.deepEqual(findAffected(['test/features/rules/window.test.ts'], tests), [window]);
    assert.deepEqual(findAffected(['docs/guide/rules.md'], tests), [links]);
  });
});

describe('the tests with servers of a change', () => {
  const files = [...filesOfSet('servers'), ...filesOfSet('downloads')];
  const chosenBy = (...changed: string[]): string[] =>
    files.filter((path) => isServerTestAffected(path, readFileSync(path, 'utf8'), changed));

  it('are those of the changed feature, and none for a change that no server sees', () => {
    assert.deepEqual(chosenBy('src/features/history/start.ts'), ['test/servers/history-databases.test.ts']);
    assert.deepEqual(chosenBy('src/features/jobs/start.ts', 'src/index.ts', 'docs/style.md'), []);
  });

  it('include those that import a changed fixture, or run a changed page', () => {
    assert.ok(chosenBy('test/integration/real-brokers.ts').includes('test/servers/mqtt-cluster.test.ts'));
    assert.ok(chosenBy('docs/guide/write-a-device.md').includes('test/servers/write-a-device-guide.test.ts'));
  });

  it('are all of them if a client or one of their programs has changed', () => {
    for (const path of ['package-lock.json', 'test/servers/paho_device.py']) assert.deepEqual(chosenBy(path), files);
  });

  it('can be each of them, so that none lacks a subject', () => {
    const folders = ['bridges', 'broker', 'devices', 'edge', 'history'].map((name) => `src/features/${name}`);
    folders.push('src/state/registry', 'src/cluster/rpc', 'src/console/clients', 'deploy', '.github');
    assert.deepEqual(chosenBy(...folders.map((folder) => `${folder}/new.ts`)), files);
  });
});
