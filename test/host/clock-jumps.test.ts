import assert from 'node:assert/strict';
import { TokenList } from '../../src/node/logins/token-list.ts';
import { must } from '../../src/base/assert.ts';
import { DenyList } from '../../src/features/broker/access/deny-list.ts';
import { SharedDenyList } from '../../src/features/broker/shared-deny-list.ts';
import { SimBrokers } from '../testing/scenarios/broker/sim-brokers.ts';
import { SimFleet } from '../testing/scenarios/devices/sim-fleet.ts';
import { clusterAlarms } from '../../src/features/rules/cluster/cluster-alarms.ts';
import { SimRules, yamlToRules } from '../testing/scenarios/rules/sim-rules.ts';
import { call, defineService } from '../../src/index.ts';
import { tokensPath } from '../../src/state/resources/api/tokens-path.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { connect } from '../features/broker/cluster-fixture.ts';
import { LoneHistory } from '../features/history/embedded/lone-history.ts';

const hourMs = 3_600_000;
const yearMs = 365 * 24 * hourMs;
const data = '/data';

/** Something on node a that ends, or is due, later than the test sets the clock right. */
interface Use {
  readonly cluster: SimCluster;
  put(label: string): Promise<unknown>;
  /** Does what removes old things, if no timer does. */
  sweep?(): Promise<unknown>;
  /** The labels that still have their effect. */
  list(): Promise<readonly unknown[]>;
}

function doubting<T extends { readonly cluster: SimCluster }>(sim: T): T {
  sim.cluster.doubtsJumps = true;
  return sim;
}

async function startNode(registry = false) {
  const { cluster } = doubting({ cluster: new SimCluster(1, ['a']) });
  return { cluster, node: await cluster.settle(cluster.start('a', { data, ...(registry && { registry }) })) };
}

async function startBroker() {
  const brokers = await doubting(new SimBrokers(1, ['a'], {}, { data })).startAll();
  return { brokers, cluster: brokers.cluster, client: await connect(brokers, 'a', { clientId: 'sender' }) };
}

const uses: Record<string, () => Promise<Use>> = {
  async 'entries with a ttl'() {
    const { cluster, node } = await startNode();
    const map = node.shared.map('m');
    return {
      cluster,
      put: (label) => map.set(label, label, { ttlMs: hourMs }),
      list: () => cluster.settle(Promise.all(['before', 'during'].map((label) => map.get(label)))),
    };
  },

  async readings() {
    const history = doubting(new LoneHistory({ keepMs: 168 * hourMs, keepSummariesMs: 168 * hourMs }));
    const { cluster } = history;
    cluster.network.machine('a').loop.setWallClock(0);
    await history.start();
    const list = async (): Promise<readonly string[]> => {
      await history.compact();
      return (await history.points(['p/before', 'p/during'])).map(({ device }) => device.slice(2));
    };
    const put = async (label: string): Promise<unknown> =>
      history.node.bus.publish(`/device/p/${label}/message/property/report`, { properties: { level: 1 } });
    return { cluster, put, list };
  },

  async tokens() {
    const { cluster, node } = await startNode(true);
    const { registry, parts } = node;
    const tokens = new TokenList({
      ...parts,
      registry,
      readPasswordFingerprints: async () => () => Promise.resolve(undefined),
    });
    const sweep = async (): Promise<void> => {
      for (const id of (await tokens.read()).endedIds) await registry.delete(`${tokensPath}/${id}`);
    };
    const put = (label: string): Promise<unknown> => {
      const createdMs = parts.clock.wallMs();
      const token = { user: 'anna', label, createdMs, expiresMs: createdMs + hourMs, hash: `${'A'.repeat(43)}=` };
      return registry.put(`${tokensPath}/${label}`, JSON.stringify(token));
    };
    return {
      cluster,
      put,
      sweep,
      list: async () => (await cluster.settle(tokens.read())).validTokens.map(({ id }) => id),
    };
  },

  async 'bans by a pattern'() {
    const { cluster, node } = await startNode();
    const { clock } = node.parts;
    const bans = new DenyList(clock);
    const shared = new SharedDenyList(node, bans, () => undefined);
    await cluster.settle(shared.start());
    return {
      cluster,
      put: (label) => shared.deny({ by: 'user-pattern', value: `${label}*`, untilMs: clock.wallMs() + hourMs }),
      list: async () => ['before', 'during'].filter((user) => bans.denies({ clientId: 'c', user, remote: '' })),
    };
  },

  async 'retained messages that expire'() {
    const { brokers, cluster, client } = await startBroker();
    const more = { retain: true, properties: { messageExpiryInterval: 3600 } };
    return {
      cluster,
      put: async (label) => client.publish(`kept/${label}`, label, 1, more),
      list: async () => (await connect(brokers, 'a', { clientId: 'reader', filters: ['kept/#'] })).payloads,
    };
  },

  async 'delayed messages'() {
    const { brokers, cluster, client } = await startBroker();
    const reader = await connect(brokers, 'a', { clientId: 'reader', filters: ['later'] });
    const list = async (): Promise<readonly string[]> => {
      assert.deepEqual(reader.payloads, []);
      await cluster.pass(30_000);
      return reader.payloads;
    };
    return { cluster, put: async (label) => client.publish('$delayed/160/later', label, 1), list };
  },

  async mutes() {
    const rule = 'name: r\nfrom: /in/{id}\neach: id\nalarm: { raise: value > 0 }';
    const rules = doubting(new SimRules(1, ['a'], { node: { data }, rules: (clock) => yamlToRules(rule, clock) }));
    await rules.start('a');
    await rules.awaitStable();
    const { cluster } = rules;
    const alarms = clusterAlarms(cluster.node('a'));
    return {
      cluster,
      put: (note) => alarms.mute({ rule: 'r', note, forMs: hourMs }),
      list: async () => (await cluster.settle(alarms.mutes())).map(({ note }) => note),
    };
  },

  async 'kept commands'() {
    const { cluster } = doubting({ cluster: new SimCluster(1, ['a']) });
    const fleet = new SimFleet(cluster);
    await cluster.settle(fleet.start('a', { data }));
    const list = async (): Promise<readonly unknown[]> => {
      fleet.connect('a', 'p/d').subscribe();
      await cluster.pass(3000);
      return fleet.received;
    };
    return {
      cluster,
      put: (label) => cluster.node('a').devices.command('p/d', label, label, { ifOffline: 'keep' }),
      list,
    };
  },

  async 'idempotency keys'() {
    const { cluster, node } = await startNode(true);
    const till = defineService('till', { version: '1.0.0', methods: { pay: call<string, string>() } });
    let isOver = false;
    node.rpc.register(till, { pay: (label) => (isOver ? 'paid twice' : label) }, { keepAnswersMs: hourMs });
    const put = (label: string): Promise<string> => node.rpc.client(till).pay(label, { idempotencyKey: label });
    const list = (): Promise<string[]> => {
      isOver = true;
      return cluster.settle(Promise.all(['before', 'during'].map(put)));
    };
    const sweep = async (): Promise<void> => {
      isOver = true;
      assert.equal(await put('before'), 'before');
    };
    return { cluster, put, sweep, list };
  },
};

