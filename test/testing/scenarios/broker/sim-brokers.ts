import { Revocations } from '../../../../src/cluster/access/revocations.ts';
import type { Login } from '../../../../src/features/broker/access/admitted.ts';
import { ClientGate } from '../../../../src/features/broker/access/client-gate.ts';
import { Broker } from '../../../../src/features/broker/broker.ts';
import { createBrokerCounters } from '../../../../src/features/broker/broker-counters.ts';
import { type BrokerLimits, brokerLimits } from '../../../../src/features/broker/options.ts';
import { assert } from '../../../../src/base/assert.ts';
import { MqttServer } from '../../../../src/features/broker/gateway/mqtt-server.ts';
import { serveBroker } from '../../../../src/features/broker/broker-service.ts';
import { otherNodesOf } from '../../../../src/features/broker/cluster/other-nodes.ts';
import type { BrokerDevices } from '../../../../src/features/broker/devices/device-view.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { replicationFactorOf } from '../../../../src/host/replication-factor.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import type { Placement, RoleInfo } from '../../../../src/state/placement/api.ts';
import { nodeSinksOf } from '../../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { placementOf } from '../../../../src/state/placement/feature.ts';
import { read } from '../../../../src/config/read.ts';
import { brokerMetrics } from '../../../../src/features/broker/broker-metrics.ts';

interface StartedBroker {
  readonly broker: Broker;
  readonly placement: Placement;
  readonly stop: () => Promise<void>;
}

/**
 * A simulated cluster for tests of the MQTT broker: whole nodes, each with a broker on port 1883. The brokers hash
 * client ids and retained topics into slots. Each slot has an owner node, which stores its sessions and retained
 * messages, and a replica on another node.
 */
export class SimBrokers {
  readonly cluster: SimCluster;
  /** Opens the device gateway of a broker. Set it before the first node starts. */
  openDevices: ((node: ClusterNode) => Promise<BrokerDevices>) | undefined;
  /** Creates the logins of a broker. Set it before the first node starts. */
  openLogins: ((node: ClusterNode, revocations: Revocations) => readonly Login[]) | undefined;
  readonly #names: readonly string[];
  readonly #limits: BrokerLimits;
  readonly #options: NodeOptions;
  readonly #started = new Map<string, StartedBroker>();

  constructor(seed: number, names: readonly string[], limits: BrokerLimits = {}, options: NodeOptions = {}) {
    this.cluster = new SimCluster(seed, names);
    this.#names = names;
    this.#limits = { slots: 8, sysPeriodMs: 0, ...limits };
    this.#options = options;
  }

  /** True if every node sees all others, each slot has one owner and a complete replica, and no slot is moving. */
  get isStable(): boolean {
    const { running } = this.cluster;
    if (running.some((name) => this.cluster.node(name).members().length !== running.length)) return false;
    const infos = running
      .flatMap((name) => this.#started.get(name)?.placement.info() ?? [])
      .filter(({ role }) => role === 'mqtt');
    const sum = (count: (info: RoleInfo) => number): number => infos.reduce((total, info) => total + count(info), 0);
    return (
      sum(({ owned }) => owned) === this.#limits.slots && sum(({ incomplete, moving }) => incomplete + moving) === 0
    );
  }

  broker(name: string): Broker {
    const started = this.#started.get(name);
    assert(started !== undefined, `a broker on ${name}`);
    return started.broker;
  }

  /** Returns the node that owns a client id or a retained topic, and the node with its replica (`copy`). */
  placeOf(key: string): { readonly owner: string; readonly copy: string } {
    const explain = (name = ''): ReturnType<Placement['explain']> | undefined =>
      this.#started.get(name)?.placement.explain('mqtt', key);
    const owner = explain(this.cluster.running[0])?.owner ?? '';
    return { owner, copy: explain(owner)?.copy ?? '' };
  }

  /** Starts the nodes that are not running, and waits until `isStable`. */
  async startAll(): Promise<this> {
    await this.start(this.#names.filter((name) => !this.cluster.running.includes(name)));
    return this;
  }

  /**
   * Starts some nodes, and waits until `isStable`. `suffix` is appended to the machine's name to form the node's name.
   */
  async start(names: readonly string[], suffix = '', options: NodeOptions = {}): Promise<void> {
    await this.open(names, suffix, options);
    await this.untilStable();
  }

  /** Like `start`, but it only waits until the ports are open. */
  async open(names: readonly string[], suffix = '', options: NodeOptions = {}): Promise<void> {
    await this.cluster.settle(Promise.all(names.map((name) => this.launch(name, { ...options, name: name + suffix }))));
  }

  /** Lets time pass until `isStable`. */
  async untilStable(): Promise<void> {
    for (let step = 0; step === 0 || !this.isStable; step += 1) {
      assert(step < 1200, 'brokers that are calm within two minutes');
      await this.cluster.pass(100);
    }
  }

  /**
   * Starts one node, and resolves when its port is open. The caller must let time pass. It repeats the steps of
   * `createMqttBroker`, which loads its modules in real time and so cannot run in a simulation.
   */
  async launch(name: string, options: NodeOptions = {}): Promise<void> {
    await this.#openBroker(name, await this.cluster.start(name, { ...this.#options, ...options }));
  }

  /** Like `launch`, on a node that is running without a broker. */
  launchOn(name: string): Promise<void> {
    return this.#openBroker(name, this.cluster.node(name));
  }

  /** Stops a broker, and leaves its node running. */
  async stopBroker(name: string): Promise<void> {
    await this.#started.get(name)?.stop();
  }

  async #openBroker(name: string, node: ClusterNode): Promise<void> {
    const { parts, bus } = node;
    const { clock, logger, deviceConnections: connections } = parts;
    const shared = { clock, logger, random: parts.random.fork('broker') };
    const placement = await placementOf(node);
    const packetBytesMax = 1_048_576;
    const limits = read(brokerLimits, this.#limits);
    const isAlone = (): boolean => node.members().length <= 1;
    const counters = createBrokerCounters();
    const revocations = new Revocations();
    const logins = this.openLogins?.(node, revocations) ?? [];
    const gate = new ClientGate({ ...shared, counters, logins, revocations });
    const broker = new Broker({
      ...shared,
      bus,
      placement,
      links: parts.links(),
      limits,
      connectTimeoutMs: 10_000,
      packetBytesMax,
      counters,
      acknowledgementLatency: brokerMetrics.acknowledgementDuration.in(parts.metrics),
      health: healthOf(node),
      otherNodes: otherNodesOf(node),
      copies: replicationFactorOf(node),
      hasDisk: parts.storage !== undefined,
      durablePublisher: nodeSinksOf(node),
      gate,
      devices: await this.openDevices?.(node),
      isAlone,
    });
    const server = new MqttServer(
      { ...shared, connections },
      { listen: { host: name, port: 1883 }, packetBytesMax, insecure: true },
    );
    const service = serveBroker(node, broker, () => server.closePort());
    const stop = async (): Promise<void> => {
      await server.closePort();
      await broker.stop();
      service.stop();
      await server.stop();
    };
    this.#started.set(name, { broker, placement, stop });
    parts.onStop('mqtt broker', stop);
    await Promise.all([broker.whenReady(), nodeSinksOf(node).prepareForClients()]);
    await server.servePackets(broker);
    service.advertise(`${name}:1883`);
  }
}
