import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { textToBytes } from '../../../src/base/text.ts';
import { deviceRevocationsOf } from '../../../src/features/devices/api/directory.ts';
import { openEntry, sealEntry } from '../../../src/features/devices/directory/sealed-secrets.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { dataKeysOf } from '../../../src/host/node-data-keys.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { departedGraceMs, secretsTable } from '../../../src/host/secrets/key-agreement.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const [first, second] = ['the first key, which has 32 characters', 'the second key, which has 32 characters'];
const clusterKey = 'the cluster key, which has 32 characters';
const accountOf = (key: string): string => `kind: account\nname: hall\nkey: ${key} of the account`;

/** Nodes with disks. The node `a` is the voter of the registry. Without a key they store plain text, as 0.4.0 did. */
class Vault extends SimCluster {
  readonly lines: string[] = [];

  static async of(nodes: Readonly<Record<string, NodeOptions>>): Promise<Vault> {
    const vault = new Vault(1, ['a', 'b', 'x']);
    for (const [name, options] of Object.entries(nodes)) await vault.restart(name, options);
    return vault;
  }

  async restart(name: string, options: NodeOptions): Promise<void> {
    if (this.running.includes(name)) await this.settle(this.stop(name));
    await this.settle(this.begin(name, options));
    await this.pass(3000);
  }

  async begin(name: string, options: NodeOptions): Promise<void> {
    const note = (message: string): void => void this.lines.push(`${name}: ${message}`);
    const logger = { ...silentLogger, warn: note, error: note };
    const node = await this.start(name, { data: 'data', logger, registry: name === 'a', ...options });
    await node.devices.count();
  }

  /** Starts the node `x`, which gossips but gets no link. */
  async joinUnlinked(options: NodeOptions): Promise<void> {
    this.network.faults.cutStreams('x');
    await this.settle(this.start('x', options));
    await this.pass(5000);
    assert.ok(
      this.node('a')
        .members()
        .some(({ name }) => name === 'x'),
    );
  }

  async applyAccount(secret: string, name = 'a'): Promise<void> {
    await this.settle(this.node(name).resources.apply([{ file: 'x', text: accountOf(secret) }]));
    await this.pass(1000);
  }

  async plant(secret: string): Promise<void> {
    const { resources, devices } = this.node('a');
    await this.settle(resources.apply([{ file: 'hall.yaml', text: accountOf(secret) }]));
    for (let id = 0; id < 8; id += 1) {
      await this.settle(devices.put(`boiler/b${id}`, { secrets: { password: secret } }));
    }
    await this.pass(1000);
  }

  /** What each node answers to the login of a device. */
  async logIn(password: string): Promise<string[]> {
    const attempt = {
      user: 'boiler/b1',
      password: textToBytes(password),
      clientId: 'b1',
      certificate: undefined,
      remote: '10.0.0.1:1',
    };
    const answers = await this.settle(
      Promise.all(this.running.map(async (one) => this.node(one).devices.authenticate(attempt))),
    );
    return answers.map((answer) => (answer.kind === 'refused' ? answer.reason : answer.kind));
  }

  /** The logs that have a text in one of their files. */
  find(text: string): string[] {
    const found = ['a', 'b'].flatMap((name) =>
      [...this.disk(name).backUp()].flatMap(([path, bytes]) =>
        bytes !== undefined && Buffer.from(bytes).includes(text) ? `${name} ${path.split('/').at(-2)}` : [],
      ),
    );
    return [...new Set(found)].toSorted();
  }

  concerns(): string[] {
    const all = this.running.flatMap((name) => healthOf(this.node(name)).listRaisedWarnings());
    return all.filter(({ subject }) => subject.startsWith('secrets')).map(({ message }) => message);
  }

