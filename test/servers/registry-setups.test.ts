import assert from 'node:assert/strict';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { quickJava } from '../../bench/harness/java-flags.ts';
import { freePort } from '../../bench/harness/ports.ts';
import { findMissingStore, type StoreServer } from '../../bench/harness/store-servers.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { NodeClock } from '../../src/io/nodejs/node-clock.ts';
import type { RegistryBackend, RegistryContext } from '../../src/state/registry/api/registry-backend.ts';
import { EtcdBackend } from '../../src/state/registry/external/etcd/etcd-backend.ts';
import { ZookeeperBackend } from '../../src/state/registry/external/zookeeper/zookeeper-backend.ts';
import { eventually } from '../integration/process-fixture.ts';
import { skipBecause } from './needs.ts';
import { startServer } from './small-server.ts';

const ends: (() => unknown)[] = [];
const warnings: string[] = [];
const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
const context: RegistryContext = { nodeName: 'a', clock: new NodeClock(), logger, timeoutMs: 20_000 };

function suite(type: 'etcd' | 'zookeeper', addTests: () => void): void {
  describe(`common setups of ${type}`, function setups() {
    this.timeout(120_000);
    before(function check() {
      const missing = findMissingStore(type);
      if (missing !== undefined) skipBecause(this, missing);
    });
    afterEach(async () => {
      for (const end of ends.splice(0).toReversed()) await end();
      warnings.length = 0;
    });
    addTests();
  });
}

function put(backend: RegistryBackend, path: string, value = ''): Promise<unknown> {
  return backend.commit({ writes: [{ type: 'put', path, value }] });
}

/** A server may need a moment after its port has opened. */
async function answers(call: () => Promise<unknown>, wanted: RegExp): Promise<void> {
  let last = '';
  const isWanted = async (): Promise<boolean> => wanted.test((last = await call().then(() => 'works', String)));
  await eventually(String(wanted), isWanted, 60_000).catch((cause: unknown) => {
    throw new Error(last, { cause });
  });
}

async function startEtcd(settings: object, flags?: readonly string[]): Promise<RegistryBackend> {
  const [port, peer] = [await freePort(), `http://127.0.0.1:${await freePort()}`];
  const url = `http://127.0.0.1:${port}`;
  const all = {
    name: 'one',
    'listen-client-urls': url,
    'advertise-client-urls': url,
    'listen-peer-urls': peer,
    'initial-advertise-peer-urls': peer,
    'initial-cluster': `one=${peer}`,
    ...settings,
  };
  const args =
    flags === undefined
      ? ['--config-file=etcd.yml']
      : [...flags, ...Object.entries(all).map((pair) => `--${pair.join('=')}`)];
  const server = await startServer(port, ['etcd', ...args], { 'etcd.yml': JSON.stringify(all) });
  const backend = new EtcdBackend(context, { servers: url });
  ends.push(
    () => server.remove(),
    () => backend.close(),
  );
  return backend;
}

async function startZookeeper(port: number, dataDir: string, ...flags: string[]): Promise<StoreServer> {
  const config = `tickTime=500\ndataDir=${dataDir}\nclientPort=${port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false`;
  const java = ['java', '-Xmx64m', ...quickJava, '-Dzookeeper.preAllocSize=64', ...flags];
  const main = ['-cp', '/usr/share/java/zookeeper.jar', 'org.apache.zookeeper.server.ZooKeeperServerMain', './zoo.cfg'];
  const server = await startServer(port, [...java, ...main], { 'zoo.cfg': config });
  ends.push(() => server.remove());
  return server;
}

function connectZookeeper(port: number, login: object = {}): RegistryBackend {
  const backend = new ZookeeperBackend(context, { servers: `127.0.0.1:${port}`, ...login });
  ends.push(() => backend.close());
  return backend;
}

suite('etcd', () => {
  it('names the setting that turns the gateway on', async () => {
    const backend = await startEtcd({ 'enable-grpc-gateway': false });
    await answers(() => put(backend, '/a'), /^.*\[unavailable\].*add enable-grpc-gateway: true/);
  });

  it('reports the revision to an idle watch, and says what to do when the quota is reached', async () => {
    const backend = await startEtcd({ 'quota-backend-bytes': 1_000_000 }, [
      '--experimental-watch-progress-notify-interval=200ms',
    ]);
    await answers(() => put(backend, '/other'), /works/);
    const seen: unknown[] = [];
    backend.follow('/quiet', 1, { changed: (...all) => seen.push(all), failed: (error) => seen.push(error) });
    await eventually('the watch hears of the revision', () => seen.length > 0);
    assert.deepEqual(seen[0], [(await backend.list('/', false)).revision, []]);
    await answers(() => put(backend, '/other', 'x'.repeat(400_000)), /space exceeded.*etcdctl compact/);
    assert.match(warnings.join(), /auto-compaction-retention/);
    assert.ok(seen.every(Array.isArray), 'the watch goes on');
  });
});

suite('zookeeper', () => {
  it('reports that SASL is not supported, and authenticates with the other scheme that it names', async () => {
    const port = await freePort();
    const sasl = '-Dzookeeper.authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider';
    const server = await startZookeeper(port, './data', sasl, '-Dzookeeper.sessionRequireClientSASLAuth=true');
    const backend = connectZookeeper(port, { username: 'shop', password: 'secret' });
    await answers(() => backend.openSession(10_000), /SASL is not supported/);
    await server.kill();
    await startZookeeper(
      port,
      './data',
      sasl,
      '-Dzookeeper.enforce.auth.enabled=true',
      '-Dzookeeper.enforce.auth.schemes=sasl,digest',
    );
    await answers(() => backend.openSession(10_000), /works/);
  });

  it('rejects a server that has lost data, also after others wrote to it, and resumes when the data is back', async () => {
    const [port, folder] = [await freePort(), mkdtempSync(join(tmpdir(), 'scalebus-'))];
    ends.push(() => rmSync(folder, { recursive: true }));
    let server = await startZookeeper(port, join(folder, 'full'));
    const restart = async (name: string): Promise<void> => {
      await server.kill();
      server = await startZookeeper(port, join(folder, name));
    };
    const old = connectZookeeper(port);
    await answers(() => put(old, '/a', 'early'), /works/);
    const session = await old.openSession(10_000);
    cpSync(join(folder, 'full'), join(folder, 'backup'), { recursive: true });
    for (let count = 0; count < 20; count += 1) await put(old, '/a', 'late');

    await restart('empty');
    await answers(() => put(old, '/a'), /lost data.*restart all nodes/);
    assert.match(warnings.join(), /restart all nodes/);
    const fresh = connectZookeeper(port);
    for (let count = 0; count < 50; count += 1) await put(fresh, '/b');
    await assert.rejects(put(old, '/a'), /lost data/);
    await fresh.close();

    await restart('full');
    await answers(() => put(old, '/c'), /works/);
    assert.equal((await old.get('/a', false))?.value, 'late');

    await restart('backup');
    await answers(() => put(old, '/a'), /older data.*: restart all nodes/);
    assert.equal(await old.renewSession(session.id), false, 'the backup has the session, but not its later locks');
    const restored = connectZookeeper(port);
    for (let count = 0; count < 50; count += 1) await put(restored, '/b');
    await assert.rejects(put(old, '/a'), /older data/);
  });
});
