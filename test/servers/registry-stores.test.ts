import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { filter, firstValueFrom, lastValueFrom, take, toArray } from 'rxjs';
import { type ClusterNode, createNode, defineObject, type Registry, type RegistryOptions } from '../../src/index.ts';
import { checkRegistry } from '../../src/testing/index.ts';
import { stringify } from 'yaml';
import { quickJava } from '../../bench/harness/java-flags.ts';
import {
  findMissingStore,
  startStore,
  storeOptions,
  type StoreServer,
  type StoreType,
} from '../../bench/harness/store-servers.ts';
import { must } from '../../src/base/assert.ts';
import { retryUntilAborted } from '../../src/state/registry/client/retry-until-aborted.ts';
import { NodeClock } from '../../src/io/nodejs/node-clock.ts';
import { resolveRegistry } from '../../src/state/registry/options.ts';
import { storeTypes } from '../../src/state/registry/store-options.ts';
import { builtEntryUrl } from '../integration/built-package.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { CutProxy } from './cut-proxy.ts';
import { skipBecause } from './needs.ts';
import { writeFormat1 } from './store-format-1.ts';

const nodes: ClusterNode[] = [];
let namespaces = 0;

async function startNode(options: RegistryOptions, seeds: string[] = []): Promise<ClusterNode> {
  const registry = { onUnreachable: 'fail', timeoutMs: 60_000, sessionMs: 30_000, ...options } as const;
  const node = createNode({ name: `node${nodes.length}`, port: 0, seeds, joinTimeoutMs, logger: false, registry });
  nodes.push(node);
  await node.start();
  return node;
}

const connect = async (options: RegistryOptions): Promise<Registry> => (await startNode(options)).registry;
const fresh = (type: StoreType, ports: number[]): RegistryOptions =>
  storeOptions(type, ports, `test${(namespaces += 1)}`);
const stopNodes = (): Promise<unknown> => Promise.all(nodes.splice(0).map((node) => node.stop()));

