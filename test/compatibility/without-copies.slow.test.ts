/** The steps of docs/reference/upgrading.md for data directories that the previous release has written without the option `copies`. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { firstValueFrom } from 'rxjs';
import type { ClusterNode, NodeOptions } from '../../src/index.ts';
import type { RoleInfo } from '../../src/state/placement/api.ts';
import { placementOf } from '../../src/state/placement/feature.ts';
import { eventually } from '../integration/process-fixture.ts';
import { skipBecause } from '../servers/needs.ts';
import { applyDocuments, type NodeName } from './plant.ts';
import { needRelease, previousRelease } from './previous-release.ts';
import { loadRelease, loadToday, type Product, quiet } from './product.ts';
import { Workshop } from './workshop.ts';

const handled = { level: 'handled' } as const;
const three = ['a', 'b', 'c'] as const;

describe(`the data directories of ${previousRelease.version} without the option copies`, function withoutCopies() {
  this.timeout(600_000);
  let old: Product;
  let today: Product;

  before(async function load() {
    needRelease(this);
    [old, today] = [await loadRelease(), await loadToday()];
  });

  it('need no step on a node that is alone', async () => {
    await using workshop = new Workshop(['a']);
    await workshop.open(old);
    await workshop.write();
    await restart(workshop, 'a', today);
    await workshop.write();
    await workshop.check('a');
  });

  it('stay unchanged if two nodes have no voter, and are upgraded with one', async () => {
    await using workshop = new Workshop(['a', 'b']);
    await workshop.open(old);
    await workshop.write();
    await workshop.stop('a');
    const files = hashFiles(workshop.directoryOf('a'));
    const line = new RegExp(
      `add \`registry: \\[${workshop.addresses.join(', ')}, HOST:PORT\\].* add \`registry: true\``,
    );
    await assert.rejects(workshop.start('a', today), { code: 'invalid-options', message: line });
    assert.deepEqual(hashFiles(workshop.directoryOf('a')), files);
    await workshop.start('a', old);
    await workshop.write();

    await restart(workshop, 'a', today, { registry: true });
    await workshop.write();
    await restart(workshop, 'b', today);
    await workshop.untilHealthy();
    await workshop.write();
    await workshop.check('b');
  });

  it('find a voter of the previous release that starts later', async () => {
    await using workshop = new Workshop(['a', 'b']);
    const waiting = Promise.withResolvers<void>();
    const logger = { ...quiet, warn: (text: string) => text.includes('start waits') && waiting.resolve() };
    const starting = workshop.start('b', today, { logger });
    await Promise.race([waiting.promise, starting]);
    await Promise.all([starting, workshop.start('a', old, { registry: true, copies: 1 })]);
    await workshop.node('b').registry.put('/color', 'red');
  });

  it('get three voters from the previous release, and then three replicas in a rolling upgrade', async () => {
    await using workshop = new Workshop(three);
    const options = { registry: { voters: workshop.addresses } };
    await workshop.open(old);
    await workshop.write();
    for (const name of three) await restart(workshop, name, old, options);
    await writeWithRegistry(workshop.node('a'));
    await workshop.write();
    for (const name of three) {
      await restart(workshop, name, today, options);
      await workshop.write();
    }
    await checkReplicas(workshop);
    await checkWithRegistry(workshop, workshop.node('b'));
  });

  it('keep the only broker of three voters serving, and give its sessions replicas', async () => {
    await using workshop = new Workshop(three, ['a']);
    const options = { registry: { voters: workshop.addresses } };
    await workshop.open(old, options);
    await workshop.write();
    for (const name of three) {
      await workshop.stop(name);
      await workshop.start(name, today, options);
      await workshop.write();
    }
    await workshop.untilHealthy();
    const findSessions = async (): Promise<RoleInfo | undefined> =>
      (await placementOf(workshop.node('a'))).info().find(({ role }) => role === 'mqtt');
    await eventually('the sessions are strict', async () => (await findSessions())?.kept.strict === true, 90_000);
    await workshop.drain('b');
    await workshop.check('a');
  });

  it('lose nothing if three nodes get their voters only with the upgrade', async function late() {
    if (process.env['SCALEBUS_LONG'] !== '1') skipBecause(this, 'it needs a cluster of its own; set SCALEBUS_LONG=1');
    await using workshop = new Workshop(three);
    await workshop.open(old);
    await workshop.write();
    for (const name of three) await restart(workshop, name, today, { registry: { voters: workshop.addresses } });
    await workshop.write();
    await checkReplicas(workshop);
  });
});

/** Only three nodes can hand their data over, so the others just stop. */
async function restart(workshop: Workshop, name: NodeName, product: Product, options?: NodeOptions): Promise<void> {
  await (workshop.addresses.length === 3 ? workshop.drain(name) : workshop.stop(name));
  await workshop.start(name, product, options);
}

/** All data is still there without the node that has led most streams. */
async function checkReplicas(workshop: Workshop): Promise<void> {
  const isReplicated = async (): Promise<boolean> =>
    (await workshop.node('b').streams.list()).every(
      ({ definition, copyNodes }) => definition.strict === true && copyNodes?.length === 2,
    );
  await eventually('each stream is strict, and has two followers', isReplicated, 90_000);
  await workshop.untilHealthy();
  await workshop.stop('a');
  await workshop.check('b');
}

async function writeWithRegistry(node: ClusterNode): Promise<void> {
  const hasLeader = (): Promise<boolean> =>
    node.registry.put('/color', 'red').then(
      () => true,
      () => false,
    );
  await eventually('the voters have formed their registry', hasLeader, 90_000);
  await applyDocuments(node, [
    "{ kind: bridge, name: cloud, server: 'kept://cloud', forwards: [/cloud/**] }",
    "{ kind: rule, name: rise, from: '/level/{tank}', each: tank, where: previous != null, select: { by: value - previous }, to: '/rise/{key}' }",
  ]);
  await node.bus.publishConfirmed('/level/t1', 10, handled);
  await node.bridges.pause('cloud');
  await node.bridges.send('cloud', '/cloud/up', 'queued');
  await node.jobs.start('report', { id: 'monday', input: 'waiting' });
}

async function checkWithRegistry({ delivered }: Workshop, node: ClusterNode): Promise<void> {
  assert.equal((await node.registry.get('/color'))?.value, 'red');
  const rise = firstValueFrom(node.bus.observe('/rise/t1'));
  await node.bus.publishConfirmed('/level/t1', 17, handled);
  assert.deepEqual((await rise).value, { by: 7 });
  await node.bridges.resume('cloud');
  await eventually('the bridge delivers its queue', () => delivered.includes('queued'), 90_000);
  await node.jobs.define('report', {}, ({ input }) => input);
  assert.equal((await node.jobs.wait('report', 'monday')).result, 'waiting');
}

function hashFiles(directory: string): Readonly<Record<string, string>> {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const paths = files.map(({ parentPath, name }) => join(parentPath, name));
  return Object.fromEntries(paths.map((path) => [path, hash('sha256', readFileSync(path))]));
}
