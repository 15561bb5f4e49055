import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { once } from 'node:events';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { call, type ClusterNode, createNode, defineService, type Logger } from 'scalebus';
import { must } from '../../src/core/assert.js';
import { findAddress } from '../../src/core/address.js';
import { concernsOf } from '../../src/host/concerns.js';
import { joinTimeoutMs } from '../patient-join.js';
import { eventually } from './process-fixture.js';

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

  it('call each other when each certificate names its node', async () => {
    const a = await start('node-a', 'node-a', []);
    a.rpc.register(hello, { say: (to) => `hello ${to}` });
    const b = await start('node-b', 'node-b', [a.address]);
    await b.rpc.whenAvailable(hello);
    assert.equal(await b.rpc.client(hello).say('b'), 'hello b');
  });

  it('have no link with a node whose certificate names another', async () => {
    const a = await start('node-a', 'node-a', []);
    a.rpc.register(hello, { say: (to) => `hello ${to}` });
    const b = await start('node-c', 'node-b', [a.address]);
    await assert.rejects(b.rpc.whenAvailable(hello, { timeoutMs: 1500 }), { code: 'deadline-exceeded' });
    await warned(/its TLS certificate does not contain its name/);
  });

  it('compare the name in the certificate of the dialed node without mutual TLS, too', async () => {
    const a = await start('node-a', 'node-b', [], false);
    a.rpc.register(hello, { say: (to) => `hello ${to}` });
    const b = await start('node-c', 'node-b', [a.address], false);
    await assert.rejects(b.rpc.whenAvailable(hello, { timeoutMs: 1500 }), { code: 'deadline-exceeded' });
    await warned(/its TLS certificate does not contain its name/);
  });

  it('log the certificate of another authority', async () => {
    const a = await start('node-a', 'node-a', []);
    const b = await start('stranger', 'stranger', [a.address]);
    await assert.rejects(b.rpc.whenAvailable(hello, { timeoutMs: 1500 }), { code: 'deadline-exceeded' });
    await warned(/TLS certificate of the other side is not valid here.*UNABLE_TO_VERIFY_LEAF_SIGNATURE/);
  });

  for (const [certificate, expected] of [
    ['stranger', /UNABLE_TO_VERIFY_LEAF_SIGNATURE/],
    ['node-b', /does not contain its name/],
  ] as const) {
    it(`have a concern that names a member with the certificate of ${certificate}, until it has gone`, async () => {
      const a = await start('node-a', 'node-a', []);
      const x = await start('x', certificate, [a.address]);
      const find = (): string | undefined =>
        concernsOf(a)
          .list()
          .find(({ subject }) => subject === 'link from node-a to x')?.message;
      await eventually('the concern', () => find() !== undefined);
      assert.match(find() ?? '', expected);
      await warned(new RegExp(`there is no link to a node.*${expected.source}`));
      await x.stop();
      await eventually('the end of the concern', () => find() === undefined);
    });
  }

  it('take an edge only with TLS, and with a certificate that has the name of its account', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-edge-tls-'));
    const key = 'the key of every edge';
    const open = async (name: string, more: object): Promise<ClusterNode> => {
      const node = createNode({ name, label: name, port: 0, seeds: [], data: join(folder, name), logger, ...more });
      running.push(node);
      await node.start();
      return node;
    };
    try {
      const accounts = Object.fromEntries(
        ['b.example', 'hall', 'plain'].map((name) => [name, { key, serve: ['hello'] }]),
      );
      const hub = await open('node-a', { tls: tlsOf('node-a'), accounts });
      const edges = [
        await open('plain', { edge: { hub: [hub.address], key } }),
        await open('misnamed', { edge: { hub: [hub.address], key, name: 'hall' }, tls: tlsOf('node-b') }),
        await open('node-b', { edge: { hub: [hub.address], key, name: 'b.example' }, tls: tlsOf('node-b') }),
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
