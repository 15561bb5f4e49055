import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import type { Concern } from '../../../../src/host/node-health.ts';
import type { Reachability } from '../../../../src/state/registry/embedded/voter-peers.ts';
import { findVoterWarnings } from '../../../../src/state/registry/embedded/voter-warnings.ts';
import type { NodeReport } from '../../../../src/state/resources/api.ts';
import { showReports } from '../../../../src/state/resources/commands/show-commit.ts';
import { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { type SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { nodes, startBrokers } from '../../../features/broker/cluster-fixture.ts';
import { StarvedPlant } from '../../../node/overload/starved-plant.ts';
import { fillDisk } from '../../../testing/fill-disk.ts';

/** Returns the text of `status`, and checks that its JSON output is the unchanged reports. */
function show(reports: readonly NodeReport[]): string {
  const [values, lines]: [unknown[], string[]] = [[], []];
  const print = (value: unknown, text: string | readonly string[]): void => {
    values.push(value);
    lines.push(...[text].flat());
  };
  const before = structuredClone(reports);
  const run = (): void => showReports({ print, hint: () => undefined }, reports, 'not ready');
  if (reports.every(({ state }) => state === 'ready')) run();
  else assert.throws(run, /not ready/);
  assert.deepEqual(values, before);
  return stripVTControlCharacters(lines.join('\n'));
}

async function showStatus(cluster: SimCluster): Promise<string> {
  return show(await cluster.settle(cluster.node('a').resources.status()));
}

type Warning = readonly [kind: Concern['kind'], subject: string, message?: string];

function reportOf(node: string, warnings: readonly Warning[]): NodeReport {
  const concerns = warnings.map(([kind, subject, message = 'Bad.']) => ({
    kind,
    subject,
    message,
    remedy: 'Act.',
    sinceMs: 0,
  }));
  return { node, state: 'ready', revision: 1, parts: [], resources: [], concerns };
}

function unreachable(node: string): NodeReport {
  return { ...reportOf(node, []), state: 'unreachable' };
}

const starved: Warning = ['at-risk', 'node a'];
const runsOnly = (nodeNames: string): Warning => [
  'at-risk',
  'number of replicas',
  `The data should have 3 replicas, but the only nodes that run with a data directory are: ${nodeNames}.`,
];
/** The warning about the voter `c:7700` among three. */
function voterWarning(reachability: Reachability): Warning {
  const voters = nodes.map((id) => ({ id, address: `${id}:7700` }));
  const [warning = assert.fail()] = findVoterWarnings(voters, (id) => (id === 'c' ? reachability : 'dialed'));
  return [warning.kind, warning.subject, warning.message];
}
const unknownSecretsOn = (nodeNames: string): Warning => [
  'at-risk',
  'secrets of node b',
  `it is not known whether they are encrypted with the data key 4a196839 on ${nodeNames}`,
];

describe('the text of status', () => {
  it('begins with full disks and their remedy, and lists what they cause once for all nodes @slow', async () => {
    const { cluster } = await startBrokers({}, withReplication(nodes));
    const stream = await cluster.settle(cluster.node('a').streams.define('pictures'));
    for (let count = 0; count < 6; count += 1) await cluster.settle(stream.append(new Uint8Array(500_000)));
    for (const name of nodes) fillDisk(cluster, name);
    await cluster.pass(6000);
    new SimMqttClient(cluster, { clientId: 'boiler' }).connect('a');
    await cluster.pass(15_000);
    const text = await showStatus(cluster);
    assert.match(
      text,
      /^(disk of node [abc] stopped: It is full.*\n){3} {2}Lower the retention.*\n {2}Probable conseq/,
    );
    assert.match(text, /\n {4}MQTT broker stopped: It admits no client.* \(on a, b, c\)\n/);
    assert.match(text, /\na: ready at revision 0\nb: ready at revision 0\nc: ready at revision 0$/);
  });

  it('begins with the voters if their majority is gone @slow', async () => {
    const { cluster } = await startBrokers({}, withReplication(nodes));
    for (const name of ['b', 'c']) cluster.kill(name, 'reset');
    await cluster.pass(30_000);
    assert.match(
      await showStatus(cluster),
      /^(voter [bc]:7700 stopped.*\n){2}.*\n {2}Probable[^]* {4}reports of devices/,
    );
  });

  it('begins with a starved node, once although two nodes report it @slow', async () => {
    const plant = new StarvedPlant(1);
    const { cluster } = plant.brokers;
    await plant.start();
    await cluster.pass(2000);
    plant.machine('c').starve(5, 100);
    await cluster.pass(8000);
    const text = await showStatus(cluster);
    assert.match(text, /^node c at-risk: Node c is starved of CPU time.*\n {2}Reserve a core/);
    assert.equal(text.match(/is starved/g)?.length, 1, text);
  });

  it('keeps the remedies of losses, of other faults, and of a voter that no full disk explains', () => {
    const others = [
      ['lost', 'stream orders'],
      ['stopped', 'certificate a.pem'],
      ['at-risk', 'voter c:7700'],
    ] as const;
    const reports = [reportOf('a', [['at-risk', 'copies'], ...others]), reportOf('b', [['stopped', 'disk of node b']])];
    assert.deepEqual(show(reports).split('\n'), [
      'disk of node b stopped: Bad.',
      '  Act.',
      '  Probable consequences:',
      '    copies at-risk: Bad. (on a)',
      'a: ready at revision 1',
      ...others.flatMap(([kind, subject]) => [`  ${subject} ${kind}: Bad.`, '    Act.']),
      'b: ready at revision 1',
    ]);
  });

  it('gives only the remedy for the CPU while a starved node has lost its links @slow', async () => {
    const plant = new StarvedPlant(1, { dataKey: 'the data key, which has 32 characters' });
    const { cluster } = plant.brokers;
    await plant.start();
    await plant.report('b', ['b', 'c']);
    const machine = plant.machine('a');
    Object.assign(machine, { eventCostMs: 0.02, byteCostMs: 0.0004 });
    machine.starve(2, 200);
    const texts: string[] = [];
    for (let round = 0; round < 5; round += 1) {
      await cluster.pass(5000);
      texts.push(show(await cluster.settle(cluster.node('b').resources.status())));
    }
    const diagnosed = texts.filter((text) => text.includes('Node a is starved'));
    for (const text of diagnosed) {
      assert.match(text, /^node a at-risk: Node a is starved.*\n {2}Reserve a core/);
      assert.doesNotMatch(text, /Start the missing node|lost their link|it is served at a$/m);
    }
    assert.match(diagnosed.join('\n'), /\n {4}number of replicas at-risk/);
  }).timeout(60_000);

  it('folds what follows from a degraded node that cannot be reached', () => {
    const consequences = [unknownSecretsOn('a'), runsOnly('b, c'), voterWarning('undialed')] as const;
    const report = reportOf('b', [starved, ...consequences]);
    assert.deepEqual(show([unreachable('a'), report]).split('\n'), [
      'node a at-risk: Bad.',
      '  Act.',
      '  Probable consequences:',
      ...consequences.map(([kind, subject, message = 'Bad.']) => `    ${subject} ${kind}: ${message} (on b)`),
      'a: unreachable',
      'b: ready at revision 1',
    ]);
    // A node that no longer counts as a member has no report.
    assert.match(show([report]), /\nb: ready at revision 1$/);
  });

  it('keeps the remedies of what a degraded node does not explain', () => {
    const missing = [runsOnly('a, b'), voterWarning('silent')];
    const otherKey: Warning = [
      'at-risk',
      'secrets of node b',
      'some are not encrypted with the data key 4a196839, which is not that of a',
    ];
    const cases: readonly (readonly [others: readonly NodeReport[], warnings: readonly Warning[]])[] = [
      [[reportOf('a', [])], missing],
      [
        [unreachable('a'), unreachable('c')],
        [...missing, unknownSecretsOn('a, c')],
      ],
      [[unreachable('a')], [...missing, ['at-risk', 'voter a:7700']]],
      // A node that has been dead for a while is no member, and so has no report.
      [[unreachable('a')], missing],
      [[], [runsOnly('b'), voterWarning('silent')]],
      [[unreachable('a'), reportOf('d', [])], [voterWarning('silent')]],
      [[reportOf('a', [])], [voterWarning('undialed')]],
      [[unreachable('a')], [otherKey]],
    ];
    for (const [others, warnings] of cases) {
      assert.doesNotMatch(show([...others, reportOf('b', [starved, ...warnings])]), /Probable/);
    }
  });

  it('names a degraded node once, with its own measurement', () => {
    const reports = [reportOf('b', [['at-risk', 'node c', '99 %']]), reportOf('c', [['at-risk', 'node c', '93 %']])];
    assert.equal(show(reports), 'node c at-risk: 93 %\n  Act.\nb: ready at revision 1\nc: ready at revision 1');
  });

  it('folds nothing under a disk that still has space', () => {
    const report = reportOf('a', [
      ['stopped', 'streams'],
      ['at-risk', 'disk of node a'],
    ]);
    assert.match(show([report]), /^a: ready.*\n {2}streams stopped: Bad.\n {4}Act.\n {2}disk of node a at-risk/);
  });
});
