import assert from 'node:assert/strict';
import { textToBytes } from '../../../src/base/text.ts';
import { openEntry } from '../../../src/features/devices/directory/sealed-secrets.ts';
import { dataKeysOf } from '../../../src/host/node-data-keys.ts';
import { createNode } from '../../../src/index.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { dataKey } from '../../fixtures/data-key.ts';

const refusal = (what: string, node: string): object => ({
  code: 'incompatible',
  message: new RegExp(`storing ${what} needs a data key, which is missing on node ${node}: .*SCALEBUS_DATA_KEY`),
});
const account = (key: string, more = ''): string => `kind: account\nname: hall\nkey: ${key} key of the hall\n${more}`;
const onDisk = { data: 'data' };

/** The node `a` is the voter of the registry. */
class Site extends SimCluster {
  static async of(nodes: Readonly<Record<string, NodeOptions>>): Promise<Site> {
    const site = new Site(1, ['a', 'b', 'c']);
    site.needsDataKey = true;
    for (const [name, options] of Object.entries(nodes)) await site.restart(name, options);
    return site;
  }

  async restart(name: string, options: NodeOptions): Promise<void> {
    if (this.running.includes(name)) await this.settle(this.stop(name));
    const node = await this.settle(this.start(name, { registry: name === 'a', ...options }));
    await this.settle(node.devices.count());
    await this.pass(3000);
  }

  /** Stores secrets as a release did that needed no key. */
  async storeOldSecrets(): Promise<void> {
    this.needsDataKey = false;
    await this.apply(account('OLD first'));
    await this.apply(account('OLD second'));
    await this.put('b1', { password: 'OLD password', token: 'OLD token' });
    this.needsDataKey = true;
  }

  apply(text: string, name = 'a', dryRun = false): Promise<{ readonly changes: readonly object[] }> {
    const files = { 'hall.key': { base64: btoa('NEW key in a file') } };
    return this.settle(this.node(name).resources.apply([{ file: 'x.yaml', text, files }], { dryRun }));
  }

  put(id: string, secrets: Record<string, string>, name = 'a'): Promise<string> {
    return this.settle(this.node(name).devices.put(`boiler/${id}`, { secrets }));
  }

  async logIn(password: string): Promise<string> {
    const client = { clientId: 'b1', certificate: undefined, remote: '10.0.0.1:1' };
    const attempt = { user: 'boiler/b1', password: textToBytes(password), ...client };
    return (await this.settle(Promise.resolve(this.node('a').devices.authenticate(attempt)))).kind;
  }

  hasOnDisk(text: string): boolean {
    const files = ['a', 'b', 'c'].flatMap((name) => [...this.disk(name).backUp().values()]);
    return files.some((bytes) => bytes !== undefined && Buffer.from(bytes).includes(text));
  }
}

describe('a cluster without a data key', () => {
  it('refuses a new secret of a resource or a device with the remedy, also in a dry run', async () => {
    const site = await Site.of({ a: onDisk });
    const ofAccount = refusal('the secret in key of account/hall', 'a');
    await assert.rejects(site.apply(account('NEW')), ofAccount);
    await assert.rejects(site.apply(account('NEW'), 'a', true), ofAccount);
    await assert.rejects(site.apply('kind: account\nname: hall\nkey: !file hall.key'), ofAccount);
    const ofDevice = refusal('a secret of device boiler/b1', 'a');
    await assert.rejects(site.put('b1', { password: 'NEW' }), ofDevice);
    const { devices } = site.node('a');
    await assert.rejects(site.settle(devices.tryPut('boiler/b1', { secrets: { password: 'NEW' } })), ofDevice);
    await site.apply('kind: account\nname: anna\npassword: NEW password, of which a hash is stored');
    assert.equal(await site.settle(devices.put('boiler/b1', { labels: { site: 'north' } })), 'added');
    await site.pass(1000);
    assert.deepEqual([site.hasOnDisk('account/anna'), site.hasOnDisk('NEW')], [true, false]);
  });

  it('keeps using, editing and rolling back its old secrets, and encrypts them when a key comes', async () => {
    const site = await Site.of({ a: onDisk });
    await site.storeOldSecrets();
    await site.restart('a', onDisk);
    const { resources, devices } = site.node('a');
    assert.deepEqual((await site.apply(account('OLD second'))).changes, []);
    await site.apply(account('OLD second', 'view: [devices]'));
    await site.apply('kind: account\nname: hall\nkey: !hidden secret');
    await site.settle(resources.rollback(1));
    assert.deepEqual((await site.apply(account('OLD first'))).changes, []);
    await assert.rejects(site.apply(account('NEW')), { code: 'incompatible' });
    await assert.rejects(site.apply(account('OLD first').replace('hall', 'yard')), { code: 'incompatible' });

    assert.equal(await site.put('b1', { password: 'OLD password' }), 'unchanged');
    assert.equal(await site.put('b1', { token: '' }), 'changed');
    await assert.rejects(site.put('b1', { password: 'NEW' }), { code: 'incompatible' });
    await assert.rejects(site.settle(devices.rotate('boiler/b1', { secret: 'NEW' })), { code: 'incompatible' });
    assert.deepEqual([await site.logIn('OLD password'), site.hasOnDisk('NEW')], ['admitted', false]);

    await site.restart('a', { ...onDisk, dataKey });
    await site.pass(45_000);
    assert.deepEqual([await site.logIn('OLD password'), site.hasOnDisk('OLD')], ['admitted', false]);
  });

  it('refuses new secrets on every node until the last member has the key', async () => {
    const site = await Site.of({ a: { ...onDisk, dataKey }, b: {} });
    for (const name of ['a', 'b']) {
      await assert.rejects(site.apply(account('NEW'), name), refusal('.*', 'b'));
      for (const id of ['b1', 'b2', 'b3', 'b4']) {
        await assert.rejects(site.put(id, { password: 'NEW' }, name), refusal('.*', 'b'));
      }
    }
    // A program mostly returns under another name.
    await site.settle(site.stop('b'));
    await site.restart('c', { dataKey });
    await site.apply(account('NEW'), 'c');
    await site.put('b1', { password: 'NEW' });
    assert.deepEqual([await site.logIn('NEW'), site.hasOnDisk('NEW')], ['admitted', false]);
  });

  it('reads the form in which 0.4.0 has stored the plain secret of the device of a tenant', async () => {
    const keys = dataKeysOf((await Site.of({ a: onDisk })).node('a'));
    const stored = { secrets: { '\0password': 'unsealed:of b1' } };
    assert.deepEqual(openEntry(keys, 'tenant--acme.boiler/b1', stored), { secrets: { password: 'of b1' } });
  });

  it('accepts secrets if it has only memory', async () => {
    const site = await Site.of({ a: {}, b: {} });
    await site.apply(account('NEW'));
    await site.put('b1', { password: 'NEW' });
    assert.equal(await site.logIn('NEW'), 'admitted');
  });

  it('refuses the secret of a resource for an external registry, unless that is a MemoryRegistry', async () => {
    const memory = new MemoryRegistry();
    const apply = async (registry: NonNullable<NodeOptions['registry']>): Promise<unknown> => {
      const node = createNode({ name: 'a', port: 0, seeds: [], logger: false, registry });
      await node.start();
      return node.resources.apply([{ file: 'x.yaml', text: account('NEW') }]).finally(() => node.stop());
    };
    await assert.rejects(apply({ connect: (context) => memory.connect(context) }), refusal('.*', 'a'));
    await apply(memory);
  });
});
