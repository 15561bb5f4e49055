import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse } from 'yaml';
import { chooseGates, type Stage } from '../../scripts/gates/gate.ts';
import { listInstalls } from '../../scripts/gates/installs.ts';
import { listCiStages, listLongStages } from '../../scripts/gates/list.ts';
import { Progress } from '../../scripts/gates/progress.ts';
import { describeTimes } from '../../scripts/gates/times.ts';
import { findBaseOfChange, listChangedFiles } from '../../scripts/tests/changed-files.ts';
import { filesOfSet, listTestFiles, type TestSet, testSets } from '../../scripts/tests/sets.ts';
import { readNamedBlock } from '../docs/snippets.ts';

const namesOf = (stages: readonly Stage[]): string[] => stages.flatMap(({ gates }) => gates.map(({ name }) => name));
const serversOf = (...changed: string[]): string[] =>
  namesOf(listCiStages(changed)).filter((name) => /^(?:servers|downloads)\//.test(name));

/** The files of a set that the gates pass to Mocha. */
function listFilesRun(stages: readonly Stage[], set: TestSet): string[] {
  const commands = stages.flatMap(({ gates }) =>
    gates.flatMap(({ name, command }) => (name.split('/')[0] === set ? command : [])),
  );
  if (commands.some((command) => command.includes(set === 'fast' ? 'npm test' : `test:set -- ${set}`))) {
    return filesOfSet(set);
  }
  // Each trial of the fault tests runs the same file with other variables.
  const distinct = new Set(commands.map((command) => command.replace(/^(?:FAULT_\w+=\S+ )+/, '')));
  return [...[...distinct].join(' ').matchAll(/'([^' ]+)\/@\((.+?)\)'/g)].flatMap(([, parent, names = '']) =>
    names.split('|').map((name) => `${parent}/${name}`),
  );
}

