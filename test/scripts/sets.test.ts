import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { findUnitTests, isServerTestAffected } from '../../scripts/tests/affected.ts';
import { filesOfSet, listTestFiles, mediumFiles, setOfFile, testSets } from '../../scripts/tests/sets.ts';

describe('the test sets', () => {
  it('cover every test file', () => {
    assert.deepEqual([...new Set(testSets.flatMap(filesOfSet))].toSorted(), listTestFiles());
  });

  it('contain each file that is listed as medium, so that a rename moves none back to npm test', () => {
    assert.deepEqual(filesOfSet('medium'), mediumFiles.toSorted());
  });

  it('are derived from the path of a file', () => {
    for (const [path, set] of [
      ['test/features/rules/window.test.ts', 'fast'],
      ['test/features/rules/window.slow.test.ts', 'processes'],
      ['test/compatibility/names.test.ts', 'compatibility'],
      ['test/compatibility/mixed-cluster.slow.test.ts', 'compatibility'],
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

  it('allow network access only for the server tests that download something', () => {
    const names = [
      'bridge-kafka',
      'bridge-rocketmq-classic',
      'bridge-rocketmq',
      'deployment-run',
      'java-scalecube',
      'java',
      'rsocket-js',
    ];
    assert.deepEqual(
      filesOfSet('downloads'),
      names.map((name) => `test/servers/${name}.test.ts`),
    );
  });
});

describe('the unit tests of a change', () => {
  const tests = [
    'test/docs/links.test.ts',
    'test/features/rules/window.test.ts',
    'test/features/rules/steps/notify.test.ts',
    'test/features/rules/steps/publish.test.ts',
    'test/web/charts.test.ts',
    'test/tidy.test.ts',
  ];
  const [links, window, notify, publish, charts] = tests;

  it('are those of the changed directory, without its subdirectories', () => {
    assert.deepEqual(findUnitTests(['src/features/rules/start.ts'], tests), [window]);
    assert.deepEqual(findUnitTests(['src/features/rules/steps/mail.ts'], tests), [notify, publish]);
    assert.deepEqual(findUnitTests(['test/features/rules/steps/step-fixture.ts'], tests), [notify, publish]);
    assert.deepEqual(findUnitTests(['web/main.tsx'], tests), [charts]);
  });

  it('are those of the nearest parent if the directory has none', () => {
    assert.deepEqual(findUnitTests(['src/features/rules/machine/timers.ts'], tests), [window]);
    assert.deepEqual(findUnitTests(['src/index.ts', 'package.json', 'deploy/Chart.yaml'], tests), []);
  });

  it('are only the changed test, or the link test for a changed page', () => {
    assert.deepEqual(findUnitTests(['test/features/rules/steps/notify.test.ts'], tests), [notify]);
    assert.deepEqual(findUnitTests(['docs/guide/rules.md'], tests), [links]);
  });
});

describe('the tests with third-party servers of a change', () => {
  const files = [...filesOfSet('servers'), ...filesOfSet('downloads')];
  const selectedBy = (...changed: string[]): string[] =>
    files.filter((path) => isServerTestAffected(path, readFileSync(path, 'utf8'), changed));

  it('are those of the changed connector or backend', () => {
    assert.deepEqual(selectedBy('src/features/history/databases/rows.ts'), ['test/servers/history-databases.test.ts']);
    assert.deepEqual(selectedBy('src/features/bridges/connectors/kafka/produce.ts'), [
      'test/servers/bridge-kafka.test.ts',
    ]);
    assert.deepEqual(selectedBy('src/features/history/start.ts', 'src/base/errors.ts', 'docs/style.md'), []);
  });

  it('include those that use a changed helper, or run a changed page', () => {
    assert.ok(selectedBy('test/servers/cut-proxy.ts').includes('test/servers/registry-stores.test.ts'));
    assert.ok(selectedBy('test/servers/paho_broker.py').includes('test/servers/mqtt-broker.test.ts'));
    assert.ok(selectedBy('docs/guide/write-a-device.md').includes('test/servers/write-a-device-guide.test.ts'));
  });

  it('are each selected by some existing source file', () => {
    const product = ['src', 'web', 'deploy', '.github'].flatMap((top) =>
      readdirSync(top, { recursive: true, encoding: 'utf8' }).map((path) => `${top}/${path.replaceAll('\\', '/')}`),
    );
    assert.deepEqual(selectedBy(...product), files);
  });
});