for (const type of storeTypes) {
  describe(`the registry in ${type}`, function inStore() {
    this.timeout(600_000);
    const isSql = type === 'mysql' || type === 'postgresql';
    let servers: StoreServer[] = [];
    const server = (): StoreServer => must(servers[0], 'a server');
    const empty = (more: object = {}): RegistryOptions => ({
      [type]: { ...fresh(type, [server().port])[type], ...more },
    });

    before(async function start() {
      const missing = findMissingStore(type);
      if (missing !== undefined) skipBecause(this, missing);
      servers = await startStore(type, 1, quickJava);
    });
    afterEach(stopNodes);
    after(() => Promise.all(servers.map((one) => one.remove())));

    checkRegistry({ describe, it }, `registry/external/${type}`, async () => {
      const proxy = new CutProxy();
      const provider = must(resolveRegistry(fresh(type, [await proxy.listen(server().port)])).backend, 'a store');
      const faults = [
        { begin: () => server().signal('SIGSTOP'), end: () => server().signal('SIGCONT') },
        { begin: () => server().kill(), end: () => server().start() },
        { begin: () => proxy.cut(), end: () => proxy.heal() },
      ];
      return { provider, sessionMs: 2000, faults, close: () => proxy.close() };
    });

    it('reports 4,000 commits of 8 writers in order, without a gap', async () => {
      const options = empty();
      const writers = await Promise.all(Array.from({ length: 8 }, () => connect(options)));
      // The more often the reader looks, the sooner it would see a commit before an earlier one.
      const reader = await connect(isSql ? { [type]: { ...options[type], pollMs: 1 } } : options);
      const { revision: afterRevision } = await reader.list('/');
      const events = lastValueFrom(reader.watch('/feed', { afterRevision }).pipe(take(4000), toArray()));
      const revisions: number[] = [];
      // On MariaDB each commit is its own transaction. The other stores get five at once, to save time.
      const loops = type === 'mysql' ? writers : writers.flatMap((writer) => Array.from({ length: 5 }, () => writer));
      const writing = loops.map(async (writer, index) => {
        for (let count = 0; count < 4000 / loops.length; count += 1) {
          revisions.push(await writer.put(`/feed/${index}`, `${count}`));
        }
      });
      const [seen] = await Promise.all([events, ...writing]);
      assert.deepEqual(
        seen.map(({ revision }) => revision),
        revisions.toSorted((left, right) => left - right),
      );
      assert.deepEqual(
        await (await connect(options)).list('/feed').then(({ entries }) => entries),
        (await reader.list('/feed')).entries,
      );
    });

    it('fails a watch whose changes were compacted', async () => {
      const options = empty();
      const registry = await connect(options);
      const afterRevision = await registry.put('/a', '');
      const [rounds, atOnce] = { zookeeper: [600, 1], etcd: [3, 1], mysql: [12, 1000], postgresql: [12, 1000] }[
        type
      ] as [number, number];
      for (let round = 0; round < rounds; round += 1) {
        await Promise.all(Array.from({ length: atOnce }, () => registry.put('/a', '')));
      }
      const body = JSON.stringify({ revision: afterRevision + 2 });
      if (type === 'etcd') await fetch(`http://127.0.0.1:${server().port}/v3/kv/compaction`, { method: 'POST', body });
      await assert.rejects(firstValueFrom(registry.watch('/a', { afterRevision })), { code: 'compacted' });
    });

    it('accepts a large commit, or says which limit of the server to raise', async () => {
      const registry = await connect(empty());
      const value = 'x'.repeat(400_000);
      await registry.put('/large', value);
      const commit = registry.commit({
        writes: Array.from({ length: 15 }, (_, index) => ({ type: 'put', path: `/k/${index}`, value })),
      });
      if (isSql) assert.ok((await commit).committed);
      else await assert.rejects(commit, { code: 'too-large', message: /raise/ });
      assert.ok((await registry.get('/large'))?.value === value);
    });

    it('restores the keys of a process that was paused beyond its session, and rejects its old token', async () => {
      // A build blocks this process, so no session must be open yet.
      const entryUrl = builtEntryUrl();
      const options = empty();
      const registry = await connect(options);
      const folder = mkdtempSync(join(tmpdir(), 'scalebus-'));
      const file = join(folder, 'application.yaml');
      writeFileSync(
        file,
        stringify({ server: { port: 8080 }, registry: { type, ...options, 'session-timeout': '2s' } }),
      );
      const holder = fork(join(import.meta.dirname, 'paused-holder.ts'), [file, entryUrl]);
      const workers = (count: number): Promise<unknown> =>
        firstValueFrom(
          registry
            .watch('/workers')
            .pipe(filter((event) => event.type === 'changes' || event.entries.length === count)),
        );
      try {
        const [token] = await once(holder, 'message');
        assert.ok((await registry.lock('job')).token > token);
        await workers(0);
        holder.kill('SIGCONT');
        assert.deepEqual((await once(holder, 'message'))[0], { isHeld: false, write: 'conflict' });
        await workers(1);
      } finally {
        holder.kill('SIGKILL');
        rmSync(folder, { recursive: true });
      }
    });

    it('names a wrong password as the cause, without showing it', async () => {
      const port = type === 'etcd' ? await startEtcdWithLogin(servers) : server().port;
      const right = { ...fresh(type, [port])[type], username: type === 'etcd' ? 'root' : 'shop', password: 123_456 };
      const registry = await connect({ [type]: right });
      const afterRevision = await registry.put('/a', '1');
      await registry.put('/a', '2');
      assert.equal((await firstValueFrom(registry.watch('/a', { afterRevision }))).type, 'changes');
      const wrong = await connect({ [type]: { ...right, password: 'guess' }, onUnreachable: 'continue' });
      await assert.rejects(wrong.session(), { message: /^(?!.*guess).*password/ });
    });

    it('supports resources, jobs and strict objects', async () => {
      const options = empty();
      const one = await startNode(options);
      const two = await startNode(options, [one.address]);
      const documents = Array.from({ length: 500 }, (_, index) => `kind: config\nname: c${index}\nvalue: ${index}`);
      const reports = await one.resources.wait(
        (await one.resources.apply([{ file: 'all.yaml', text: documents.join('\n---\n') }])).revision,
        60_000,
      );
      assert.deepEqual(
        reports.map(({ state }) => state),
        ['ready', 'ready'],
      );
      assert.equal((await two.resources.get()).length, 500);
      await one.jobs.define('invoice', {}, ({ id }) => `paid ${id}`);
      await two.jobs.start('invoice', { id: '17' });
      assert.equal((await two.jobs.wait('invoice', '17')).result, 'paid 17');
      const account = defineObject('account', {
        strict: true,
        state: { cents: 0 },
        methods: { add: ({ state }, cents: number) => (state.cents += cents) },
      });
      await Promise.all([one, two].map((node) => node.objects.define(account)));
      for (const [index, { objects }] of [one, two].entries()) {
        assert.equal(await objects.get(account, 'ada').add(1, { timeoutMs: 60_000 }), index + 1);
      }
    });

    it('opens data of format 1', async () => {
      await connect(empty());
      await writeFormat1(type, server().port);
      const registry = await connect(empty({ namespace: 'old' }));
      const { value, revision } = must(await registry.get('/a/b'), 'the key');
      assert.equal(value, 'one');
      assert.ok((await registry.put('/a/b', 'two', { ifRevision: revision })) > revision);
    });

    if (type === 'etcd') {
      it("waits for a program that holds etcd's own lock", async () => {
        const registry = await connect(empty({ namespace: 'shop' }));
        const post = async (path: string, body: unknown): Promise<unknown> =>
          (
            await fetch(`http://127.0.0.1:${server().port}/v3/${path}`, { method: 'POST', body: JSON.stringify(body) })
          ).json();
        await post('lease/grant', { ID: 7, TTL: 600 });
        await post('lock/lock', { name: btoa('/shop/locks/job'), lease: 7 });
        await assert.rejects(registry.lock('job', { waitMs: 0 }), { code: 'deadline-exceeded' });
        await post('lease/revoke', { ID: 7 });
        assert.ok((await registry.lock('job', { waitMs: 0 })).isHeld);
      });
    }

    if (isSql) return;
    it('keeps a lock when the connected server of three is killed', async () => {
      const three = await startStore(type, 3, quickJava);
      try {
        const ports = three.map(({ port }) => port);
        for (const port of ports) await (await startNode(fresh(type, [port]))).stop();
        const registry = await connect({ ...fresh(type, ports), heartbeatMs: 100 });
        const lock = await registry.lock('job');
        const written = firstValueFrom(registry.watch('/after', { afterRevision: lock.token }));
        await three[0]?.kill();
        await retryUntilAborted(new NodeClock(), lock.lost, () => registry.put('/after', '', { lock }));
        await written;
        assert.ok(lock.isHeld);
      } finally {
        await stopNodes();
        await Promise.all(three.map((one) => one.remove()));
      }
    });
  });
}

async function startEtcdWithLogin(servers: StoreServer[]): Promise<number> {
  const server = must((await startStore('etcd'))[0], 'a server');
  servers.push(server);
  await (await startNode(fresh('etcd', [server.port]))).stop();
  const steps = {
    'user/add': { name: 'root', password: '123456' },
    'role/add': { name: 'root' },
    'user/grant': { user: 'root', role: 'root' },
    enable: {},
  };
  for (const [path, body] of Object.entries(steps)) {
    assert.ok(
      (await fetch(`http://127.0.0.1:${server.port}/v3/auth/${path}`, { method: 'POST', body: JSON.stringify(body) }))
        .ok,
    );
  }
  return server.port;
}
