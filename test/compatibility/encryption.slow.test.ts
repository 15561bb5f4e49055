/** The previous release encrypts a link only with certificates. */
import assert from 'node:assert/strict';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { listEdgesWire } from '../../src/features/edge/api/edge-info.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { callWire } from '../../src/host/operations/call-nodes.ts';
import { plainMemberGraceMs } from '../../src/host/upgrade-from-0.4.ts';
import type { ClusterNode, NodeOptions } from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { tlsFile } from '../integration/transport-fixture.ts';
import { drawVoterPort } from './plant.ts';
import { needRelease, previousRelease } from './previous-release.ts';
import { loadRelease, loadToday, type Product, quiet } from './product.ts';

const key = 'the key of the cluster';
const names = ['node-a', 'node-b'] as const;

describe(`the encryption of links with ${previousRelease.version}`, function suite() {
  this.timeout(240_000);
  let old: Product;
  let today: Product;
  let stack: AsyncDisposableStack;
  const warnings: string[] = [];

  before(async function load() {
    needRelease(this);
    [old, today] = [await loadRelease(), await loadToday()];
  });
  beforeEach(() => {
    stack = new AsyncDisposableStack();
    warnings.length = 0;
  });
  afterEach(() => stack.disposeAsync());

  async function start(product: Product, options: NodeOptions): Promise<ClusterNode> {
    const node = product.createNode({ logger: { ...quiet, warn: (text) => void warnings.push(text) }, ...options });
    stack.defer(() => node.stop());
    await node.start();
    node.bus.respond(`/name/${node.name}`, () => node.name);
    return node;
  }

  const isRefused = (): boolean => warnings.some((text) => text.includes('cannot encrypt its link'));

  for (const means of ['a key', 'certificates'] as const) {
    it(`lets a cluster with ${means} upgrade node by node`, async () => {
      const [label, port] = [drawLabel(), drawVoterPort()];
      const seeds = names.map((_, at) => `127.0.0.1:${port + at}`);
      const optionsOf = (name: (typeof names)[number]): NodeOptions => {
        const tls = { ca: tlsFile('cluster-ca.pem'), cert: tlsFile(`${name}.pem`), key: tlsFile(`${name}-key.pem`) };
        return { name, label, seeds, key, port: port + names.indexOf(name), ...(means === 'certificates' && { tls }) };
      };
      const nodes = await Promise.all(names.map((name) => start(old, optionsOf(name))));
      const encrypted: unknown[] = [];
      for (const [at, name] of names.entries()) {
        await nodes[at]?.stop();
        const node = await start(today, optionsOf(name));
        nodes[at] = node;
        for (const from of nodes) {
          for (const to of names) {
            await eventually('the responder is known', () => from.bus.explain(`/name/${to}`).responders.length > 0);
            assert.equal((await from.bus.request(`/name/${to}`, null)).value, to);
          }
        }
        encrypted.push(
          ...hostOf(node)
            .clusterParts.links.links()
            .map(({ isEncrypted }) => isEncrypted),
        );
      }
      assert.deepEqual(encrypted, [means === 'certificates', true]);
    });
  }

  it('refuses its commands when no member needs a plain link, and its nodes when the upgrade has ended', async () => {
    const common = { label: drawLabel(), key, port: 0 };
    const node = await start(today, { ...common, name: 'new', seeds: [] });
    const member = await start(old, { ...common, name: 'old', seeds: [node.address] });
    const { links, plainLinks } = hostOf(node).clusterParts;
    const connect = async (product: Product, { address }: ClusterNode): Promise<void> =>
      (await product.connectGuest({ addresses: [address], key })).stop();
    await eventually('the members have a link', () => links.findLink('old') !== undefined);
    await connect(old, node);
    await connect(today, member);
    // The node takes the end of the link for older than the grace period.
    const { clock } = hostOf(node).environment;
    const unlisten = links.listen(({ link }) => {
      const wallMs = mock.method(clock, 'wallMs', () => Date.now() - plainMemberGraceMs - 1000);
      for (const kind of ['up', 'down'] as const) plainLinks.onLink({ kind, link, reason: 'left' });
      wallMs.mock.restore();
    });
    await member.stop();
    await eventually('the link has ended', () => links.findLink('old') === undefined);
    unlisten();
    await assert.rejects(connect(old, node), { code: 'incompatible' });
    assert.ok(isRefused());
    warnings.length = 0;
    await start(old, { ...common, name: 'forgotten', seeds: [node.address] });
    await eventually('the node is refused', isRefused);
    assert.equal(links.findLink('forgotten'), undefined);
  });

  it('refuses its edge once that edge has connected with encryption, also after a restart of the hub', async () => {
    const { path } = stack.use(mkdtempDisposableSync(join(tmpdir(), 'scalebus-encryption-')));
    const alone = (name: string, port = 0): NodeOptions => ({
      name,
      label: name,
      port,
      seeds: [],
      data: join(path, name),
    });
    const hubOptions = { ...alone('center', drawVoterPort()), accounts: { hall: key } };
    const hub = await start(today, hubOptions);
    const edgeOptions = { ...alone('hall'), edge: { hub: [hub.address], key } };
    for (const [product, release] of [
      [old, previousRelease.version],
      [today, today.packageVersion],
    ] as const) {
      const edge = await start(product, edgeOptions);
      const list = () => callWire(hub.rpc, listEdgesWire, {}, {});
      await eventually(`the edge has the release ${release}`, async () => (await list())[0]?.release === release);
      await edge.stop();
    }
    await hub.stop();
    const restarted = await start(today, hubOptions);
    await start(old, { ...edgeOptions, data: join(path, 'other') });
    await eventually('the edge is refused', isRefused);
    assert.deepEqual(hostOf(restarted).clusterParts.links.connectionsOf('hall'), []);
  });
});
