import assert from 'node:assert/strict';
import { sleep } from '../../../src/base/time/waiting.ts';
import { call, type ClusterNode, defineObject, defineService } from '../../../src/index.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import type { SimCluster } from '../../../src/testing/sim-cluster.ts';

export const nodes = ['a', 'b', 'c'] as const;
const echo = defineService('echo', { version: '1.0.0', methods: { say: call<number, number>() } });
const diary = defineObject('diary', {
  slots: 8,
  state: { numbers: [] as number[] },
  methods: { add: ({ state }, number: number) => void state.numbers.push(number) },
  reads: { all: ({ state }) => state.numbers },
});

/** Three nodes with data. Each number goes through a call, an object, a stream, the registry and MQTT, in this order. */
export class BusyCluster {
  readonly brokers: SimBrokers;
  readonly cluster: SimCluster;
  readonly reader: SimMqttClient;
  readonly writer: SimMqttClient;
  /** The numbers below this one are confirmed by object, stream and registry. */
  done = 0;

  constructor(seed: number) {
    this.brokers = new SimBrokers(
      seed,
      nodes,
      { queueMax: 100_000 },
      { data: '/data', registry: { voters: nodes.map((name) => `${name}:7700`) } },
    );
    this.cluster = this.brokers.cluster;
    this.reader = new SimMqttClient(this.cluster, { clientId: 'reader', clean: false, filters: ['n'] });
    this.writer = new SimMqttClient(this.cluster, { clientId: 'writer', clean: false });
  }

  /** Starts the nodes that do not run. */
  async start(): Promise<void> {
    const missing = nodes.filter((name) => !this.cluster.running.includes(name));
    await this.brokers.startAll();
    for (const name of missing) this.cluster.node(name).rpc.register(echo, { say: (number) => number });
    await this.cluster.settle(Promise.all(missing.map((name) => this.cluster.node(name).objects.define(diary))));
  }

  async prepare(): Promise<this> {
    await this.start();
    await this.cluster.settle(this.cluster.node('a').streams.define('numbers', { copies: 2 }));
    await this.cluster.pass(6000);
    await this.connect('a', this.reader, this.writer);
    return this;
  }

  async connect(node: string, ...clients: readonly SimMqttClient[]): Promise<void> {
    for (const client of clients) client.connect(node);
    await this.cluster.until(() => clients.every(({ state }) => state === 'connected'));
  }

  /** One node sends numbers while the work runs. None of its steps may fail. */
  async during(name: string, work: () => Promise<unknown>): Promise<void> {
    const over = new AbortController();
    const sending = Promise.allSettled([this.#send(this.cluster.node(name), over.signal)]);
    const before = this.done;
    await this.cluster.until(() => this.done > before + 3);
    await work();
    over.abort();
    assert.deepEqual(await this.cluster.settle(sending), [{ status: 'fulfilled', value: undefined }]);
  }

  /** How many numbers the objects, the stream and the registry have. Fails at a gap or a repetition. */
  async count(): Promise<readonly [number, number, number]> {
    const { objects, streams, registry } = this.cluster.node('a');
    const kept = (await Promise.all([0, 1, 2, 3, 4].map((key) => objects.get(diary, String(key)).all()))).flat();
    const appended: unknown[] = [];
    for await (const { value } of (await streams.open('numbers')).read({ untilNow: true, from: 'start' })) {
      appended.push(value);
    }
    assert.deepEqual(
      kept.toSorted((left, right) => left - right),
      [...kept.keys()],
    );
    assert.deepEqual(appended, [...appended.keys()]);
    return [kept.length, appended.length, Number((await registry.get('/count'))?.value)];
  }

  async #send({ rpc, objects, streams, registry, parts }: ClusterNode, signal: AbortSignal): Promise<void> {
    const stream = await streams.open('numbers');
    for (; !signal.aborted; this.done += 1) {
      assert.equal(await rpc.invoke('echo', 'say', this.done), this.done);
      await objects.get(diary, String(this.done % 5)).add(this.done);
      await stream.append(this.done, { id: String(this.done) });
      await registry.put('/count', String(this.done + 1));
      this.writer.publish('n', String(this.done), 2);
      await sleep(parts.clock, 20);
    }
  }
}
