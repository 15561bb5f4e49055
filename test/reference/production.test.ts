/** The procedures of docs/guide/production.md, with the commands as printed. Each test goes on with the cluster that the one before has left. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { packageVersion } from '../../src/base/version.ts';
import { needRelease } from '../compatibility/previous-release.ts';
import { skipBecause, skipWithout } from '../servers/needs.ts';
import { checkNoFindings, expireCertificate, fillDisks } from './health-steps.ts';
import { firstNodes, Installation } from './installation.ts';
import { guideBlock, type MachineName, type Machines, waitMs } from './machines.ts';
import { findMissing, findReports, type Report } from './reports-checker.ts';
import { removeUsedStreams, undoDelete, undoWrongApply } from './mistakes.ts';
import { checkRollingRestart } from './rolling-restart.ts';

let installation: Installation;
let machines: Machines;

/** Gives a suite an installation of its own. */
function useInstallation(suite: Mocha.Suite): void {
  suite.timeout(600_000);
  suite.bail(true);
  let stop = (): Promise<void> => Promise.resolve();

  before(function prepare() {
    if (process.platform !== 'linux') skipBecause(this, 'only Linux has more than one loopback address');
    skipWithout(this, ['openssl', 'version']);
    skipWithout(this, ['curl', '--version']);
    installation = new Installation();
    ({ machines } = installation);
    stop = () => installation.stop();
  });

  afterEach(function showLog() {
    if (this.currentTest?.isFailed() === true) process.stderr.write(machines.log);
  });

  after(() => stop());
}

/** The guide prints its commands for the node `a`. */
async function drain(name: MachineName): Promise<void> {
  assert.equal(await machines.type(guideBlock('drain').replace(/ a$/, ` ${name}`)), `drained ${name}\n`);
  assert.equal(await machines.node(name).exit(waitMs), 0);
}

async function start(...names: readonly MachineName[]): Promise<void> {
  for (const name of names) machines.start(name);
  await installation.untilReady(...names);
}

async function checkHealthy(): Promise<void> {
  await installation.checkNothingLost();
  await machines.type('until npx scalebus status --check; do sleep 2; done');
  assert.equal(machines.log.match(/.*(?:TypeError|\bExpected ).*/g), null, 'no node has logged a failed assertion');
}

async function shutDown(...names: readonly MachineName[]): Promise<void> {
  for (const name of names) machines.node(name).kill('SIGTERM');
  for (const name of names) assert.equal(await machines.node(name).exit(waitMs), 0);
}

function since(earlier: readonly Report[]): readonly Report[] {
  return installation.acknowledged.filter((report) => !earlier.some(({ id, n }) => id === report.id && n === report.n));
}

