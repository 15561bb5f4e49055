import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { findOpening } from '../../../../src/host/readiness.ts';
import {
  ClusterError,
  type ClusterNode,
  createNode,
  type NodeOptions,
  ProcessMetrics,
  type RegistryEvent,
} from '../../../../src/index.ts';
import { fetchStatus, awaitStatus } from '../../../../src/state/registry/embedded/fetch-status.ts';
import { SimCluster } from '../../../../src/testing/index.ts';
import { startVoters } from './voter-cluster.ts';

function waitUntilLost({ registry }: ClusterNode): Promise<void> {
  return new Promise((resolve) => void registry.state$.subscribe((state) => state === 'lost' && resolve()));
}

describe('registry/embedded: whole nodes', function nodes() {
  this.timeout(120_000);

  it('grants the lock of an unresponsive node to the next waiter after about 10 seconds', async () => {
    const cluster = new SimCluster(1, ['voter', 'holder']);
    const voter = await cluster.settle(cluster.start('voter', { registry: true }));
    const holder = await cluster.settle(cluster.start('holder'));
    await cluster.settle(holder.registry.lock('job'));
    const startMs = cluster.simulator.now();
    cluster.kill('holder', 'silent');
    await cluster.settle(voter.registry.lock('job'));
    const waitedMs = cluster.simulator.now() - startMs;
    assert.ok(waitedMs > 8000 && waitedMs < 12_000, `${waitedMs} ms`);
  });

  it('says what to add without a voter, and finds a voter that starts later', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c']);
    const { registry } = await cluster.settle(cluster.start('a'));
    await assert.rejects(cluster.settle(registry.lock('job')), /not-found.*--registry/);
    await cluster.settle(cluster.start('b', { registry: true }));
    await cluster.until(() => registry.state === 'connected');
    await cluster.settle(registry.put('/k', 'one registry'));
    const second = await cluster.settle(cluster.start('c', { registry: true }));
    assert.equal((await cluster.settle(second.registry.get('/k')))?.value, 'one registry');
  });

  it('works without gossip, and with voters that are named by another address @slow', async () => {
    const cluster = new SimCluster(1, []);
    const registry = { voters: ['a:7700', 'b:7700', 'c:7700'] };
    const warnings: string[] = [];
    const logger = {
      ...silentLogger,
      warn: (_text: string, fields?: object) => void warnings.push(JSON.stringify(fields)),
    };
    const start = (name: string) =>
      cluster.settle(cluster.start(name, { seeds: [], advertise: `other-${name}:1`, data: 'data', registry, logger }));
    const [a, b] = [await start('a'), await start('b')];
    await assert.rejects(cluster.settle(a.registry.put('/k', '')), /quorum-lost.*first start needs all.*too slow/);
    await cluster.until(() => warnings.some((fields) => fields.includes('"missing":["c:7700"]')));
    await start('c');
    await cluster.until(() => b.registry.state === 'connected');
    assert.equal(b.members().length, 1);
  });

  for (const survivor of ['v0', 'v2']) {
    it(`fails calls without a majority after an election timeout, then immediately (${survivor} survives) @slow`, async () => {
      const { cluster, names, options } = await startVoters(3);
      const { simulator } = cluster;
      const { registry, bus } = await cluster.settle(cluster.start('client'));
      await cluster.settle(registry.put('/k', 'old'));
      await cluster.pass(2000);
      for (const name of names) if (name !== survivor) cluster.kill(name, 'reset');
      await assert.rejects(cluster.settle(registry.get('/k'), 2500), { code: 'quorum-lost' });
      const before = simulator.now();
      await assert.rejects(cluster.settle(registry.put('/k', 'new')), { code: 'quorum-lost' });
      assert.ok(simulator.now() - before < 5);
      cluster.kill(survivor, 'reset');
      const node = await cluster.settle(cluster.start(survivor, options));
      node.bus.respond('/ping', () => 'pong');
      await cluster.pass(3000);
      assert.equal((await cluster.settle(registry.get('/k', { stale: true })))?.value, 'old');
      assert.equal((await cluster.settle(bus.request('/ping', 1))).value, 'pong');
    });
  }

  it('reports slow voters as a possible cause when all are running and there is no leader @slow', async () => {
    const { cluster, names } = await startVoters(3);
    const { registry } = await cluster.settle(cluster.start('client'));
    await cluster.settle(registry.put('/k', 'old'));
    for (const name of names) cluster.network.machine(name).loop.pause(10_000);
    await cluster.pass(3000);
    await assert.rejects(cluster.settle(registry.get('/k')), /quorum-lost.*are down.*too slow.*CPU.*disks/);
  });

  it('reports its states, re-registers after a lost session, or stops if onLost says so', async () => {
    const { cluster, options } = await startVoters(1);
    const metrics = new ProcessMetrics();
    const waiting = await cluster.settle(
      cluster.start('w', { metrics, tags: { zone: 'a' }, registry: { register: 'worker' } }),
    );
    const stopping = await cluster.settle(cluster.start('s', { registry: { onLost: 'stop' } }));
    await cluster.until(() => stopping.registry.state === 'connected');
    const states: string[] = [];
    waiting.registry.state$.subscribe((state) => void states.push(state));
    cluster.kill('v0', 'reset');
    await cluster.until(() => stopping.state === 'stopped' && waiting.registry.state === 'lost');
    assert.match(waiting.metricsText(), /scalebus_registry_state\{state="lost"\} 1/);
    await cluster.settle(cluster.start('v0', options));
    await cluster.until(() => states.length === 4);
    assert.deepEqual(states, ['connected', 'suspended', 'lost', 'reconnected']);
    const instances = await cluster.settle(waiting.registry.instances('worker'));
    assert.deepEqual(
      instances.map(({ node, port, facts }) => [node, port, facts]),
      [['w', 7700, { zone: 'a' }]],
    );
  });

  it('hands the leadership over in a rolling restart, so that no write waits for an election @slow', async () => {
    const { cluster, names, options } = await startVoters(3);
    const { registry } = await cluster.settle(cluster.start('client'));
    const written: unknown[] = [];
    registry.watch('/k').subscribe((event) => {
      if (event.type === 'changes') written.push(...event.changes);
    });
    await cluster.pass(1000);
    for (const name of names) {
      await cluster.settle(cluster.stop(name));
      await cluster.settle(registry.put('/k', name), 300);
      await cluster.settle(cluster.start(name, options));
      await cluster.pass(1000);
    }
    assert.equal(written.length, 3);
  });

  it('lets writes wait through a handover that takes longer than an election timeout', async () => {
    const { cluster, names, voters, guest } = await startVoters(3);
    const { registry } = await cluster.settle(cluster.start('client'));
    const states = await cluster.settle(Promise.all(voters.map((address) => fetchStatus(guest, address))));
    const leader = names.find((_, at) => readField(states[at], 'role') === 'leader') ?? '';
    // This voter falls behind, so the third one is the successor. The votes for it wait for the disks.
    const resumes = [cluster.disk(names.find((name) => name !== leader) ?? '').hang()];
    await cluster.settle(registry.put('/k', ''));
    resumes.push(cluster.disk(leader).hang());
    const { parts } = cluster.node(leader);
    parts.onStop('slow', () => sleep(parts.clock, 8000));
    const stopping = cluster.stop(leader);
    const writes: Promise<string>[] = [];
    for (let index = 0; index < 8; index += 1) {
      await cluster.pass(450);
      writes.push(registry.put('/k', '').then(() => 'written', String));
    }
    for (const resume of resumes) resume();
    assert.deepEqual(new Set(await cluster.settle(Promise.all(writes))), new Set(['written']));
    await cluster.settle(stopping);
  });

  it('fails a write at its deadline if the voters respond but cannot elect, and later writes immediately', async () => {
    const { cluster, names, voters } = await startVoters(3);
    // A member would relay the links between the voters.
    const { registry } = await cluster.settle(cluster.start('client', { seeds: [], registry: { voters } }));
    await cluster.settle(registry.put('/k', ''));
    const measureFailure = async (): Promise<number> => {
      const startMs = cluster.simulator.now();
      const message = /\] a majority of the voters answers, but no leader does.*network between them$/;
      await assert.rejects(cluster.settle(registry.put('/k', '')), { code: 'quorum-lost', message });
      return Math.round((cluster.simulator.now() - startMs) / 1000);
    };
    for (const from of names) for (const to of names) if (from !== to) cluster.network.faults.cut(from, to);
    await cluster.pass(3000);
    assert.equal(await measureFailure(), 5);
    await cluster.pass(3000);
    assert.equal(await measureFailure(), 0);
  });

  it('removes a voter while another one is paused, and reports a voter that stays unresponsive', async () => {
    const { cluster, names, voters, guest } = await startVoters(5);
    const operator = guest.createBackend(voters, 10_000);
    const states = await cluster.settle(Promise.all(voters.map((address) => fetchStatus(guest, address))));
    const followers = names.filter((_, at) => readField(states[at], 'role') === 'follower');
    const [first = '', second = '', third = ''] = followers;
    for (const name of [first, second]) cluster.network.machine(name).loop.pause(3000);
    await cluster.pass(1500);
    await cluster.settle(operator.changeVoters('remove', `${third}:7700`));
    cluster.kill(first, 'reset');
    await cluster.settle(operator.changeVoters('add', `${third}:7700`));
    cluster.kill(second, 'reset');
    await cluster.pass(1500);
    await assert.rejects(cluster.settle(operator.changeVoters('remove', `${third}:7700`)), {
      code: 'rejected',
      message: new RegExp(`no majority, because the leader gets no answer from ${first}:7700, ${second}:7700`),
    });
  });

  it('removes its leader, although the next leader has no response from a slow voter yet', async () => {
    const { cluster, names, voters, guest } = await startVoters(3);
    const operator = guest.createBackend(voters, 10_000);
    const states = await cluster.settle(Promise.all(voters.map((address) => fetchStatus(guest, address))));
    const leader = names.find((_, at) => readField(states[at], 'role') === 'leader');
    cluster.network.machine(names.find((name) => name !== leader) ?? '').loop.pause(900);
    await cluster.pass(400);
    await cluster.settle(operator.changeVoters('remove', `${leader}:7700`));
  });

  it('does not warn of a session that ends while its node stops', async () => {
    const lines: string[] = [];
    const note = (text: string): void => void lines.push(text);
    const logger = { ...silentLogger, warn: note, error: note };
    // Without this option, the slow module would get a warning that names it.
    const { cluster, names } = await startVoters(3, { logger });
    const last = cluster.node('v2');
    last.parts.onStop('slow', () => waitUntilLost(last));
    await cluster.settle(Promise.all(names.map((name) => cluster.stop(name))));
    assert.deepEqual(lines, []);
  });

  it('is ready after its removal from the voters, although a previously removed voter still lists it', async () => {
    const { cluster, voters, options, guest } = await startVoters(3);
    const operator = guest.createBackend(voters, 20_000);
    for (const address of voters.slice(1)) await cluster.settle(operator.changeVoters('remove', address));
    cluster.kill('v2', 'reset');
    cluster.disk('v2').erase();
    const { startup } = await cluster.settle(cluster.start('v2', options));
    await cluster.pass(3000);
    assert.equal(findOpening(startup), undefined);
  });

  it('is not ready without its vote, although a voter that was removed earlier does not know it @slow', async () => {
    const { cluster, voters, options, guest } = await startVoters(3);
    const operator = guest.createBackend(voters, 20_000);
    await cluster.settle(operator.changeVoters('remove', 'v1:7700'));
    await cluster.settle(cluster.start('v3', options));
    await cluster.settle(operator.changeVoters('add', 'v3:7700'));
    for (const name of ['v2', 'v3']) cluster.kill(name, 'reset');
    cluster.disk('v3').erase();
    const { startup } = await cluster.settle(cluster.start('v3', options));
    await cluster.pass(3000);
    assert.equal(findOpening(startup), 'voter');
    await cluster.settle(cluster.start('v2', options));
    await cluster.until(() => findOpening(startup) === undefined);
  });

  it('moves to another voter with a large state, and rejects impossible changes @slow', async () => {
    const { cluster, voters, guest } = await startVoters(1);
    const operator = guest.createBackend(voters, 20_000);
    const change = (kind: 'add' | 'remove', name: string) =>
      cluster.settle(operator.changeVoters(kind, `${name}:7700`));
    const { registry } = await cluster.settle(cluster.start('plain'));
    for (let index = 0; index < 10; index += 1) {
      await cluster.settle(registry.put(`/k/${index}`, 'x'.repeat(0x10_0000)));
    }
    await cluster.settle(cluster.start('next', { data: 'data' }));
    await cluster.settle(cluster.start('foreign', { data: 'data', seeds: [], registry: true }));
    await assert.rejects(change('add', 'plain'), /needs a data directory/);
    await assert.rejects(change('add', 'foreign'), /another registry/);
    await assert.rejects(change('remove', 'v0'), /last voter/);
    await change('add', 'next');
    await change('remove', 'v0');
    await cluster.pass(1000);
    for (const name of ['v0', 'next']) cluster.kill(name, 'reset');
    await cluster.settle(cluster.start('next', { data: 'data' }));
    await cluster.pass(1000);
    assert.equal((await cluster.settle(registry.children('/k'))).length, 10);
  });

  it('fails a watch from a compacted revision, and sends other watches a new snapshot @slow', async () => {
    const { cluster } = await startVoters(1);
    const writer = cluster.node('v0').registry;
    const { registry } = await cluster.settle(cluster.start('client'));
    const events: RegistryEvent[] = [];
    const errors: unknown[] = [];
    registry.watch('/k').subscribe((event) => void events.push(event));
    registry
      .watch('/k', { afterRevision: 0 })
      .subscribe({ error: (error: ClusterError) => void errors.push(error.code) });
    await cluster.until(() => events.length === 1);
    cluster.network.faults.isolate('client');
    await cluster.pass(7000);
    await cluster.settle(Promise.all(Array.from({ length: 10_001 }, () => writer.put('/k', ''))));
    cluster.network.faults.heal();
    await cluster.until(() => events.length > 1 && errors.length > 0);
    assert.deepEqual(
      [events.map(({ type, revision }) => `${type} ${revision}`), errors],
      [['snapshot 0', 'snapshot 10001'], ['compacted']],
    );
  });

  it('closes a channel after a malformed message, and continues', async () => {
    const { cluster, guest } = await startVoters(1);
    let closed = 0;
    const listener = { message: () => assert.fail('an answer'), closed: () => void (closed += 1) };
    for (const kind of [1, 2, 3, 9]) guest.dial('v0:7700', listener).send(Uint8Array.of(kind, 200, 200));
    await cluster.until(() => closed === 4);
    const status = await cluster.settle(fetchStatus(guest, 'v0:7700'));
    assert.ok(!(status instanceof ClusterError) && status.role === 'leader');
  });

  it('lets a guest wait for a busy node for its full timeout, but not for a closed port', async () => {
    const { cluster, guest } = await startVoters(1);
    const ask = async (address: string, timeoutMs: number): Promise<[answers: boolean, seconds: number]> => {
      const before = guest.clock.now();
      const status = await cluster.settle(awaitStatus(guest, address, timeoutMs));
      return [!(status instanceof ClusterError), Math.round((guest.clock.now() - before) / 1000)];
    };
    assert.deepEqual(await ask('v0:9', 10_000), [false, 0]);
    cluster.network.machine('v0').loop.stall(13_000, 'timer');
    assert.deepEqual(await ask('v0:7700', 5000), [false, 6]);
    assert.deepEqual(await ask('v0:7700', 10_000), [true, 7]);
  });

  it('rejects invalid options', async () => {
    for (const registry of [
      'yes',
      null,
      [],
      { voters: ['a:1', 'b:1'] },
      { voters: ['a'] },
      { voter: [] },
      { sessionMs: 1 },
      { onLost: 'STOP' },
    ]) {
      assert.throws(
        () => createNode({ registry } as NodeOptions),
        { code: 'invalid-options' },
        JSON.stringify(registry),
      );
    }
    const cluster = new SimCluster(1, ['a']);
    await assert.rejects(
      cluster.settle(cluster.start('a', { registry: { voters: ['a:7700', 'b:1', 'c:1'] } })),
      /--data/,
    );
  });
});
