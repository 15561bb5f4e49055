import assert from 'node:assert/strict';
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import { encodeManifest } from '../../src/io/storage/machine/directory-manifest.ts';
import { UserFolder } from '../package/user-folder.ts';
import { buildTimeoutMs, builtCommand, builtEntryUrl } from './built-package.ts';
import type { Program } from './process-fixture.ts';

describe('two projects on the default ports of one machine', function projects() {
  this.timeout(buildTimeoutMs);
  let folder: UserFolder;
  let count = 0;

  beforeEach(async () => {
    folder = new UserFolder();
    await folder.isolate();
    for (const project of ['shop', 'demo']) folder.write(`${project}/package.json`, '{}');
  });
  afterEach(() => folder.stop().finally(() => folder.remove()));

  /** Runs a program of the project, from outside of its directory, until it has done `work`. */
  async function run(project: string, options: object, work = ''): Promise<Program> {
    const file = `${project}/program-${(count += 1)}.mjs`;
    folder.write(
      file,
      `import { createNode } from '${builtEntryUrl()}';
      const node = createNode(${JSON.stringify(options)});
      process.once('SIGTERM', () => node.stop().then(() => process.exit()));
      await node.start();
      ${work}
      console.log('at', node.address, 'with', node.members().map(({ name }) => name).sort().join(' '));`,
    );
    const program = folder.start(`exec node ${file}`);
    await program.until(/^at .*\n/m);
    return program;
  }

  async function stop(program: Program, signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    program.kill(signal);
    await program.exit();
  }

  const members = (project: string, flags = ''): Promise<string> =>
    folder.type(`cd ${project} && node ${builtCommand()} members ${flags}`);
  /** A node that has another one to find waits for it, however busy the machine is. */
  const joinTimeout = '20s';

  it('keep their own data, also after they have swapped ports and one has moved', async () => {
    const work = `const orders = await node.streams.define('orders');
      await orders.append(node.name);
      for await (const { value } of orders.read({ untilNow: true })) console.log('order', value);`;
    const shop = await run('shop', { name: 'shop', data: 'shop/data' }, work);
    const demo = await run('demo', { name: 'demo', data: 'demo/data' }, work);
    assert.equal(demo.out, 'order demo\nat 127.0.0.1:7701 with demo\n');
    await Promise.all([stop(shop), stop(demo)]);
    assert.equal(demo.errors.match(/another project.*same label/g)?.length, 1);

    renameSync(join(folder.path, 'shop'), join(folder.path, 'store'));
    await run('demo', { data: 'demo/data' }, work);
    const moved = await run('store', { data: 'store/data' }, work);
    assert.equal(moved.out, 'order shop\norder shop\nat 127.0.0.1:7701 with shop\n');
  });

  it('get the commands that are run in their directories', async () => {
    await run('shop', { name: 'till' });
    await assert.rejects(members('demo'), /no node of this project.*--node 127\.0\.0\.1:7700/);
    await run('demo', { name: 'stage', label: 'demo' });
    assert.match(await members('demo'), /stage/);
    assert.match(await members('shop'), /till/);
    assert.match(await members('demo', '--node 127.0.0.1:7700'), /till/);
  });

  it('join by a label, by a seed, or by data directories of 0.4.0', async () => {
    await run('shop', { name: 'a' });
    const seeded = await run('demo', { name: 'b', seeds: ['localhost:7700'], joinTimeout });
    assert.match(seeded.out, /with a b$/m);
    await stop(seeded);

    await run('shop', { name: 'c', label: 'both' });
    assert.match((await run('demo', { name: 'd', label: 'both', joinTimeout })).out, /with c d$/m);

    for (const project of ['hub', 'site']) {
      folder.write(`${project}/data/scalebus.json`, encodeManifest({ format: 1, writtenBy: '0.4.0', node: project }));
    }
    await run('hub', { data: 'hub/data', registry: true });
    assert.match((await run('site', { data: 'site/data', joinTimeout })).out, /with hub site$/m);
  });

  it('share no events when a port passes to a node of the same name', async () => {
    const worker = await run('shop', { name: 'worker' });
    const work = `node.members$.subscribe(({ kind }) => console.log(kind));
      node.bus.subscribe('/orders', () => console.log('event'));`;
    const api = await run('shop', { name: 'api', joinTimeout }, work);
    // The pause keeps `api` from noticing that its member is gone before the port has passed on.
    api.kill('SIGSTOP');
    await stop(worker, 'SIGKILL');
    const other = await run('demo', { name: 'worker' }, `setInterval(() => node.bus.publish('/orders', 1), 10);`);
    api.kill('SIGCONT');
    await api.until(/failed/);
    await Promise.all([stop(api), stop(other)]);
    assert.match(other.out, /:7700 with worker$/m);
    assert.doesNotMatch(api.out, /event|joined/);
  });

  it("share no registry when the port of a voter passes to the other's voter", async () => {
    const voter = await run('shop', { registry: true }, `await node.registry.put('/owner', 'shop');`);
    const work = `const read = () => node.registry.get('/owner').then(({ value }) => value, ({ code }) => code);
      console.log('first', await read());
      process.once('SIGUSR2', async () => console.log('then', await read()));`;
    const client = await run('shop', { registry: {}, joinTimeout }, work);
    await stop(voter);
    const other = await run('demo', { registry: true }, `await node.registry.put('/owner', 'demo');`);
    assert.match(other.out, /:7700 /);
    client.kill('SIGUSR2');
    await client.until(/then .*\n/);
    assert.match(client.out, /first shop\n.*\nthen (?!demo)/);
  });
});
