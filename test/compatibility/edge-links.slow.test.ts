import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../src/base/logger.ts';
import { listEdgesWire } from '../../src/features/edge/api/edge-info.ts';
import { callWire } from '../../src/host/operations/call-nodes.ts';
import * as today from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { needRelease, previousRelease } from './previous-release.ts';
import { loadRelease } from './product.ts';

const key = 'the secret of hall 1';
const hall = {
  key,
  prefix: '/hall',
  publish: ['/device/**'],
  subscribe: ['/news/*'],
  request: ['/price'],
  answer: ['/stop'],
  call: ['prices'],
  follow: ['config'],
};

for (const newer of ['hub', 'edge'] as const) {
  describe(`an edge link with ${previousRelease.version}, where the ${newer} is newer`, function suite() {
    this.timeout(240_000);
    const nodes: today.ClusterNode[] = [];
    let folder: string;
    beforeEach(function prepare() {
      folder = mkdtempSync(join(tmpdir(), 'edge-links-'));
      needRelease(this);
    });
    afterEach(async () => {
      for (const node of nodes.splice(0).toReversed()) await node.stop();
      rmSync(folder, { recursive: true });
    });

    it('carries what the account allows, in both directions', async () => {
      const old = await loadRelease();
      const [ofHub, ofEdge] = newer === 'hub' ? [today, old] : [old, today];
      const start = async (from: typeof today, name: string, more: today.NodeOptions): Promise<today.ClusterNode> => {
        const node = from.createNode({
          name,
          label: name,
          port: 0,
          seeds: [],
          logger: false,
          data: join(folder, name),
          ...more,
        });
        nodes.push(node);
        await node.start();
        return node;
      };
      const hub = await start(ofHub, 'center', { key: 'the key of the cluster', accounts: { hall } });
      const prices = ofHub.defineService('prices', { version: '1.0.0', methods: { get: ofHub.call<null, number>() } });
      hub.rpc.register(prices, { get: () => 7 });
      hub.bus.respond('/price', () => 8);
      await (await hub.streams.define('config', {})).append(1);
      const all = await hub.streams.define('all', { sources: [{ edge: '*', stream: 'kept', topics: ['/kept/a'] }] });
      const edge = await start(ofEdge, 'hall', { edge: { hub: [hub.address], key } });
      edge.bus.respond('/stop', () => 9);
      const seen = new Set<string>();
      hub.bus.subscribe('/hall/device/**', ({ topic }) => void seen.add(topic));
      edge.bus.subscribe('/news/*', ({ topic }) => void seen.add(topic));
      await eventually('events and services cross', () => {
        edge.bus.publish('/device/a/b', 1);
        hub.bus.publish('/news/a', 1);
        return seen.has('/hall/device/a/b') && seen.has('/news/a') && edge.rpc.instances('prices').length > 0;
      });
      assert.equal(await edge.rpc.invoke('prices', 'get', null), 7);
      assert.equal((await edge.bus.request('/price', 1)).value, 8);
      assert.equal((await hub.bus.request('/hall/stop', 1)).value, 9);
      await edge.streams.define('kept', { topics: ['/kept/*'] });
      for (const topic of ['/kept/b', '/kept/a']) await edge.bus.publishConfirmed(topic, 1, { level: 'handled' });
      const copy = await edge.streams.define('config', { sources: [{ edge: 'hub', stream: 'config' }] });
      for (const stream of [all, copy]) {
        await eventually('a record crosses', async () => (await stream.info()).next === 2);
      }
      const topics: string[] = [];
      for await (const { topic } of all.read()) if (topics.push(topic) === 1) break;
      assert.deepEqual(topics, ['/hall/kept/a']);
    });

    it('gives the reports to a rule of the hub although the edge has one of that name, and repeats no output', async () => {
      const old = await loadRelease();
      const [ofHub, ofEdge] = newer === 'hub' ? [today, old] : [old, today];
      const warnings: string[] = [];
      const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
      const from = '/device/leak/{device}/message/property/report';
      const text = `{ kind: rule, name: leak, from: "${from}", each: device, alarm: { raise: value.properties.wet } }`;
      const start = async (release: typeof today, name: string, more: today.NodeOptions) => {
        const alone = { name, label: name, port: 0, seeds: [], logger, data: join(folder, name), registry: true };
        const node = release.createNode({ ...alone, ...more });
        nodes.push(node);
        await node.start();
        await node.resources.wait((await node.resources.apply([{ file: 'leak.yaml', text }])).revision);
        return node;
      };
      const accounts = { hall: { key, publish: ['/device/**'], subscribe: ['/out/*'] } };
      const hub = await start(ofHub, 'center', { key: 'the key of the cluster', accounts });
      const edge = await start(ofEdge, 'hall', { edge: { hub: [hub.address], key } });
      await eventually('the hub raises its alarm', async () => {
        edge.bus.publish(from.replace('{device}', 'k1'), { properties: { wet: true } });
        return (await ofHub.clusterAlarms(hub).list()).total === 1;
      });
      assert.deepEqual(
        warnings.filter((warning) => /edge|hub/.test(warning)),
        [],
      );
      const list = () => callWire(hub.rpc, listEdgesWire, {}, {});
      await eventually('the edge has sent its status', async () => (await list())[0]?.release !== undefined);
      const listed = await list();
      assert.deepEqual(
        listed.map(({ edge: name, state, release }) => [name, state, release]),
        [['hall', 'connected', ofEdge.packageVersion]],
      );
      // The link keeps the order, so a second output would reach the edge before the one that only the hub makes.
      const forward = (name: string): string =>
        `{ kind: rule, name: ${name}, from: /device/${name}, to: /out/${name} }`;
      for (const [{ resources }, names] of [
        [edge, ['both']],
        [hub, ['both', 'only-hub']],
      ] as const) {
        const files = names.map((name) => ({ file: `${name}.yaml`, text: forward(name) }));
        await resources.wait((await resources.apply(files)).revision);
      }
      const [atEdge, atHub]: [string[], string[]] = [[], []];
      edge.bus.subscribe('/out/*', ({ topic }) => void atEdge.push(topic));
      hub.bus.subscribe('/out/*', ({ topic }) => void atHub.push(topic));
      edge.bus.publish('/device/both', 1);
      await eventually('the rule runs at the hub too', () => atHub.length > 0);
      edge.bus.publish('/device/only-hub', 1);
      await eventually('the output of the hub crosses back', () => atEdge.includes('/out/only-hub'));
      assert.deepEqual(atEdge, ['/out/both', '/out/only-hub']);
    });
  });
}
