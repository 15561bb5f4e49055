/** The gates of CI, and those of `npm run test:long`. Decisions 0093 and 0152 have the reasons. */
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { faults } from '../../test/faults/faults.ts';
import { isBelowConnectors, isServerTestAffected } from '../tests/affected.ts';
import { simulationFlags } from '../tests/engine-flags.ts';
import { mochaCommand } from '../tests/mocha-command.ts';
import { filesOfSet, type TestSet } from '../tests/sets.ts';
import type { Gate, Need, Stage } from './gate.ts';
import { quote } from './run-command.ts';

/** For a gate that has only what the others leave of the processor. */
const hourSeconds = 3600;
const reporter = ['--reporter', './scripts/tests/count-reporter.js'];

const compileBench = "import { compile } from './bench/harness/compile.ts'; await compile();";
const buildRelease =
  "import { buildRelease, findObstacle } from './test/compatibility/previous-release.ts'; console.log(findObstacle() ?? buildRelease());";

/** The tests of the package that CI runs. */
const basicPackageTests = [
  'test/compatibility/documented-programs.slow.test.ts',
  'test/package/contents.test.ts',
  'test/package/core-entry.test.ts',
  'test/package/first-example.test.ts',
];

/** The tests with real processes that CI runs: the permission matrix, links to our nodes and to other RSocket libraries, and outputs that fail. */
const basicProcessTests = /^test\/integration\/(?:access\/|link\/|failing-output)/;

/** These two servers are small and start quickly, so they stand for all bridges and all external registries. */
const sampleBridgeTest = 'test/servers/bridge-redis.test.ts';
const sampleRegistry = { test: 'test/servers/registry-stores.test.ts', suite: 'the registry in etcd' };

/** These files run alone. The first would starve the gates beside it, and the second keeps all cores busy. */
const exclusiveTests = new Set(['test/bench/overload.test.ts', 'test/integration/jobs/kills.test.ts']);

/** Seeds of each scenario, and how many processes share the scenarios. */
const search = { seeds: 200, parts: 7 };
/** Scenarios of the whole product. A seed of theirs is so costly that the search gives them few, so they get more of their own. */
const costlyScenarios = ['reports', 'alarms', 'history', 'rollouts'];
const costlySeeds = 40;
/** Seeds of each comparison of two runs. The long run splits its seeds into gates of `perGate`. */
const comparedSeeds = { ci: 4, long: 500, perGate: 100 };

/**
 * The stages that each change must pass.
 *
 * @param changed - The files of the change. If they are not known, all tests with third-party servers run.
 */
export function listCiStages(changed: readonly string[] | undefined): Stage[] {
  const slow = listSlowGates();
  const gates = [
    wholeSet('fast', 'all cores'),
    wholeSet('medium', 'all cores'),
    faultTrial('kill'),
    starvedNode(),
    wholeSet('reference', 'all cores'),
    // This is the longest of the remaining gates, so it starts first and gets a whole core.
    ...slow.flatMap((gate): Gate[] => (gate.name === 'slow/state' ? [{ ...gate, needs: 'core' }] : [])),
    // Without the variable CI, these tests skip the installation from a git URL, which takes minutes.
    {
      ...wholeSet('package', 'internet'),
      name: 'package/basic',
      command: `CI= ${toCommand('package', basicPackageTests)}`,
    },
    ...eachFile('compatibility', 'loopback'),
    ...eachFile('processes', 'loopback', (path) => basicProcessTests.test(path)),
    ...slow.filter(({ name }) => name === 'slow/cluster'),
    seeds('one-each', '--seeds 1'),
    compare('few', `--seeds ${comparedSeeds.ci}`),
    ...listServerGates(changed),
  ];
  return [listFirstStage(), { gates }];
}

