import assert from 'node:assert/strict';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import type { BridgeInfo } from '../../../src/features/bridges/api.ts';
import { addsUp } from '../../testing/scenarios/bridges/bridge-checker.ts';
import { type Arrival, SimTarget } from '../../testing/scenarios/bridges/sim-target.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

type Fields = Record<string, unknown>;

/** Simulated nodes with the bridge `up`, and three servers for it. */
export class BridgeLab {
  readonly cluster: SimCluster;
  readonly arrivals: Arrival[] = [];
  readonly targets: readonly [SimTarget, SimTarget, SimTarget];
  readonly logged: string[] = [];
  readonly published: number[] = [];

  constructor(names: readonly string[] = ['a']) {
    this.cluster = new SimCluster(7, names);
    const target = (name: string): SimTarget => new SimTarget(this.cluster, name, this.arrivals);
    this.targets = [target('t0'), target('t1'), target('t2')];
  }

  get node(): ClusterNode {
    return this.cluster.node(this.cluster.running[0] ?? '');
  }

  get texts(): string[] {
    return this.arrivals.map(({ text }) => text);
  }

  async open(fields: Fields = {}, options: NodeOptions = {}): Promise<this> {
    const keep = (...line: unknown[]): void => void this.logged.push(JSON.stringify(line));
    for (const target of this.targets) await this.cluster.settle(target.listen());
    await this.cluster.startAll({
      data: 'data',
      logger: { error: keep, warn: keep, info: keep, debug: keep },
      ...options,
    });
    await this.cluster.pass(2000);
    await this.apply(fields);
    await this.cluster.pass(6000);
    return this;
  }

  async apply(fields: Fields = {}, name = 'up'): Promise<void> {
    const { cluster } = this;
    await cluster.settle(Promise.all(cluster.running.map((node) => this.startOn(node, fields, name))));
  }

  startOn(node: string, fields: Fields, name = 'up'): Promise<void> {
    return this.cluster.node(node).bridges.start(name, {
      server: 'tcp://t0:1883',
      backup_server: ['mqtt-tcp://t1', 'mqtt://t2'],
      connect_timeout: '2s',
      forwards: ['/plant/**'],
      ...fields,
    });
  }

  /** Publishes the next numbers, on `keys` topics. */
  publish(count: number, keys = 1, node: ClusterNode = this.node): void {
    for (let index = 0; index < count; index += 1) {
      const value = this.published.push(this.published.length + 1);
      node.bus.publish(`/plant/${value % keys}`, value);
    }
  }

  /** Also checks the sum. */
  async info(name = 'up'): Promise<BridgeInfo> {
    const info = await this.cluster.settle(this.node.bridges.info(name));
    assert.ok(addsUp(info.counters), JSON.stringify(info.counters));
    return info;
  }

  /** Simulated milliseconds until the condition is true. */
  async time(condition: () => boolean): Promise<number> {
    const startMs = this.cluster.simulator.now();
    await this.cluster.until(condition);
    return this.cluster.simulator.now() - startMs;
  }

  deadReasons(): Promise<string[]> {
    const read = async (): Promise<string[]> => {
      const reasons: string[] = [];
      for await (const { headers } of (await this.node.streams.open('bridge.up.dead')).read({ untilNow: true })) {
        reasons.push(headers['dead-letter-reason'] ?? '');
      }
      return reasons;
    };
    return this.cluster.settle(read());
  }
}
