import assert from 'node:assert/strict';
import { silentLogger } from '../../src/base/logger.ts';
import { type DirectoryUser, isCloneOf } from '../../src/host/directory-identity.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { readinessOf } from '../../src/host/readiness.ts';
import type { ClusterNode } from '../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../src/node/options/node-options.ts';
import { SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';

const alone: NodeOptions = { data: '/data', registry: true };
const refusal = {
  code: 'invalid-options',
  message: /is a copy of that of node a.*data that the other lacks.*move this directory aside/,
};

/** A node `a` has stored a key in its own registry and stopped. The other machines have a copy of its disk. */
async function cloneDisk(machines: readonly string[]): Promise<SimCluster> {
  const cluster = new SimCluster(1, machines);
  const original = await cluster.settle(cluster.start('a', alone));
  await cluster.settle(original.registry.put('/key', 'kept'));
  await cluster.settle(cluster.stop('a'));
  for (const name of machines.slice(1)) cluster.disk(name).restore(cluster.disk('a').backUp());
  return cluster;
}

function start(cluster: SimCluster, machine: string, options: NodeOptions = alone): Promise<ClusterNode> {
  return cluster.settle(cluster.start(machine, options));
}

async function assertServes(cluster: SimCluster, node: ClusterNode): Promise<void> {
  await cluster.until(() => readinessOf(node).isReady);
  assert.equal((await cluster.settle(node.registry.get('/key')))?.value, 'kept');
  await cluster.settle(node.registry.put('/other', 'new'));
}

describe('a node on a copy of a data directory', () => {
  it('does not start beside the original, nor later while the original is down', async () => {
    const cluster = await cloneDisk(['a', 'b']);
    const original = await start(cluster, 'a');
    await assert.rejects(start(cluster, 'b'), refusal);
    await assertServes(cluster, original);
    await cluster.settle(cluster.stop('a'));
    await assert.rejects(start(cluster, 'b'), refusal);
  });

  it('stops when the original starts after it, and logs what to do', async () => {
    const cluster = await cloneDisk(['a', 'b']);
    const errors: string[] = [];
    const logger = { ...silentLogger, error: (text: string) => void errors.push(text) };
    const clone = await start(cluster, 'b', { ...alone, logger });
    await cluster.pass(10_000);
    const original = await start(cluster, 'a');
    await cluster.until(() => clone.state === 'stopped');
    assert.match(errors.join('\n'), refusal.message);
    await assertServes(cluster, original);
  });

  it('is refused if the disk was copied while the original ran, as for a virtual machine', async () => {
    const cluster = await cloneDisk(['a', 'b']);
    const original = await start(cluster, 'a');
    await cluster.pass(2000);
    cluster.disk('b').restore(cluster.disk('a').backUp());
    await assert.rejects(start(cluster, 'b', { ...alone, name: 'a' }), {
      code: 'name-taken',
      message: /move the copy aside/,
    });
    await assert.rejects(start(cluster, 'b'), refusal);
    await assertServes(cluster, original);
  });

  it('joins with an empty directory', async () => {
    const cluster = await cloneDisk(['a', 'b']);
    await start(cluster, 'a');
    await assert.rejects(start(cluster, 'b'), refusal);
    cluster.disk('b').erase();
    await assertServes(cluster, await start(cluster, 'b'));
  });

  it('replaces the original when it gets its name', async () => {
    const cluster = await cloneDisk(['a', 'b']);
    await start(cluster, 'a');
    await assert.rejects(start(cluster, 'b'), refusal);
    await cluster.settle(cluster.stop('a'));
    await assertServes(cluster, await start(cluster, 'b', { ...alone, name: 'a' }));
  });

  for (const name of ['a', 'b']) {
    it(`does not start as ${name} if its options name the address of the original as another voter`, async () => {
      const cluster = await cloneDisk(['a', 'b', 'c']);
      const options = { ...withReplication(['a', 'b', 'c']), name };
      await assert.rejects(start(cluster, 'b', options), { message: /voter at a:7700.*move it aside/ });
    });
  }

  it('does not serve before the original has started, if a single node grows to three @slow', async () => {
    const cluster = await cloneDisk(['a', 'b', 'c', 'd']);
    const options = { ...withReplication(['b', 'c', 'd']), seeds: ['b:7700', 'c:7700', 'd:7700'] };
    const clone = await start(cluster, 'c', options);
    await assert.rejects(start(cluster, 'd', options), { message: /is a copy of that of node c/ });
    await cluster.pass(10_000);
    assert.equal(readinessOf(clone).isReady, false);
    await assert.rejects(cluster.settle(clone.registry.put('/key', 'split')));
    const original = await start(cluster, 'b', { ...options, name: 'a' });
    await cluster.until(() => clone.state === 'stopped');
    for (const name of ['c', 'd']) {
      cluster.disk(name).erase();
      await start(cluster, name, options);
    }
    await assertServes(cluster, original);
  });

  it('does not take the other processes of its machine for the other voters @slow', async () => {
    const cluster = await cloneDisk(['a', 'b', 'c', 'd', 'e', 'f']);
    const options = { ...withReplication(['b', 'c', 'd']), seeds: ['c:7700'] };
    const clone = await start(cluster, 'c', options);
    for (const [machine, name] of Object.entries({ e: 'c.2', f: 'c.3' })) {
      cluster.disk(machine).erase();
      await start(cluster, machine, { ...options, name });
    }
    await cluster.pass(10_000);
    assert.equal(clone.members().length, 3);
    assert.equal(readinessOf(clone).isReady, false);
    await assert.rejects(cluster.settle(clone.registry.put('/key', 'split')));
  });

  it('stops when it has the directory of one of three voters, which returns @slow', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c', 'd']);
    const options = withReplication(['a', 'b', 'c']);
    await cluster.settle(Promise.all(['a', 'b', 'c'].map((name) => cluster.start(name, options))));
    await cluster.settle(cluster.node('a').registry.put('/key', 'kept'));
    await cluster.settle(cluster.stop('a'));
    cluster.disk('d').restore(cluster.disk('a').backUp());
    const clone = await start(cluster, 'd', options);
    await cluster.pass(5000);
    const original = await start(cluster, 'a', options);
    await cluster.until(() => clone.state === 'stopped');
    await assertServes(cluster, original);
  });
});

