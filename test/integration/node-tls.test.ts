import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { call, type ClusterNode, connectGuest, createNode, defineService, type Logger } from '../../src/index.ts';
import { must } from '../../src/base/assert.ts';
import { findAddress } from '../../src/base/address.ts';
import { healthOf } from '../../src/host/node-health.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { eventually } from './process-fixture.ts';

const hello = defineService('hello', { version: '1.0.0', methods: { say: call<string, string>() } });

describe('nodes with certificates, over TCP', () => {
  const running: ClusterNode[] = [];

  beforeEach(() => {
    warnings.length = 0;
  });
  afterEach(async () => {
    await Promise.all(running.splice(0).map((node) => node.stop()));
  });

  const warnings: string[] = [];
  const logger: Logger = {
    error: (text, fields) => warnings.push(`${text} (${String(fields?.['error'])})`),
    warn: (text, fields) => warnings.push(`${text} (${JSON.stringify(fields?.['reason'] ?? fields?.['certificate'])})`),
    info: () => undefined,
    debug: () => undefined,
  };

  const warned = (expected: RegExp): Promise<void> =>
    eventually(`the warning ${String(expected)}`, () => warnings.some((text) => expected.test(text)));

  async function start(
    name: string,
    certificate: string,
    seeds: readonly string[],
    mutual = true,
  ): Promise<ClusterNode> {
    const tls = { ...tlsOf(certificate), mutual };
    const label = `tls-${process.pid}`;
    const node = createNode({ name, port: 0, seeds, joinTimeoutMs, label, tls, insecure: true, logger });
    running.push(node);
    await node.start();
    return node;
  }

  async function open(name: string, more: object): Promise<ClusterNode> {
    const node = createNode({ name, label: name, port: 0, seeds: [], logger, ...more });
    running.push(node);
    await node.start();
    return node;
  }

  it('call each other when each certificate names its node', async () => {
    const a = await start('node-a', 'node-a', []);
    a.rpc.register(hello, { say: (to) => `hello ${to}` });
    const b = await start('node-b', 'node-b', [a.address]);
    await b.rpc.whenAvailable(hello);
    assert.equal(await b.rpc.client(hello).say('b'), 'hello b');
  });

  it('do not link to a node whose certificate names another node', async () => {
    const a = await start('node-a', 'node-a', []);
    a.rpc.register(hello, { say: (to) => `hello ${to}` });
    const b = await start('node-c', 'node-b', [a.address]);
    await assert.rejects(b.rpc.whenAvailable(hello, { timeoutMs: 1500 }), { code: 'deadline-exceeded' });
    await warned(/its TLS certificate does not contain its name/);
  });

  it("check the name in the dialed node's certificate even without mutual TLS", async () => {
    const a = await start('node-a', 'node-b', [], false);
    a.rpc.register(hello, { say: (to) => `hello ${to}` });
    const b = await start('node-c', 'node-b', [a.address], false);
    await assert.rejects(b.rpc.whenAvailable(hello, { timeoutMs: 1500 }), { code: 'deadline-exceeded' });
    await warned(/its TLS certificate does not contain its name/);
  });

  it('log a certificate from another authority', async () => {
    const a = await start('node-a', 'node-a', []);
    const b = await start('stranger', 'stranger', [a.address]);
    await assert.rejects(b.rpc.whenAvailable(hello, { timeoutMs: 1500 }), { code: 'deadline-exceeded' });
    await warned(/TLS certificate of the other side is not valid here.*UNABLE_TO_VERIFY_LEAF_SIGNATURE/);
  });

  for (const [certificate, expected] of [
    ['stranger', /UNABLE_TO_VERIFY_LEAF_SIGNATURE/],
    ['node-b', /does not contain its name/],
  ] as const) {
    it(`raise a warning that names a member with the certificate of ${certificate}, until it leaves`, async () => {
      const a = await start('node-a', 'node-a', []);
      const x = await start('x', certificate, [a.address]);
      const find = (): string | undefined =>
        healthOf(a)
          .listRaisedWarnings()
          .find(({ subject }) => subject === 'link from node-a to x')?.message;
      await eventually('the concern', () => find() !== undefined);
      assert.match(find() ?? '', expected);
      await warned(new RegExp(`there is no link to a node.*${expected.source}`));
      await x.stop();
      await eventually('the end of the concern', () => find() === undefined);
    });
  }

  it('accept an edge only with TLS, and with a certificate that names its account', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-edge-tls-'));
    const key = 'the key of every edge';
    const openIn = (name: string, more: object): Promise<ClusterNode> =>
      open(name, { data: join(folder, name), ...more });
    try {
      const accounts = Object.fromEntries(
        ['b.example', 'hall', 'plain'].map((name) => [name, { key, serve: ['hello'] }]),
      );
      const hub = await openIn('node-a', { tls: tlsOf('node-a'), accounts });
      const edges = [
        await openIn('plain', { edge: { hub: [hub.address], key } }),
        await openIn('misnamed', { edge: { hub: [hub.address], key, name: 'hall' }, tls: tlsOf('node-b') }),
        await openIn('node-b', { edge: { hub: [hub.address], key, name: 'b.example' }, tls: tlsOf('node-b') }),
      ];
      for (const edge of edges) edge.rpc.register(hello, { say: () => edge.name });
      await eventually('the service of an edge', () => hub.rpc.instances(hello).length > 0);
      await warned(/only one side uses TLS/);
      await warned(/certificate does not contain its name/);
      await warned(/refuses the TLS certificate of this edge: .* the name hall/);
      assert.deepEqual([await hub.rpc.client(hello).say(''), hub.rpc.instances(hello).length], ['node-b', 1]);
    } finally {
      await Promise.all(running.splice(0).map((node) => node.stop()));
      rmSync(folder, { recursive: true });
    }
  });

  it('accept an edge whose certificate has another name if the hub has mutual: false', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-edge-tls-'));
    const key = 'the key of this edge';
    try {
      const accounts = { hall: { key, serve: ['hello'] } };
      const hub = await open('node-a', { tls: { ...tlsOf('node-a'), mutual: false }, accounts });
      const edge = await open('hall', { edge: { hub: [hub.address], key }, tls: tlsOf('node-b'), data: folder });
      edge.rpc.register(hello, { say: () => edge.name });
      await eventually('the service of the edge', () => hub.rpc.instances(hello).length > 0);
      assert.equal(await hub.rpc.client(hello).say(''), 'hall');
    } finally {
      await Promise.all(running.splice(0).map((node) => node.stop()));
      rmSync(folder, { recursive: true });
    }
  });

  it('encrypt the calls on a link, as the cluster key alone does', async () => {
    const key = 'the key of this cluster';
    const seen: boolean[][] = [];
    for (const more of [{}, { tls: tlsOf('node-a') }]) {
      const node = await open('node-a', { key, ...more });
      node.rpc.register(hello, { say: () => 'hello' });
      const passed: Buffer[] = [];
      const relay = createServer((near) => {
        const far = connect(must(findAddress(node.address), 'an address'));
        for (const socket of [near, far]) socket.on('data', (bytes: Buffer) => passed.push(bytes));
        for (const socket of [near, far]) socket.on('error', () => [near, far].map((one) => one.destroy()));
        near.pipe(far).pipe(near);
      });
      await once(relay.listen(0, '127.0.0.1').unref(), 'listening');
      const addresses = [`127.0.0.1:${(relay.address() as AddressInfo).port}`];
      const guest = await connectGuest({ addresses, key, timeoutMs: joinTimeoutMs, ...more });
      await guest.invoke('hello', 'say', 'a private text');
      await guest.stop();
      relay.close();
      seen.push(['a private text', key].map((text) => Buffer.concat(passed).includes(text)));
    }
    assert.deepEqual(seen, [
      [false, false],
      [false, false],
    ]);
  });

  it('accept certificates from two authorities, until the old one is removed', async () => {
    const both = `${pem('stranger-ca.pem')}\n${pem('cluster-ca.pem')}`;
    const admitted: string[][] = [];
    for (const ca of [both, pem('cluster-ca.pem')]) {
      const { address } = await open('node-a', { tls: { ...tlsOf('node-a'), ca } });
      const visit = async (name: string): Promise<string> => {
        await (await connectGuest({ addresses: [address], tls: tlsOf(name), timeoutMs: joinTimeoutMs })).stop();
        return name;
      };
      const visits = await Promise.allSettled(['stranger', 'node-b'].map(visit));
      admitted.push(visits.flatMap((one) => (one.status === 'fulfilled' ? one.value : [])));
    }
    assert.deepEqual(admitted, [['stranger', 'node-b'], ['node-b']]);
  });

  it('log nothing when a load balancer checks the port', async () => {
    const { address } = await start('node-a', 'node-a', []);
    const { host, port } = must(findAddress(address), 'an address');
    for (const end of ['end', 'resetAndDestroy'] as const) {
      const client = connect({ host, port });
      await once(client, 'connect');
      client[end]();
      await once(client, 'close');
    }
    assert.deepEqual(warnings, []);
  });
});

function tlsOf(certificate: string): { readonly key: string; readonly cert: string; readonly ca: string } {
  return { key: pem(`${certificate}-key.pem`), cert: pem(`${certificate}.pem`), ca: pem('cluster-ca.pem') };
}

function pem(name: string): string {
  return readFileSync(new URL(`../fixtures/tls/${name}`, import.meta.url), 'utf8');
}