describe('the reference installation, under load', function production() {
  before(function findRelease() {
    needRelease(this);
  });
  useInstallation(this);

  it('starts with the previous release, and delivers each report to all its destinations', async () => {
    // The previous release acknowledges reports before it stores them, unless it has this line.
    await installation.start('previous', firstNodes, `${guideBlock('node.yaml')}\ncopies: 3`);
    await checkHealthy();
  });

  it('upgrades node by node, and serves the devices while each node is down', async () => {
    for (const name of firstNodes) {
      await drain(name);
      await installation.untilDevicesProceed();
      installation.configure(name);
      await start(name);
    }
    const members = await machines.type('npx scalebus members --json');
    assert.deepEqual(
      members.match(/(?<="version":")[^"]+/g),
      firstNodes.map(() => packageVersion),
    );
    await checkHealthy();
  });

  it('restarts node by node, by drain and by SIGTERM, without an offline alarm or a repeated run', async () => {
    await checkRollingRestart(installation, (name) => (name === 'b' ? shutDown(name) : drain(name)));
    await checkHealthy();
  });

  it('passes all health checks after the restarts, and reports an expired certificate until it is renewed', async () => {
    await checkNoFindings(installation);
    await expireCertificate(installation);
    await checkHealthy();
  });

  it('drains a node, refuses to drain a second one, and omits the stopped one from a backup', async () => {
    await drain('b');
    await assert.rejects(machines.type('npx scalebus drain c --wait 2s'), /c keeps running/);
    await machines.type('npx scalebus backup backups/sunday');
    assert.deepEqual(readdirSync(join(machines.folder.path, 'backups/sunday')), [
      'SHA256SUMS',
      'a',
      'backup.json',
      'c',
    ]);
    await installation.untilDevicesProceed();
    await start('b');
    await checkHealthy();
  });

  it('undoes a mistaken apply', () => undoWrongApply(installation));

  it('undoes a mistaken delete', () => undoDelete(installation));

  it('protects the streams that its resources need from removal', () => removeUsedStreams(installation));

  it('rebalances the clients after the restarts', async () => {
    // So few clients are always within the tolerance. The simulator tests their move.
    const printed = await machines.type(`${guideBlock('rebalance').trim()} --wait 1m`);
    assert.deepEqual(printed.match(/^\w+(?= {2}\d+ -> \d+ clients$)/gm), firstNodes);
    await installation.checkNothingLost();
  });

  it('restores a backup with everything acknowledged before it, and nothing from after it', async () => {
    const saved = installation.acknowledged;
    await machines.type(guideBlock('backup'));
    await assert.rejects(machines.type(guideBlock('backup')), /exists; name a new directory/);
    // A report that was on its way during the backup may be in it.
    await installation.untilDevicesProceed();
    const maybeSaved = installation.acknowledged;
    await installation.untilDevicesProceed();
    const unsaved = since(maybeSaved);

    await shutDown(...firstNodes);
    for (const name of firstNodes) {
      await machines.type(guideBlock('restore').replaceAll(/\ba\b/g, name), name);
    }
    installation.giveUp(since(saved));
    await start(...firstNodes);
    await checkHealthy();
    assert.equal(findMissing(unsaved, await installation.readStream('reports')).length, unsaved.length);
  });

  it('replaces a voter with a new machine', async () => {
    installation.configure('d', guideBlock('node.yaml').replace(/^registry:.*\n/m, ''));
    await start('d');
    await machines.type(guideBlock('replace'));
    assert.equal(await machines.node('c').exit(waitMs), 0);
    const config = guideBlock('node.yaml').replaceAll('10.0.0.3', '10.0.0.4');
    for (const name of ['a', 'b', 'd'] as const) installation.configure(name, config);
    await checkHealthy();
  });

  it('then survives the loss of another node with its disk', async () => {
    machines.node('b').kill('SIGKILL');
    await machines.node('b').exit();
    await machines.type('rm -r /var/lib/scalebus', 'b');
    await installation.untilDevicesProceed();
    await start('b');
    await checkHealthy();
  });
});

