import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { SimBrokers } from '../../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { type SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
/** The longest time without a success on the healthy nodes, and after the healing on all nodes. A wipe begins with a kill. */
const goalsMs = { stop: 1000, wipe: 3000, pause: 10_000, cut: 10_000, healed: 15_000 };
const pauseMs = 11_000;
const works = ['report', 'write', 'question', 'compact'] as const;

type Harm = Exclude<keyof typeof goalsMs, 'healed'>;
type Work = (typeof works)[number];

/** Three nodes with a broker and a history. */
class Site {
  readonly #brokers = new SimBrokers(1, names, { slots: 2 }, { ...withReplication(names), history: true });
  readonly cluster: SimCluster = this.#brokers.cluster;

  constructor() {
    const fleet = new SimFleet(this.cluster);
    this.cluster.deviceSlots = 2;
    this.#brokers.openDevices = async (node) => {
      await fleet.open(node, true);
      return {
        accept: (client) => fleet.accept(node.name, client),
        findCommandFilter: () => undefined,
        reportUnreceived: () => undefined,
      };
    };
  }

  async findLeader(): Promise<string> {
    const inbox = await this.cluster.settle(this.cluster.node('a').streams.open('history.default.inbox'));
    return (await this.cluster.settle(inbox.info())).home;
  }

  /** Resolves when the harm is done, which takes time only for a stop. */
  async strike(harm: Harm, victim: string): Promise<void> {
    const { cluster } = this;
    const { faults } = cluster.network;
    if (harm === 'stop') await cluster.stop(victim);
    if (harm === 'wipe') {
      cluster.kill(victim, 'reset');
      cluster.disk(victim).remove(/./);
    }
    if (harm === 'pause') cluster.network.machine(victim).loop.stall(pauseMs, 'timer');
    for (const other of harm === 'cut' ? names.filter((name) => name !== victim) : []) {
      faults.cut(victim, other);
      faults.cut(other, victim);
    }
  }

  /** Asserts that everything works on all nodes in time. */
  async heal(): Promise<void> {
    const { cluster } = this;
    const sinceMs = cluster.simulator.now();
    cluster.network.faults.heal();
    await this.#brokers.open(names.filter((name) => !cluster.running.includes(name)));
    const startMs = cluster.simulator.now() - sinceMs;
    assertWithin(await cluster.settle(this.measure(names), 120_000), goalsMs.healed - startMs);
  }

  /** Tries each work on each node until it succeeds, and again while `isOn`. Resolves with the longest time of each work. */
  async measure(nodes: readonly string[], isOn = (): boolean => false): Promise<ReadonlyMap<Work, number>> {
    const { simulator } = this.cluster;
    const times = new Map<Work, number>();
    const repeat = async (node: string, work: Work): Promise<void> => {
      for (let isLast = false; !isLast;) {
        isLast = !isOn();
        const sinceMs = simulator.now();
        while (!(await this.#try(node, work).catch(toFailure))) await sleep(simulator, 100);
        times.set(work, Math.max(times.get(work) ?? 0, simulator.now() - sinceMs));
        if (!isLast) await sleep(simulator, 100);
      }
    };
    await Promise.all(nodes.flatMap((node) => works.map((work) => repeat(node, work))));
    return times;
  }

  async #try(node: string, work: Work): Promise<boolean> {
    if (work === 'report') return this.#report(node);
    const { history } = this.cluster.node(node);
    const timeMs = this.cluster.simulator.wallMs();
    if (work === 'question') return (await history.points({ from: 0 })).items.length > 0;
    await history.write([{ device: `${work}/${node}`, timeMs, properties: { n: 1 } }]);
    if (work === 'compact') await history.compact();
    return true;
  }

  async #report(node: string): Promise<boolean> {
    const client = new SimMqttClient(this.cluster, {
      clientId: node,
      clean: true,
      onAdmitted: (own) => own.publish(`meter/${node}/report`, '{"n":1}', 1),
    });
    client.connect(node);
    const isOpen = (): boolean =>
      client.state === 'connecting' || (client.state === 'connected' && client.openCount > 0);
    while (isOpen()) await sleep(this.cluster.simulator, 50);
    client.drop();
    return client.acknowledged.size > 0;
  }
}

function toFailure(error: unknown): false {
  if (error instanceof ClusterError) return false;
  throw error;
}

function assertWithin(times: ReadonlyMap<Work, number>, goalMs: number): void {
  assert.deepEqual(
    [...times].filter(([, ms]) => ms > goalMs),
    [],
    `these took more than ${goalMs} ms`,
  );
}

describe('reports, writes, queries and compactions of a history with three replicas @slow', function () {
  this.timeout(180_000);

  // One cluster meets all faults, because its start costs more than a fault.
  let site: Site;

  before(async () => {
    site = new Site();
    await site.heal();
  });

  for (const [harm, whom] of [
    ['stop', 'the leader'],
    ['wipe', 'the leader'],
    ['cut', 'the leader'],
    ['pause', 'another node'],
  ] as const) {
    it(`resume within ${goalsMs[harm]} ms after a ${harm} of ${whom}, and on all nodes soon after the fault heals`, async () => {
      const { cluster } = site;
      // The node of the last fault gets its copies back.
      await cluster.pass(2000);
      const leader = await site.findLeader();
      const victim = must(
        names.find((name) => (name === leader) === (whom === 'the leader')),
        'a victim',
      );
      const healthy = names.filter((name) => name !== victim);
      let isStriking = true;
      const measuring = site.measure(healthy, () => isStriking);
      await cluster.pass(10);
      const sinceMs = cluster.simulator.now();
      await cluster.settle(site.strike(harm, victim));
      isStriking = false;
      assertWithin(await cluster.settle(measuring), goalsMs[harm]);
      if (harm === 'pause') await cluster.pass(Math.max(0, sinceMs + pauseMs - cluster.simulator.now()));
      await site.heal();
    });
  }

  it('work soon after the leader was isolated for minutes, and failed to compact all that time', async () => {
    const { cluster } = site;
    await cluster.pass(2000);
    const leader = await site.findLeader();
    const { history, streams } = cluster.node(leader);
    await cluster.settle(history.write([{ device: 'p/1', timeMs: cluster.simulator.wallMs(), properties: { n: 1 } }]));
    const young = await cluster.settle(streams.open('history.default.young'));
    const compacting = history.compact();
    // The flush has begun when its first page is there.
    await cluster.settle(young.read({ from: 'new' })[Symbol.asyncIterator]().next());
    for (const name of names) if (name !== leader) cluster.kill(name, 'reset');
    await cluster.pass(150_000);
    await site.heal();
    await cluster.settle(compacting);
  });
});