describe('a jump of the clock by a year', function clockJumps() {
  this.timeout(120_000);

  for (const [name, start] of Object.entries(uses)) {
    for (const jumpMs of [yearMs, -yearMs]) {
      it(`${jumpMs > 0 ? 'ahead' : 'back'} does not expire ${name}`, async () => {
        const use = await start();
        const { cluster } = use;
        const { loop } = cluster.network.machine('a');
        for (const [label, nextMs] of [['before', jumpMs] as const, ['during', 0] as const]) {
          await cluster.settle(use.put(label));
          await cluster.pass(nextMs === 0 ? 70_000 : 1000);
          if (nextMs === 0 && use.sweep !== undefined) await cluster.settle(use.sweep());
          loop.setWallClock(nextMs);
        }
        await cluster.pass(70_000);
        // A node that is alone stamps by a clock that jumps ahead.
        const isPostponed = name === 'delayed messages' && jumpMs > 0;
        assert.deepEqual((await use.list()).map(String).toSorted(), isPostponed ? ['before'] : ['before', 'during']);
      });
    }
  }
});

describe('a clock that two other machines outvote', function outvotedClock() {
  this.timeout(120_000);

  for (const name of [
    'entries with a ttl',
    'readings',
    'tokens',
    'bans by a pattern',
    'retained messages that expire',
  ]) {
    it(`still shows ${name} while it is a year ahead`, async () => {
      const use = await must(uses[name], 'a use')();
      const { cluster } = use;
      await cluster.settle(Promise.all(['b', 'c'].map((other) => cluster.start(other, { seeds: ['a:7700'] }))));
      await cluster.settle(use.put('before'));
      await cluster.pass(1000);
      cluster.network.machine('a').loop.setWallClock(yearMs);
      await cluster.pass(10_000);
      assert.deepEqual((await use.list()).filter(Boolean), ['before']);
    });
  }
});

describe('MQTT messages with an expiry, while one clock is a year ahead', function expiringMessages() {
  this.timeout(120_000);

  for (const names of [['a'], ['a', 'b'], ['a', 'b', 'c']]) {
    const isOutvoted = names.length === 3;
    it(`${isOutvoted ? 'are delivered' : 'wait for the right time'} with ${names.length} nodes, unless they have expired`, async () => {
      const brokers = await doubting(new SimBrokers(1, names, {}, { data })).startAll();
      const { cluster } = brokers;
      const nodeOf = (index: number): string => names[index % names.length] ?? '';
      const readers = [];
      for (let index = 0; index < 9; index += 1) {
        readers.push(await connect(brokers, nodeOf(index), { clientId: `s${index}`, filters: ['q'] }));
      }
      assert.ok(readers.some(({ clientId }) => brokers.placeOf(clientId).owner === 'a'));
      for (const reader of readers) reader.drop();
      const sender = await connect(brokers, nodeOf(names.length - 1), { clientId: 'sender' });
      const topics = Array.from({ length: 9 }, (_, index) => `kept/${index}`);
      const send = (topic: string, payload: string, messageExpiryInterval: number): unknown =>
        sender.publish(topic, payload, 1, { retain: topic !== 'q', properties: { messageExpiryInterval } });
      send('q', 'expired', 1);
      send('q', 'before', 7200);
      await cluster.pass(3000);
      const { loop } = cluster.network.machine('a');
      loop.setWallClock(yearMs);
      await cluster.pass(5000);
      for (const topic of ['q', ...topics]) send(topic, 'during', 7200);
      await cluster.pass(70_000);
      for (const [index, reader] of readers.entries()) await connect(brokers, nodeOf(index), reader);
      if (isOutvoted) for (const { payloads } of readers) assert.deepEqual(payloads, ['before', 'during']);
      loop.setWallClock(0);
      await cluster.pass(70_000);
      for (const { payloads } of readers) assert.deepEqual(payloads.toSorted(), ['before', 'during']);
      const { payloads } = await connect(brokers, 'a', { clientId: 'reader', filters: ['kept/#'] });
      assert.equal(payloads.length, topics.length);
    });
  }
});
