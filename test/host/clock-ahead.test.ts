import assert from 'node:assert/strict';
import { TokenList } from '../../src/node/logins/token-list.ts';
import { SimBrokers } from '../testing/scenarios/broker/sim-brokers.ts';
import { loadDevices } from '../../src/features/devices/api/directory.ts';
import { SimFleet } from '../testing/scenarios/devices/sim-fleet.ts';
import { SimRules, yamlToRules } from '../testing/scenarios/rules/sim-rules.ts';
import type { NodeOptions } from '../../src/node/options/node-options.ts';
import { tokensPath } from '../../src/state/resources/api/tokens-path.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { connect } from '../features/broker/cluster-fixture.ts';
import { LoneHistory } from '../features/history/embedded/lone-history.ts';
import { RolloutSite } from '../features/rollouts/rollout-site.ts';

const yearMs = 365 * 86_400_000;
const data = '/data';
const delayMs = 40_000;

/** Something that node a plans for a time `delayMs` later. */
interface Planned {
  readonly cluster: SimCluster;
  /** What other nodes need to join. */
  readonly options?: NodeOptions;
  plan(label: string): Promise<unknown>;
  isDue(label: string): boolean | Promise<boolean>;
}

async function startNode(registry = false) {
  const cluster = new SimCluster(1, ['a']);
  const node = await cluster.settle(cluster.start('a', { data, ...(registry && { registry }) }));
  const due: unknown[] = [];
  return { cluster, node, due, isDue: (label: string) => due.includes(label) };
}

async function startBroker() {
  const brokers = await new SimBrokers(1, ['a'], {}, { data }).startAll();
  const reader = await connect(brokers, 'a', { clientId: 'reader', filters: ['later'] });
  return { brokers, cluster: brokers.cluster, isDue: (label: string) => reader.payloads.includes(label) };
}

async function startDevices() {
  const cluster = new SimCluster(1, ['a']);
  await cluster.settle(new SimFleet(cluster).start('a', { data }));
  return { cluster, node: cluster.node('a') };
}