function listServerGates(changed: readonly string[] | undefined): Gate[] {
  const isAffected = (path: string): boolean =>
    changed === undefined || isServerTestAffected(path, readFileSync(path, 'utf8'), changed);
  const needsSamples = changed !== undefined && isBelowConnectors(changed);
  const gates = [
    ...eachFile('downloads', 'internet', isAffected),
    ...eachFile('servers', 'loopback', (path) => isAffected(path) || (needsSamples && path === sampleBridgeTest)),
  ];
  if (!needsSamples || isAffected(sampleRegistry.test)) return gates;
  const command = toCommand('servers', [sampleRegistry.test], ['--fgrep', sampleRegistry.suite]);
  return [...gates, { name: 'servers/etcd', command, needs: 'loopback', limitSeconds: 900, counts: true }];
}

/** Every test of the project. */
export function listLongStages(): Stage[] {
  const gates = [
    withVariables('FUZZ_FRAMES=1000000', wholeSet('fast', 'all cores')),
    wholeSet('medium', 'all cores'),
    withVariables('SCALEBUS_LONG=1', wholeSet('reference', 'all cores')),
    ...Object.keys(faults).map((name) => faultTrial(name)),
    withVariables('SCALEBUS_LONG=1', starvedNode()),
    wholeSet('package', 'internet'),
    check('site', 'npm run docs:build'),
    { name: 'bench', command: 'npm run bench -- --smoke', needs: 'loopback', limitSeconds: 900 } as const,
    ...eachFile('downloads', 'internet'),
    ...eachFile('compatibility', 'loopback').map((gate) => withVariables('SCALEBUS_LONG=1', gate)),
    ...eachFile('servers', 'loopback').map((gate) => withVariables('SCALEBUS_LONG=1', gate)),
    historyOnCurrentPostgres(),
    ...eachFile('processes', 'loopback').map((gate) => withVariables('SCALEBUS_NAMESPACES=1', gate)),
    ...listSlowGates(),
    ...listSeedGates(),
  ];
  return [listFirstStage(), { gates }];
}

/** Most failures are found here. The quickest checks come first. */
function listFirstStage(): Stage {
  const gates = [
    check('format', 'npm run format -- --check'),
    check('types', 'npm run types'),
    check('lint', 'GOMAXPROCS=1 npm run lint -- --threads 1 --format unix'),
    wholeSet('docs', 'loopback'),
    check('unused', 'npx knip && npx knip --production --include files,dependencies'),
    // The gates of the next stage would each begin these builds, and those of the bench in the same folder.
    check('build', `npm run build && node --input-type=module --eval ${quote(compileBench)}`),
    // The release installs its own dependencies, and most gates that use it have no network.
    {
      ...check('previous-release', `node --input-type=module --eval ${quote(buildRelease)}`),
      needs: 'internet',
    } as const,
  ];
  return { gates, isPrecondition: true };
}

function check(name: string, command: string): Gate {
  return { name, command, needs: 'core', limitSeconds: 600 };
}

/** Debian's PostgreSQL is some years old. */
function historyOnCurrentPostgres(): Gate {
  const bin = process.env['POSTGRES_CURRENT'];
  const skip = `echo 'skipped: POSTGRES_CURRENT does not name the programs of a current PostgreSQL'; echo '{"passed":0,"failed":0,"skipped":1}' >"$TEST_COUNTS"`;
  const tests = toCommand(
    'servers',
    ['test/servers/history-databases.test.ts'],
    ['--fgrep', 'a history in PostgreSQL'],
  );
  const command = bin === undefined ? skip : `POSTGRES_BIN=${quote(bin)} ${tests}`;
  return { name: 'postgres-current', command, needs: 'loopback', limitSeconds: 900, counts: true };
}

/** Four nodes with three replicas that get half a core do not recover in time. */
function faultTrial(fault: string): Gate {
  const gate = wholeSet('faults', 'all cores');
  const name = `faults/${fault}`;
  const command = toCommand('faults', ['test/faults/real-nodes.test.ts']);
  return withVariables(`FAULT_NAMES=${fault}`, { ...gate, name, command });
}