describe('a node that has moved', () => {
  for (const name of ['a', 'b']) {
    it(`serves at its new address as ${name}`, async () => {
      const cluster = await cloneDisk(['a', 'b']);
      await assertServes(cluster, await start(cluster, 'b', { ...alone, name }));
    });
  }

  it('grows to three under a new name, once the other voters run @slow', async () => {
    const cluster = await cloneDisk(['a', 'b', 'c', 'd']);
    const options = { ...withReplication(['b', 'c', 'd']), seeds: ['b:7700'] };
    const moved = await start(cluster, 'b', options);
    for (const name of ['c', 'd']) {
      cluster.disk(name).erase();
      await start(cluster, name, options);
    }
    await assertServes(cluster, moved);
  });

  it('stops with the error of its voter, if that cannot start after the wait @slow', async () => {
    const cluster = await cloneDisk(['a', 'b', 'c', 'd']);
    const options = { ...withReplication(['b', 'c', 'd']), seeds: ['b:7700'] };
    const errors: string[] = [];
    const logger = { ...silentLogger, error: (text: string) => void errors.push(text) };
    const moved = await start(cluster, 'b', { ...options, logger });
    await cluster.settle(hostOf(moved).storage?.logs.remove('registry-0') ?? assert.fail());
    for (const name of ['c', 'd']) cluster.disk(name).erase();
    const others = Promise.all(['c', 'd'].map((name) => cluster.start(name, options)));
    await cluster.until(() => {
      assert.equal(readinessOf(moved).isReady, false);
      return moved.state === 'stopped';
    });
    assert.equal(hostOf(moved).failure?.code, 'damaged');
    assert.match(errors.join('\n'), /this node stops, because the data of the only voter is corrupt/);
    await cluster.settle(others);
  });

  it('fails its start with the error of its voter, if the start waits for the registry @slow', async () => {
    const cluster = await cloneDisk(['a', 'b', 'c', 'd']);
    const options = { data: '/data', seeds: ['c:7700'], registry: { voters: ['b:7700', 'c:7700', 'd:7700'] } };
    const files = [...cluster.disk('b').backUp()].filter(([path]) => !path.includes('registry-0'));
    cluster.disk('b').restore(new Map(files));
    for (const name of ['c', 'd']) {
      cluster.disk(name).erase();
      await start(cluster, name, options);
    }
    const waiting = start(cluster, 'b', { ...options, registry: { ...options.registry, onUnreachable: 'wait' } });
    await assert.rejects(waiting, { code: 'damaged' });
  });

  it('keeps its newer data by following the advice, if its old machine starts again and stops it', async () => {
    const cluster = await cloneDisk(['a', 'b']);
    const moved = await start(cluster, 'b');
    await cluster.settle(moved.registry.put('/newer', 'kept'));
    await start(cluster, 'a');
    await cluster.until(() => moved.state === 'stopped');
    await assert.rejects(start(cluster, 'b'), { message: /If a has moved here.*stop a for good.*with the name a/ });
    await cluster.settle(cluster.stop('a'));
    const resumed = await start(cluster, 'b', { ...alone, name: 'a' });
    assert.equal((await cluster.settle(resumed.registry.get('/newer')))?.value, 'kept');
  });

  it('is sent back to its former address, if it is the only voter and the options give that to another', async () => {
    const cluster = await cloneDisk(['a']);
    const options = { ...alone, registry: { voters: ['a:7700', 'a:7701', 'a:7702'] } };
    await assert.rejects(start(cluster, 'a', { ...options, port: 7701 }), { message: /start it at a:7700 again/ });
    await assertServes(cluster, await start(cluster, 'a', options));
  });

  it('outlasts the directory that it has left behind hours ago, although that has the old name @slow', async () => {
    const cluster = await cloneDisk(['a', 'b']);
    const moved = await start(cluster, 'b');
    await cluster.pass(2 * 3_600_000 + 1000);
    await assert.rejects(start(cluster, 'a'), { message: /is a copy of that of node b/ });
    await assertServes(cluster, moved);
  });
});

describe('two users of one directory identity', () => {
  it('agree on exactly one clone', () => {
    const users = [0, 1, 2].flatMap((usedHours) =>
      [0, 1].flatMap((renames) => [1, 2].map((epoch) => ({ id: 'same', usedHours, renames, epoch }))),
    );
    for (const left of users) {
      for (const right of users) {
        const [a, b]: [DirectoryUser, DirectoryUser] = [
          { ...left, name: 'a' },
          { ...right, name: 'b' },
        ];
        assert.notEqual(isCloneOf(a, b), isCloneOf(b, a));
        assert.equal(isCloneOf(a, { ...b, id: 'other' }), false);
      }
    }
  });
});