const kinds: Record<string, () => Promise<Planned>> = {
  async reminders() {
    const { cluster, node, due, isDue } = await startNode();
    const defined = node.objects.define('bell', {
      state: {},
      methods: {
        wind: (object) => object.setReminder('ring', { afterMs: delayMs }),
        ring: (object) => void due.push(object.key),
      },
    });
    const bells = await cluster.settle(defined);
    return { cluster, isDue, plan: (label) => cluster.settle(node.objects.get(bells, label).wind()) };
  },

  async 'delayed jobs'() {
    const { cluster, node, due, isDue } = await startNode(true);
    await cluster.settle(node.jobs.define('work', {}, ({ id }) => void due.push(id)));
    return { cluster, isDue, plan: (id) => cluster.settle(node.jobs.start('work', { id, delayMs })) };
  },

  async 'events of publishAt'() {
    const { cluster, node, due, isDue } = await startNode();
    node.bus.subscribe('/later', ({ value }) => void due.push(value));
    const plan = (label: string): Promise<void> =>
      cluster.settle(node.streams.publishAt(node.parts.clock.wallMs() + delayMs, '/later', label));
    return { cluster, isDue, plan };
  },

  async 'ends of entries with a ttl'() {
    const { cluster, node } = await startNode();
    const map = node.shared.map('m');
    return {
      cluster,
      plan: (label) => cluster.settle(map.set(label, 1, { ttlMs: delayMs })),
      isDue: async (label) => (await cluster.settle(map.get(label))) === undefined,
    };
  },

  async 'ends of tokens'() {
    const { cluster, node } = await startNode(true);
    const { registry, parts } = node;
    const tokens = new TokenList({
      ...parts,
      registry,
      readPasswordFingerprints: async () => () => Promise.resolve(undefined),
    });
    const plan = (label: string): Promise<unknown> => {
      const createdMs = parts.clock.wallMs();
      const token = { user: 'anna', label, createdMs, expiresMs: createdMs + delayMs, hash: `${'A'.repeat(43)}=` };
      return cluster.settle(registry.put(`${tokensPath}/${label}`, JSON.stringify(token)));
    };
    const isDue = async (label: string): Promise<boolean> =>
      (await cluster.settle(tokens.read())).validTokens.every(({ id }) => id !== label);
    return { cluster, plan, isDue };
  },

  async 'delayed MQTT messages'() {
    const { brokers, cluster, isDue } = await startBroker();
    const client = await connect(brokers, 'a', { clientId: 'sender' });
    return { cluster, isDue, plan: async (label) => client.publish(`$delayed/${delayMs / 1000}/later`, label, 1) };
  },

  async 'delayed wills'() {
    const { brokers, cluster, isDue } = await startBroker();
    const plan = async (payload: string): Promise<void> => {
      const will = { topic: 'later', payload, qos: 1, properties: { willDelayInterval: delayMs / 1000 } } as const;
      (await connect(brokers, 'a', { clientId: payload, createWill: () => will })).drop();
    };
    return { cluster, isDue, plan };
  },

  async 'timers of rules'() {
    const rule = `name: r\nfrom: /in/{id}\neach: id\nalarm: { raise: value > 0, for: ${delayMs}ms }`;
    const rules = new SimRules(1, ['a'], { node: { data }, rules: (clock) => yamlToRules(rule, clock) });
    await rules.start('a');
    await rules.awaitStable();
    const { cluster } = rules;
    const { bus } = cluster.node('a');
    const raised: string[] = [];
    bus.subscribe('/alarm/**', ({ topic }) => void raised.push(topic));
    return {
      cluster,
      plan: async (label) => bus.publish(`/in/${label}`, 1),
      isDue: (label) => raised.some((topic) => topic.includes(label)),
    };
  },

  async 'ends of kept commands'() {
    const { cluster, node } = await startDevices();
    const { devices } = node;
    return {
      cluster,
      plan: (label) => cluster.settle(devices.command(`p/${label}`, 'open', 1, { ifOffline: 'keep', keepMs: delayMs })),
      isDue: async (label) => ((await cluster.settle(devices.get(`p/${label}`))).kept ?? []).length === 0,
    };
  },

  async 'ends of old secrets'() {
    const { cluster, node } = await startDevices();
    const { devices } = node;
    const plan = async (label: string): Promise<void> => {
      await devices.put(`p/${label}`, { secrets: { password: 'old' } });
      await devices.rotate(`p/${label}`, { secret: 'new', overlapMs: delayMs });
    };
    const directory = await cluster.settle(loadDevices(node));
    const isDue = async (id: string): Promise<boolean> =>
      (await cluster.settle(directory.login({ device: { product: 'p', id }, secret: 'old' }))).verdict !== 'admitted';
    return { cluster, plan: (label) => cluster.settle(plan(label)), isDue };
  },

  async 'deadlines of rollouts'() {
    const site = await RolloutSite.start();
    const plan = async (label: string): Promise<void> => {
      site.device(label, 'hangs').connect();
      await site.apply({ timeout: `${delayMs}ms`, failedMax: '100%' }, 1000);
    };
    const isDue = async (label: string): Promise<boolean> =>
      (await site.show()).some((row) => row.startsWith(`${label} failed`));
    return { cluster: site.plant, options: { registry: site.plant.registry }, plan, isDue };
  },
};

const witnesses = { 'two other machines': ['b', 'c'], 'the only other machine @slow': ['b'] };

for (const [witness, others] of Object.entries(witnesses)) {
  describe(`a node whose clock is a year ahead of ${witness}`, function clockAhead() {
    this.timeout(120_000);

    async function doubt(cluster: SimCluster, options?: NodeOptions): Promise<(offsetMs: number) => void> {
      cluster.doubtsJumps = true;
      await cluster.settle(Promise.all(others.map((name) => cluster.start(name, { ...options, seeds: ['a:7700'] }))));
      await cluster.pass(1000);
      return (offsetMs) => cluster.network.machine('a').loop.setWallClock(offsetMs);
    }

    for (const [name, start] of Object.entries(kinds)) {
      it(`preserves the due time of ${name} from before and during the jump`, async () => {
        const planned = await start();
        const { cluster } = planned;
        const setClock = await doubt(cluster, planned.options);
        const look = async (afterMs: number): Promise<boolean[]> => {
          await cluster.pass(afterMs);
          return [await planned.isDue('before'), await planned.isDue('during')];
        };
        await planned.plan('before');
        await cluster.pass(100);
        setClock(yearMs);
        await planned.plan('during');
        assert.deepEqual(await look(20_000), [false, false]);
        setClock(0);
        assert.deepEqual(await look(10_000), [false, false]);
        assert.deepEqual(await look(20_000), [true, true]);
      });
    }

    it('gives a reading without a timestamp the correct time', async () => {
      const history = new LoneHistory();
      const { cluster } = history;
      cluster.network.machine('a').loop.setWallClock(0);
      await history.start();
      const setClock = await doubt(cluster);
      const fromMs = Math.floor(cluster.simulator.wallMs());
      setClock(yearMs);
      history.node.bus.publish('/device/p/d/message/property/report', { properties: { level: 1 } });
      await cluster.pass(5000);
      assert.equal((await history.points(['p/d'], { fromMs, toMs: fromMs + 1000 })).length, 1);
    });
  });
}