/** The healthy nodes of this test must not be starved too. */
function starvedNode(): Gate {
  const command = toCommand('faults', ['test/faults/starved-node.test.ts']);
  return { ...wholeSet('faults', 'core'), name: 'faults/starved-node', command };
}

/** One gate for each top folder of the tests, and for each feature. A file takes too little time for a process of its own. */
function listSlowGates(): Gate[] {
  const files = filesOfSet('slow');
  return [...new Set(files.map(groupOf))].map((group) => {
    const own = files.filter((path) => groupOf(path) === group);
    // It may have only a quarter of a core, so each test gets four times as long.
    const command = toCommand('slow', own, ['--timeout', '240000']);
    return { name: `slow/${group}`, command, needs: 'background', limitSeconds: hourSeconds, counts: true };
  });
}

function groupOf(path: string): string {
  // CI runs the slow tests of `state/`, and these are about stored state too.
  if (/^test\/(?:testing\/scenarios\/(?:registry|sinks|placement|streams)|host\/secrets)\//.test(path)) return 'state';
  return /^test\/((?:features\/)?[^/]+)\//.exec(path)?.[1] ?? dirname(path);
}

function listSeedGates(): Gate[] {
  return [
    ...costlyScenarios.map((name) => seeds(name, `${name} --from ${search.seeds + 1} --seeds ${costlySeeds}`)),
    ...Array.from({ length: search.parts }, (_, at) =>
      seeds(`all-${at + 1}`, `--seeds ${search.seeds} --part ${at + 1}/${search.parts}`),
    ),
    ...Array.from({ length: comparedSeeds.long / comparedSeeds.perGate }, (_, at) =>
      compare(`part-${at + 1}`, `--from ${at * comparedSeeds.perGate + 1} --seeds ${comparedSeeds.perGate}`),
    ),
  ];
}

function seeds(name: string, words: string): Gate {
  // As one file, the simulator starts at once, and calls between its modules are cheaper.
  const file = `node_modules/.cache/scalebus-seeds-${name}.mjs`;
  const bundle = `npx esbuild test/testing/sim-cli.ts --bundle --packages=external --format=esm --platform=node --log-level=error --outfile=${file}`;
  const command = `${bundle} && ${['node', ...simulationFlags].join(' --')} ${file} ${words}`;
  return { name: `seeds/${name}`, command, needs: 'spare time', limitSeconds: 2 * hourSeconds };
}

function compare(name: string, words: string): Gate {
  const command = `${['node', ...simulationFlags].join(' --')} test/comparison/main.ts ${words}`;
  return { name: `compare/${name}`, command, needs: 'spare time', limitSeconds: 2 * hourSeconds };
}

function wholeSet(set: TestSet, needs: Need): Gate {
  const command = `${set === 'fast' ? 'npm test --' : `npm run test:set -- ${set}`} ${reporter.join(' ')}`;
  return { name: set, command, needs, limitSeconds: 1800, counts: true };
}

/** These files mostly wait for processes. Each in a network namespace of its own, they can run side by side. */
function eachFile(set: TestSet, usual: Need, isWanted: (path: string) => boolean = () => true): Gate[] {
  return filesOfSet(set)
    .filter(isWanted)
    .map((path) => {
      const name = path.replace(/^test\/(?:(?:servers|integration|compatibility)\/)?|(?:\.slow)?\.test\.ts$/g, '');
      const needs = exclusiveTests.has(path) ? 'all cores' : usual;
      return { name: `${set}/${name}`, command: toCommand(set, [path]), needs, limitSeconds: 900, counts: true };
    });
}

function toCommand(set: TestSet, files: readonly string[], flags: readonly string[] = []): string {
  const words = mochaCommand(set, files, [...flags, ...reporter]);
  return words.map((word) => (/^[\w./=@-]+$/.test(word) ? word : quote(word))).join(' ');
}

function withVariables(variables: string, gate: Gate): Gate {
  return { ...gate, command: `${variables} ${gate.command}` };
}