describe('the gates', () => {
  let long: Stage[];
  let folder: string;

  before(() => {
    long = listLongStages();
  });
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-gates-'));
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it('of the long run cover every test file, and have unique names', () => {
    for (const set of testSets) assert.deepEqual(listFilesRun(long, set).toSorted(), filesOfSet(set), set);
    assert.deepEqual(new Set(testSets.flatMap((set) => listFilesRun(long, set))), new Set(listTestFiles()));
    assert.equal(new Set(namesOf(long)).size, namesOf(long).length);
    assert.ok(namesOf(long).includes('site'));
  });

  it('of the long run are started by a scheduled workflow', () => {
    const text = readFileSync('.github/workflows/long.yml', 'utf8');
    assert.deepEqual((parse(text) as { on: { schedule: unknown } }).on.schedule, [{ cron: '17 2 * * *' }]);
    assert.match(text, /run: bash \.ci\/run --long/);
  });

  it('of CI begin with the checks that start no node, and then test the product itself', () => {
    const stages = listCiStages([]);
    assert.equal(stages[0]?.isPrecondition, true);
    assert.deepEqual(namesOf(stages.slice(0, 1)), [
      'format',
      'types',
      'lint',
      'docs',
      'unused',
      'build',
      'previous-release',
    ]);
    const later = namesOf(stages.slice(1));
    for (const name of ['compatibility/mixed-cluster', 'processes/access/ways-in', 'processes/link/link-interop']) {
      assert.ok(later.includes(name), name);
    }
    assert.deepEqual(
      later.filter((name) => !/^(?:compatibility|processes)\//.test(name)),
      [
        'fast',
        'medium',
        'faults/kill',
        'faults/starved-node',
        'reference',
        'slow/state',
        'package/basic',
        'slow/cluster',
        'seeds/one-each',
        'compare/few',
      ],
    );
    const packageTests = listFilesRun(stages, 'package');
    assert.equal(packageTests.filter((path) => filesOfSet('package').includes(path)).length, 4);
  });

  it('of CI test one bridge and one external registry for a change to code that the connectors depend on', () => {
    for (const path of ['src/cluster/link/links.ts', 'src/features/bridges/sender.ts', 'package-lock.json']) {
      assert.deepEqual(serversOf(path), ['servers/bridge-redis', 'servers/etcd'], path);
    }
    assert.deepEqual(serversOf('src/features/jobs/start.ts', 'docs/style.md'), []);
  });

  it('of CI include all tests of a changed backend', () => {
    assert.deepEqual(serversOf('src/state/registry/external/etcd/etcd-backend.ts'), [
      'servers/bridge-redis',
      'servers/registry-servers-page',
      'servers/registry-setups',
      'servers/registry-stores',
    ]);
  });

  it('of CI run every test of compatibility', () => {
    assert.deepEqual(listFilesRun(listCiStages([]), 'compatibility').toSorted(), filesOfSet('compatibility'));
  });

  it('install only the servers that they need', () => {
    const installsOf = (stages: readonly Stage[]): unknown =>
      listInstalls(namesOf(stages))
        .join(' ')
        .match(/maven|etcd|influxdb|chromium|THINGSBOARD/g);
    assert.equal(installsOf(listCiStages(['src/features/jobs/start.ts'])), null);
    assert.deepEqual(installsOf(listCiStages(['src/cluster/bus/publisher.ts'])), ['etcd']);
    assert.deepEqual(installsOf(listCiStages(['src/features/history/databases/rows.ts'])), ['influxdb']);
    assert.deepEqual(installsOf(long), ['maven', 'etcd', 'influxdb', 'chromium', 'THINGSBOARD']);
  });

  it('have their times summed for each stage and kind', () => {
    const spans = [
      { gate: 'lint', startSeconds: 1, endSeconds: 10 },
      { gate: 'slow/state', startSeconds: 10, endSeconds: 40 },
      { gate: 'slow/cluster', startSeconds: 20, endSeconds: 30 },
    ];
    assert.deepEqual(describeTimes(long, spans), ['stage 1 took 9 s: lint 9 s', 'stage 2 took 30 s: slow 40 s']);
  });

  it('of CI run the test command of the README', () => {
    assert.match(readNamedBlock('README.md', 'clone'), /^npm test\b/m);
    assert.ok(listCiStages([]).some(({ gates }) => gates.some(({ command }) => command.startsWith('npm test -- '))));
  });

  it('of the first stage run in every shard, and every other gate runs in exactly one', () => {
    const parts = ['1/3', '2/3', '3/3'].map((part) => chooseGates(long, { names: [], part }));
    for (const part of parts) assert.deepEqual(part[0], long[0]);
    const [shares, all] = [parts.map((part) => namesOf(part.slice(1))), namesOf(long.slice(1))];
    assert.deepEqual(shares.flat().toSorted(), all.toSorted());
    assert.ok(shares.every(({ length }) => Math.abs(length - all.length / 3) < 1));
  });

  it('are selected by name or name prefix, and an invalid selection is rejected', () => {
    const choose = (names: string[], part = '1/1'): string[] => namesOf(chooseGates(long, { names, part }));
    assert.deepEqual(choose(['lint', 'servers/databases']), ['lint', 'servers/databases']);
    assert.ok(choose(['seeds']).includes('seeds/alarms'));
    assert.throws(() => choose(['serv']), /no gate serv/);
    assert.throws(() => choose([], '4/3'), /--part takes/);
  });

  it('that have passed are remembered across processes, until they run again', () => {
    const path = join(folder, 'new/long.jsonl');
    const pass = { gate: 'lint', commit: '98126cf8', counts: { passed: 1, failed: 0, skipped: 0 } };
    new Progress(path).add({ ...pass, gate: 'fast' });
    new Progress(path).add(pass);
    assert.deepEqual([...new Progress(path).read().keys()], ['fast', 'lint']);
    new Progress(path).forget(['fast']);
    assert.deepEqual(new Progress(path).read(), new Map([['lint', pass]]));
  });

  it('use the changes of a branch, and on the main branch those of the last few hours', () => {
    const git = (words: string, env = process.env): Buffer =>
      execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@example.com', ...words.split(' ')], {
        cwd: folder,
        env,
      });
    const commit = (name: string, hour: string): void => {
      writeFileSync(join(folder, name), name);
      git(`add ${name}`);
      git(`commit --no-gpg-sign -m ${name}`, { ...process.env, GIT_COMMITTER_DATE: `2026-01-01T${hour}:00:00Z` });
    };
    const changed = (): string[] | undefined => listChangedFiles(findBaseOfChange(folder) ?? 'none', folder);
    git('init --quiet --initial-branch main');
    commit('a', '01');
    assert.equal(changed(), undefined);
    commit('b', '10');
    commit('c', '11');
    assert.deepEqual(changed(), ['b', 'c']);
    git('switch --quiet --create work');
    commit('d', '12');
    writeFileSync(join(folder, 'e'), '');
    assert.deepEqual(changed(), ['d', 'e']);
  });
});