  /** The distinct warnings about secrets that the running nodes have at any moment of the next `durationMs`. */
  async collectConcerns(durationMs: number): Promise<string[]> {
    const seen = new Set<string>();
    for (let passedMs = 0; passedMs < durationMs; passedMs += 250) {
      for (const concern of this.concerns()) seen.add(concern);
      await this.pass(250);
    }
    return [...seen];
  }

  /** False while a node with a key and a folder has not erased its logs once. */
  hasErased(name: string): boolean {
    const { storage } = this.node(name).parts;
    if (storage === undefined || dataKeysOf(this.node(name)).ids.length === 0) return true;
    return (storage.state.table(secretsTable).get('erased')?.length ?? 0) > 0;
  }

  async complete(): Promise<void> {
    await this.until(() => this.concerns().length === 0 && this.running.every((name) => this.hasErased(name)), 60_000);
    await this.pass(1000);
  }
}

describe('the data key @slow', () => {
  it('encrypts plaintext secrets once the last node has it, and erases them from all logs', async () => {
    const vault = await Vault.of({ a: {}, b: {} });
    await vault.plant('PLANTED-0');
    await vault.plant('PLANTED-1');
    await vault.restart('a', { dataKey: first });
    await vault.pass(40_000);
    await vault.plant('PLANTED-2');
    assert.match(vault.concerns().join(), /is not that of b$/);
    assert.deepEqual(await vault.logIn('PLANTED-2'), ['admitted', 'admitted']);
    assert.deepEqual(vault.find('PLANTED'), ['a %24state', 'a registry-0', 'b %24state']);
    const history = await vault.settle(vault.node('a').resources.history());

    await vault.restart('b', { dataKey: first });
    await vault.complete();
    assert.deepEqual(vault.find('PLANTED'), []);
    vault.failPower('a', 'b');
    await vault.settle(Promise.all(['a', 'b'].map((name) => vault.begin(name, { dataKey: first }))));
    await vault.pass(3000);
    assert.deepEqual(vault.find('PLANTED'), []);
    assert.deepEqual(await vault.logIn('PLANTED-2'), ['admitted', 'admitted']);
    assert.deepEqual(await vault.logIn('PLANTED-1'), ['bad-credentials', 'bad-credentials']);
    const { resources, devices } = vault.node('b');
    assert.deepEqual(await vault.settle(resources.history()), history);
    await vault.settle(resources.rollback());
    assert.deepEqual(await vault.settle(resources.diff([{ file: 'x', text: accountOf('PLANTED-1') }])), []);
    assert.equal(await vault.settle(devices.put('boiler/b1', { secrets: { password: 'PLANTED-2' } })), 'unchanged');
    assert.deepEqual((await vault.settle(devices.get('boiler/b1'))).secretNames, ['password']);
  });

  it('leaves streams, device settings and the registry keys of programs unchanged', async () => {
    const vault = await Vault.of({ a: { dataKey: first } });
    const { streams, devices, registry } = vault.node('a');
    await vault.settle((await vault.settle(streams.define('s', {}))).append('IN-A-STREAM'));
    await vault.settle(devices.put('boiler/b1', { settings: { note: 'A-SETTING' } }));
    await vault.settle(registry.put('/own', 'OF-A-PROGRAM'));
    await vault.complete();
    for (const text of ['IN-A-STREAM', 'A-SETTING', 'OF-A-PROGRAM']) assert.notDeepEqual(vault.find(text), [], text);
  });

  it('raises no warning on a new node that has had it from the start', async () => {
    const vault = new Vault(1, ['a']);
    await vault.settle(vault.begin('a', { dataKey: first }));
    const seen = new Set(vault.concerns());
    await vault.plant('PLANTED-1');
    await vault.until(() => {
      for (const concern of vault.concerns()) seen.add(concern);
      return vault.hasErased('a');
    }, 60_000);
    assert.deepEqual([[...seen], vault.find('PLANTED')], [[], []]);
  });

  it('raises no warning on new nodes that start one after the other and wait for their registry', async () => {
    const names = ['a', 'b', 'x'];
    const vault = new Vault(1, names);
    const seen = new Set<string>();
    const note = (): boolean => {
      for (const name of vault.running.filter((one) => vault.node(one).state === 'running')) {
        const listed = healthOf(vault.node(name)).listRaisedWarnings();
        for (const { subject, message } of listed) if (subject.startsWith('secrets')) seen.add(message);
      }
      return false;
    };
    for (const name of names) {
      await vault.simulator.runUntil(note, 15_000);
      await vault.settle(vault.start(name, { ...withReplication(names), key: clusterKey, dataKey: first }));
    }
    await vault.until(() => note() || vault.node('a').registry.state === 'connected');
    await vault.applyAccount('PLANTED-1');
    await vault.until(() => note() || names.every((name) => vault.hasErased(name)));
    assert.deepEqual([[...seen], vault.find('PLANTED')], [[], []]);
  });

  it('raises no warning on a node without a data directory, also if another node has converted before', async () => {
    const vault = await Vault.of({ a: {} });
    await vault.applyAccount('PLANTED-1');
    await vault.restart('a', { dataKey: first });
    await vault.complete();
    await vault.settle(vault.start('b', { dataKey: first }));
    const findConcern = (): boolean =>
      healthOf(vault.node('b'))
        .listRaisedWarnings()
        .some(({ subject }) => subject.startsWith('secrets'));
    assert.equal(findConcern() || (await vault.simulator.runUntil(findConcern, 40_000)), false);
  });

  it('raises a warning on a node without a data directory that reads plaintext resources', async () => {
    const vault = await Vault.of({ a: {} });
    await vault.applyAccount('PLANTED-1');
    await vault.restart('a', { dataKey: first });
    await vault.settle(vault.start('b', { dataKey: first }));
    const ofB = healthOf(vault.node('b'));
    await vault.until(() => ofB.listRaisedWarnings().some(({ subject }) => subject === 'secrets of node b'), 15_000);
  });

  it('raises a warning on a new node that takes over devices with plaintext secrets', async () => {
    const vault = await Vault.of({ a: {} });
    for (let id = 0; id < 16; id += 1) {
      await vault.settle(vault.node('a').devices.put(`boiler/b${id}`, { secrets: { password: 'PLANTED-1' } }));
    }
    await vault.restart('a', { dataKey: first });
    await vault.settle(vault.begin('b', { dataKey: first }));
    const ofB = healthOf(vault.node('b'));
    await vault.until(() => ofB.listRaisedWarnings().some(({ subject }) => subject === 'secrets of node b'), 15_000);
  });

  it('raises a warning immediately for a data directory that had no key, and mentions no earlier keys', async () => {
    const vault = await Vault.of({ a: {} });
    await vault.plant('PLANTED-1');
    await vault.settle(vault.stop('a'));
    await vault.settle(vault.begin('a', { dataKey: first }));
    const concern = healthOf(vault.node('a'))
      .listRaisedWarnings()
      .find(({ subject }) => subject === 'secrets of node a');
    assert.equal(concern?.remedy, 'wait until this is gone on all nodes');
  });

  it('raises no warning while nodes restart after a complete conversion', async () => {
    const vault = await Vault.of({ a: { key: clusterKey, dataKey: first }, b: { key: clusterKey, dataKey: first } });
    await vault.plant('PLANTED-1');
    await vault.complete();
    const seen = new Set<string>();
    for (const name of ['b', 'a']) {
      await vault.settle(vault.stop(name));
      await vault.settle(vault.begin(name, { key: clusterKey, dataKey: first }));
      for (let step = 0; step < 40; step += 1) {
        const concerns = vault.running.flatMap((one) => healthOf(vault.node(one)).listRaisedWarnings());
        for (const { subject, message } of concerns) if (subject.startsWith('secrets')) seen.add(message);
        await vault.pass(250);
      }
    }
    assert.deepEqual([...seen], []);
  });

  for (const groups of [[['b'], ['a']], [['a', 'b']]]) {
    it(`raises no warning if new nodes restart ${groups.length === 1 ? 'together' : 'in turn'} before their first erasure`, async () => {
      const options = { key: clusterKey, dataKey: first };
      const vault = await Vault.of({ a: options, b: options });
      await vault.plant('PLANTED-1');
      for (const names of groups) {
        assert.equal(
          names.some((name) => vault.hasErased(name)),
          false,
        );
        await vault.settle(Promise.all(names.map((name) => vault.stop(name))));
        await vault.settle(Promise.all(names.map((name) => vault.begin(name, options))));
        assert.deepEqual(await vault.collectConcerns(5000), []);
      }
      assert.deepEqual(await vault.collectConcerns(40_000), []);
      assert.deepEqual([vault.hasErased('a'), vault.hasErased('b')], [true, true]);
    });
  }

  it('raises no warning on a restarted node for a conversion whose old values it has already erased', async () => {
    const vault = await Vault.of({ a: {}, b: {} });
    await vault.plant('PLANTED-1');
    for (const name of ['a', 'b']) await vault.restart(name, { dataKey: first });
    await vault.complete();
    await vault.pass(10_000);
    await vault.settle(vault.stop('b'));
    await vault.settle(vault.begin('b', { dataKey: first }));
    assert.deepEqual(await vault.collectConcerns(40_000), []);
  });

  for (const [what, options] of [
    ['no key', {}],
    ['another key', { dataKey: second }],
  ] as const) {
    it(`raises a warning immediately on a new node that has run with ${what} in between`, async () => {
      const vault = await Vault.of({ a: { dataKey: first } });
      await vault.restart('a', options);
      await vault.settle(vault.stop('a'));
      await vault.settle(vault.begin('a', { dataKey: first }));
      assert.notDeepEqual(vault.concerns(), []);
    });
  }

  it('still warns after a restart of a new node that has stored plaintext', async () => {
    const vault = await Vault.of({ a: {} });
    await vault.applyAccount('PLANTED-1');
    await vault.restart('a', { dataKey: first });
    await vault.settle(vault.begin('b', { dataKey: first }));
    await vault.until(() => vault.find('PLANTED').includes('b %24state'));
    await vault.settle(Promise.all(['a', 'b'].map((name) => vault.stop(name))));
    // Without its registry, the node cannot find the plaintext again.
    const restarted = await vault.settle(vault.start('b', { data: 'data', dataKey: first }));
    const listed = healthOf(restarted).listRaisedWarnings();
    assert.ok(listed.some(({ subject }) => subject === 'secrets of node b'));
  });

  it('raises a warning after a complete conversion if a run without the key has left plaintext', async () => {
    const vault = await Vault.of({ a: { dataKey: first } });
    await vault.complete();
    await vault.restart('a', {});
    await vault.applyAccount('PLANTED-1');
    await vault.restart('a', { dataKey: first });
    const concerns = healthOf(vault.node('a')).listRaisedWarnings();
    assert.ok(concerns.some(({ subject }) => subject === 'secrets of node a'));
  });

  it('reports its work as a recheck after a complete conversion and a restart with an earlier key', async () => {
    const vault = await Vault.of({ a: { dataKey: first } });
    await vault.pass(40_000);
    await vault.restart('a', { dataKey: first, earlierDataKeys: [second] });
    dataKeysOf(vault.node('a')).holders.add({ isConverted: async () => false, convert: async () => false });
    await vault.pass(3000);
    const concerns = healthOf(vault.node('a')).listRaisedWarnings();
    assert.match(concerns.find(({ subject }) => subject === 'secrets of node a')?.message ?? '', /checked again$/);
  });

  it('raises a warning on a new node before plaintext resources from the registry reach its disk', async () => {
    const vault = await Vault.of({ a: {} });
    await vault.applyAccount('PLANTED-1');
    await vault.restart('a', { dataKey: first });
    await vault.settle(vault.begin('b', { dataKey: first }));
    await vault.until(() => vault.find('PLANTED').includes('b %24state'));
    const listed = healthOf(vault.node('b')).listRaisedWarnings();
    assert.ok(listed.some(({ subject }) => subject === 'secrets of node b'));
  });

  it('is rotated node by node, and then nothing on the disks needs the earlier key', async () => {
    const vault = await Vault.of({ a: { dataKey: first }, b: { dataKey: first } });
    await vault.plant('PLANTED-1');
    assert.deepEqual(vault.find('PLANTED'), []);
    const oldValue = `${dataKeysOf(vault.node('a')).ids[0]}:`;
    assert.notDeepEqual(vault.find(oldValue), []);
    await vault.restart('a', { dataKey: second, earlierDataKeys: [first] });
    await vault.plant('PLANTED-2');
    assert.deepEqual(await vault.logIn('PLANTED-2'), ['admitted', 'admitted']);
    await vault.restart('b', { dataKey: second, earlierDataKeys: [first] });
    await vault.complete();
    assert.deepEqual([vault.find(oldValue), vault.find('PLANTED')], [[], []]);
    for (const name of ['a', 'b']) await vault.restart(name, { dataKey: second });
    assert.deepEqual(await vault.logIn('PLANTED-2'), ['admitted', 'admitted']);
    assert.notEqual(vault.node('b').parts.access.keyOf('hall'), undefined);
    assert.deepEqual(
      vault.lines.filter((line) => line.includes('data key')),
      [],
    );
  });

  it('is rotated for stored devices that no node has used since its start', async () => {
    const vault = await Vault.of({ a: { dataKey: first }, b: { dataKey: first } });
    await vault.plant('PLANTED-1');
    vault.failPower('a', 'b');
    const options = { data: 'data', dataKey: second, earlierDataKeys: [first] };
    await vault.settle(
      Promise.all(['a', 'b'].map((name) => vault.start(name, { ...options, registry: name === 'a' }))),
    );
    await vault.complete();
    vault.failPower('a', 'b');
    await vault.settle(Promise.all(['a', 'b'].map((name) => vault.begin(name, { dataKey: second }))));
    assert.deepEqual(await vault.logIn('PLANTED-1'), ['admitted', 'admitted']);
  });

  it('revokes no device during the conversion, and decrypts a value only for its own device', async () => {
    const vault = await Vault.of({ a: {} });
    await vault.plant('PLANTED-1');
    await vault.restart('a', { dataKey: first });
    const revoked: string[] = [];
    deviceRevocationsOf(vault.node('a')).listen((name) => void revoked.push(name));
    await vault.complete();
    const { devices } = vault.node('a');
    await vault.settle(devices.put('boiler/b0', { labels: { site: 'north' } }));
    await vault.settle(devices.put('boiler/b1', { secrets: { password: 'PLANTED-1', token: 'a further one' } }));
    await vault.settle(devices.put('boiler/b2', { secrets: { password: 'PLANTED-2' } }));
    assert.deepEqual([revoked, vault.find('PLANTED')], [['boiler/b2'], []]);
    const keys = dataKeysOf(vault.node('a'));
    const sealed = sealEntry(keys, keys.ids[0] ?? '', 'boiler/b1', { secrets: { password: 'own' } });
    assert.deepEqual(openEntry(keys, 'boiler/b1', sealed), { secrets: { password: 'own' } });
    assert.throws(() => openEntry(keys, 'boiler/b2', sealed), { code: 'damaged' });
  });

  it('does not lift the size limit of a device', async () => {
    const vault = await Vault.of({ a: { dataKey: first } });
    const { devices } = vault.node('a');
    const large = vault.settle(devices.put('boiler/b1', { settings: { '\0mode': 'x'.repeat(17_000) } }));
    await assert.rejects(large, { code: 'too-large' });
    await vault.settle(devices.put('boiler/b1', { secrets: { password: 'x'.repeat(16_000) } }));
    assert.equal(await vault.settle(devices.put('boiler/b1', { disabled: true })), 'changed');
  });

  for (const [what, options] of [
    ['missing', {}],
    ['wrong', { dataKey: second }],
  ] as const) {
    it(`is reported by a node on which it is ${what}, and that node changes nothing`, async () => {
      const vault = await Vault.of({ a: { dataKey: first } });
      await vault.plant('PLANTED-1');
      await vault.restart('a', options);
      const { resources, devices } = vault.node('a');
      const refusal = { code: 'incompatible', message: /encrypted with the data key \w{8}, and node a has/ };
      await assert.rejects(vault.settle(resources.apply([{ file: 'x', text: accountOf('PLANTED-2') }])), refusal);
      await assert.rejects(vault.settle(resources.delete(['account/hall'])), refusal);
      await assert.rejects(vault.settle(devices.put('boiler/b1', { secrets: { password: 'PLANTED-2' } })), refusal);
      assert.equal(await vault.settle(devices.put('boiler/b1', { labels: { site: 'north' } })), 'changed');
      assert.deepEqual(await vault.logIn('PLANTED-1'), ['unavailable']);
      await vault.pass(40_000);
      assert.match(vault.concerns()[0] ?? '', refusal.message);
      assert.equal(vault.lines.filter((line) => line.includes('SCALEBUS_DATA_KEY')).length, 1);
      await vault.restart('a', { dataKey: first });
      assert.deepEqual(await vault.logIn('PLANTED-1'), ['admitted']);
      assert.notEqual(vault.node('a').parts.access.keyOf('hall'), undefined);
    });
  }

  it('is still used after a member without it has joined', async () => {
    const vault = await Vault.of({ a: { dataKey: first } });
    await vault.plant('PLANTED-1');
    await vault.restart('b', {});
    await vault.settle(vault.node('a').resources.apply([{ file: 'x', text: accountOf('PLANTED-2') }]));
    assert.deepEqual(vault.find('PLANTED'), []);
  });

  it('is used while a member without a link has it too, and after that member has left', async () => {
    const vault = await Vault.of({ a: { key: clusterKey, dataKey: first } });
    await vault.joinUnlinked({ key: clusterKey, dataKey: first });
    await vault.applyAccount('PLANTED-1');
    assert.doesNotMatch(vault.concerns().join(), /not that of/);
    await vault.settle(vault.stop('x'));
    await vault.plant('PLANTED-2');
    assert.deepEqual(vault.find('PLANTED'), []);
  });

  it('reports the missing link to a member that has it too as the problem to fix', async () => {
    const vault = await Vault.of({ a: { key: clusterKey, dataKey: first } });
    await vault.joinUnlinked({ key: clusterKey, dataKey: first });
    await vault.pass(40_000);
    const concerns = healthOf(vault.node('a')).listRaisedWarnings();
    const concern = concerns.find(({ subject }) => subject === 'secrets of node a');
    assert.match(`${concern?.message}: ${concern?.remedy}`, / x: these nodes have no link to this one/);
  });

  it('does not blame the certificate of a member that has had a link', async () => {
    const vault = await Vault.of({ a: { key: clusterKey, dataKey: first }, b: { key: clusterKey, dataKey: first } });
    await vault.pass(2500);
    const { links } = hostOf(vault.node('a')).clusterParts;
    Object.assign(links, { findLink: () => undefined });
    const { rpc } = hostOf(vault.node('a')).clusterParts;
    const instances = rpc.instances.bind(rpc);
    Object.assign(rpc, { instances: (name: string) => instances(name).filter(({ node }) => node === 'a') });
    await vault.pass(40_000);
    const concerns = healthOf(vault.node('a')).listRaisedWarnings();
    assert.match(concerns.find(({ subject }) => subject === 'secrets of node a')?.remedy ?? '', /check their CPU time/);
  });

  it('is not identified in unencrypted gossip', async () => {
    const vault = await Vault.of({ a: { dataKey: first } });
    await vault.joinUnlinked({ dataKey: first });
    assert.match(vault.concerns().join(), /because the key of x is not known/);
  });

  for (const [what, dataKey] of [
    ['the same', first],
    ['another', second],
  ] as const) {
    it(`is not forced on a mixed cluster by an empty node that has run alone with ${what} key`, async () => {
      const vault = await Vault.of({ a: { dataKey: first }, b: {} });
      vault.network.faults.isolate('x');
      // With `copies`, a new node does not wait for the voters.
      await vault.settle(vault.start('x', { data: 'data', copies: 2, dataKey }));
      await vault.until(() => vault.hasErased('x'));
      vault.network.faults.heal();
      await vault.until(() => vault.running.every((name) => vault.node(name).members().length === 3));
      await vault.pass(5000);
      for (const name of ['a', 'x']) {
        await vault.applyAccount(`PLANTED by ${name}`, name);
        const files = [{ file: 'x', text: accountOf(`PLANTED by ${name}`) }];
        assert.deepEqual(await vault.settle(vault.node('b').resources.diff(files)), []);
      }
    });
  }

  it('waits with a warning for a never-linked member whose key is unknown, but only until that member leaves', async () => {
    const vault = await Vault.of({ a: { dataKey: first } });
    await vault.joinUnlinked({});
    assert.match(vault.concerns().join(), /because the key of x is not known/);
    await vault.applyAccount('PLANTED-1');
    await vault.settle(vault.stop('x'));
    await vault.pass(3000);
    await vault.plant('LATER');
    assert.deepEqual(vault.find('LATER'), []);
    await vault.complete();
    assert.deepEqual(vault.find('PLANTED'), []);
  });

  it('encrypts a new secret although the key of a member without a link is unknown', async () => {
    const vault = await Vault.of({ a: { dataKey: first } });
    vault.needsDataKey = true;
    await vault.joinUnlinked({});
    await vault.applyAccount('PLANTED-1');
    assert.deepEqual(vault.find('PLANTED'), []);
  });

  it('is still used after a complete conversion that has found no secret', async () => {
    const vault = await Vault.of({ a: { dataKey: first } });
    await vault.complete();
    await vault.joinUnlinked({});
    await vault.applyAccount('PLANTED-1');
    assert.deepEqual(vault.find('PLANTED'), []);
  });

  it('is still used after such a conversion and a restart', async () => {
    const vault = await Vault.of({ a: { dataKey: first } });
    await vault.complete();
    await vault.restart('a', { dataKey: first });
    await vault.joinUnlinked({});
    await vault.applyAccount('PLANTED-1');
    assert.deepEqual(vault.find('PLANTED'), []);
  });

  it('is still used by a new node that has not read a secret yet', async () => {
    const vault = await Vault.of({ a: { dataKey: first } });
    await vault.settle(vault.node('a').devices.put('boiler/b1', { secrets: { password: 'PLANTED-1' } }));
    await vault.joinUnlinked({});
    await vault.settle(vault.start('b', { dataKey: first }));
    await vault.pass(3000);
    await vault.applyAccount('PLANTED-2', 'b');
    assert.deepEqual(vault.find('PLANTED'), []);
  });

  it('waits an hour for a departed member that did not have it', async () => {
    const vault = await Vault.of({ a: {}, b: {} });
    await vault.plant('PLANTED-1');
    await vault.restart('a', { dataKey: first });
    await vault.settle(vault.stop('b'));
    await vault.pass(departedGraceMs - 10_000);
    assert.match(vault.concerns().join(), /is not that of b$/);
    await vault.complete();
    assert.deepEqual(vault.find('PLANTED'), ['b %24state']);
  });
});