describe('the reference installation, from one node to a second site', function growing() {
  useInstallation(this);
  const withFields = (fields: string): string => guideBlock('node.yaml').replace(/^seeds:.*\nregistry:.*/m, fields);
  let saved: readonly Report[];

  it('refuses a second node without voters, and grows to three', async () => {
    await installation.start('current', ['a'], withFields('seeds: []'));
    installation.configure('b', withFields('seeds: [10.0.0.1:7700]\njoinTimeout: 1m'));
    machines.start('b');
    assert.equal(await machines.node('b').exit(waitMs), 2);
    assert.match(machines.node('b').errors, /both have a data directory.* add `registry: \[/);
    await installation.untilDevicesProceed();

    for (const name of firstNodes) installation.configure(name);
    await shutDown('a');
    await start(...firstNodes);
    // A node may answer late after its start, which fails the check for another reason.
    await machines.type("until npx scalebus status 2>&1 | grep 'but the registry has'; do sleep 2; done");
    await assert.rejects(machines.type('npx scalebus status --check'), /option registry.*but the registry has/);
    await machines.type(guideBlock('grow'));
    await checkHealthy();
  });

  it('reports a voter that is missing from a backup, and fails if two are missing', async () => {
    await drain('c');
    await installation.untilDevicesProceed();
    saved = installation.acknowledged;
    assert.match(
      await machines.type(`${guideBlock('backup').trim()} 2>&1`),
      /is missing 1 of 3 voters \(\S+\.3:7700\)/,
    );
    assert.match(await machines.type(guideBlock('check')), /^the backup of a, b can be restored/);
    await shutDown('b');
    await assert.rejects(machines.type('npx scalebus backup backups/tuesday'), /but is missing 2 of 3 voters/);
    await assert.rejects(machines.type('npx scalebus restore backups/tuesday'), /no majority of the voters/);
    machines.node('a').kill('SIGKILL');
    await machines.node('a').exit();
  });

  it('exports all that was acknowledged before that backup from a single machine', async () => {
    const [restore = '', run] = guideBlock('single').split('\n');
    const plain = 'unset SCALEBUS_TLS_CA SCALEBUS_TLS_CERT SCALEBUS_TLS_KEY';
    await machines.type(restore);
    machines.startWith(`${plain}; exec ${run}`, 'd');
    const stream = guideBlock('export').trim();
    const history = stream.replace(/stream .* --until-now/, 'readings ls --product meter');
    for (const command of [stream, history]) {
      const both = `${command} && ${command.replace(/reports|meter/, 'tenant--acme.$&')}`;
      const lines = (await machines.type(`${plain}; until ${both}; do sleep 2; done`)).trim().split('\n');
      assert.deepEqual(findMissing(saved, findReports(lines.map((line): unknown => JSON.parse(line)))), []);
    }
    for (const [command, expected] of [
      ['device ls', /m4/],
      ['client ls', /dashboard/],
    ] as const) {
      const list = stream.replace(/stream .* --until-now/, command);
      assert.match(await machines.type(`${plain}; until ${list}; do sleep 2; done`), expected);
    }
    await shutDown('d');
  });

  it('restores it at other addresses, where bridge and receiver wait until the restored cluster goes live', async () => {
    const label = /^label: .*/m.exec(await machines.type(guideBlock('elsewhere')))?.[0];
    const configure = (isolated: boolean): void => {
      for (const [at, name] of firstNodes.entries()) {
        const moved = guideBlock('node.yaml').replaceAll(/10\.0\.0(?=\.\d:7700)/g, '10.0.1');
        installation.configure(
          name,
          moved.replace(/^listen:.*/m, `listen: 10.0.1.${at + 1}:7700\n${label}\nisolated: ${isolated}`),
        );
      }
    };
    for (const name of firstNodes) await machines.type('rm -r /var/lib/scalebus', name);
    for (const name of ['a', 'b'] as const) await machines.type(`mv restored/${name} /var/lib/scalebus`, name);
    machines.env['SCALEBUS_NODE'] = '10.0.1.1:7700';
    installation.giveUp(since(saved));
    const { sentCount } = installation;
    configure(true);
    await start(...firstNodes);
    await installation.untilDevicesProceed();
    await shutDown(...firstNodes);
    assert.equal(installation.sentCount, sentCount);

    configure(false);
    await start(...firstNodes);
    await checkHealthy();
  });
});

describe('the reference installation, on small disks', function smallDisks() {
  before(function findMounts() {
    if (process.env['SCALEBUS_LONG'] !== '1') skipBecause(this, 'it needs a cluster of its own; set SCALEBUS_LONG=1');
    if (process.platform !== 'linux' || process.getuid?.() !== 0) skipBecause(this, 'its mounts need root on Linux');
    skipWithout(this, ['unshare', '--mount', 'mount', '-t', 'tmpfs', 'disk', tmpdir()]);
  });
  useInstallation(this);

  it('reports full disks, and recovers through a lower retention without losing acknowledged data', async () => {
    machines.diskMebibytes = 128;
    await installation.start('current');
    await installation.untilDevicesProceed();
    await checkNoFindings(installation);
    await fillDisks(installation);
    await checkHealthy();
  });
});
