import type { Given } from '../../config/field.ts';
import { choice, text, time } from '../../config/kinds.ts';
import { methodOptions } from '../../config/method-options.ts';
import type { DenyRule, DenyTarget } from './access/deny-list.ts';
import { type BrokerCounters, createBrokerCounters } from './broker-counters.ts';
import { addressToText } from '../../base/address.ts';
import { ClusterError } from '../../base/errors.ts';
import { type BrokerSettings, resolveBrokerSettings } from './broker-settings.ts';
import type { MqttBrokerOptions } from './options.ts';
import type { OpenBroker } from './open-broker.ts';
import type { DenyReport } from './admin-rows.ts';
import type { HostNode } from '../../host/host-node.ts';
import { loadDevices } from '../devices/api/directory.ts';
import { checkRunning } from '../../host/running-node.ts';
import { UndoStack } from '../../base/collections/undo-stack.ts';
import { placementOf } from '../../state/placement/feature.ts';
import { toBuiltInNode } from '../../host/host-of.ts';

const denyOptions = methodOptions({
  /** What `value` is. */
  by: choice(['client', 'user', 'address', 'client-pattern', 'user-pattern'], { required: true }),
  /** A client id, a user, an IP address or a range such as `10.0.0.0/8`, or a pattern with `*` for any text. */
  value: text({ required: true }),
  /** When the entry ends. @defaultValue never */
  until: time({ aliases: ['untilMs'] }),
  /** A note for people. Clients do not see it. */
  reason: text(),
});

/** The MQTT broker of one node. `await using` stops it. */
export interface MqttBroker extends AsyncDisposable {
  /** `host:port` of the first listener. */
  readonly address: string;
  /** The URL of each listener, after the start. */
  readonly urls: readonly string[];
  /** Starts to listen. Rejects with `address-in-use`. */
  start(): Promise<void>;
  /** Disconnects every client and stops listening. Idempotent. When the node stops, it stops its broker first. */
  stop(): Promise<void>;
  /** A snapshot of the broker's counters. */
  stats(): Readonly<BrokerCounters>;
  /** Disconnects clients and refuses them on all nodes. Rejects with `invalid-options`. */
  deny(rule: Given<typeof denyOptions>): Promise<DenyReport>;
  /** Removes an entry of the deny list. Rejects with `invalid-options` if there is none. */
  allow(target: DenyTarget): Promise<DenyReport>;
  /** The deny list. */
  denied(): readonly DenyRule[];
  /**
   * Reloads certificates, password files and the ACL file now. Without this call, a change takes effect within a
   * second.
   */
  reload(): Promise<void>;
}

/**
 * Runs an MQTT broker on a running node. The topic `a/b` of its clients is `/mqtt/a/b` on the bus. Throws
 * `invalid-options`, `insecure-address`, `not-started` or `stopped`.
 *
 * @example
 * const broker = createMqttBroker(node, { listen: '127.0.0.1:1883' });
 * await broker.start();
 * node.bus.subscribe('/mqtt/room/*', ({ topic, value }) => console.log(topic, value));
 */
export function createMqttBroker(node: HostNode, options: MqttBrokerOptions = {}): MqttBroker {
  checkRunning(node);
  return new BrokerOnNode(toBuiltInNode(node), resolveBrokerSettings(options));
}

class BrokerOnNode implements MqttBroker {
  readonly #node: HostNode;
  readonly #settings: BrokerSettings;
  readonly #counters = createBrokerCounters();
  /** The cleanup steps, which run in reverse order on a stop or a failed start. */
  readonly #undo = new UndoStack();
  #open: OpenBroker | undefined;
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;

  constructor(node: HostNode, settings: BrokerSettings) {
    this.#node = node;
    this.#settings = settings;
  }

  get address(): string {
    const { scheme, address } = this.#open?.listeners[0] ?? this.#settings.listeners[0];
    return scheme === 'unix' ? address.host : addressToText(address);
  }

  get urls(): readonly string[] {
    return this.#open?.listeners.map(({ url }) => url) ?? [];
  }

  start(): Promise<void> {
    this.#starting ??= this.#start();
    return this.#starting;
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  stats(): Readonly<BrokerCounters> {
    return { ...this.#counters };
  }

  async deny(rule: Given<typeof denyOptions>): Promise<DenyReport> {
    const { until, ...entry } = denyOptions.read('broker.deny', rule);
    return this.#requireRunning().sharedDenyList.deny(until === undefined ? entry : { ...entry, untilMs: until });
  }

  async allow(target: DenyTarget): Promise<DenyReport> {
    // A program may pass an entry of `denied()`.
    return this.#requireRunning().sharedDenyList.allow(denyOptions.read('broker.allow', target));
  }

  denied(): readonly DenyRule[] {
    return this.#requireRunning().gate.denyList.rules;
  }

  async reload(): Promise<void> {
    await this.#requireRunning().files.reload();
  }

  #requireRunning(): OpenBroker {
    if (this.#stopping !== undefined) throw new ClusterError('stopped', 'the broker has stopped');
    if (this.#open === undefined) {
      throw new ClusterError('not-started', 'the broker does not run yet; await start() first');
    }
    return this.#open;
  }

  async #start(): Promise<void> {
    const node = this.#node;
    checkRunning(node);
    // Load the features that the broker depends on. The node may stop meanwhile, so it is checked again afterwards.
    await placementOf(node);
    if ((this.#settings.options.devices ?? false) !== false) await loadDevices(node);
    checkRunning(node);
    const report = (error: unknown): void =>
      node.parts.logger.error('a part of the MQTT broker failed to stop', { error });
    const onStop = (stop: () => void | Promise<void>): void =>
      this.#undo.push(() => Promise.resolve().then(stop).catch(report));
    onStop(node.parts.onStop('mqtt broker', () => this.stop()));
    try {
      await node.startup.whenReady();
      // Imported lazily, so that only nodes with a broker load its modules.
      const { openBroker } = await import('./open-broker.ts');
      // `stop` may have been called during the import.
      if (this.#stopping !== undefined) return;
      this.#open = await openBroker({ node, settings: this.#settings, counters: this.#counters, onStop });
    } catch (error) {
      await this.#undo.run();
      throw error;
    }
  }

  async #stop(): Promise<void> {
    // If the start failed, its caller has already received the error.
    await Promise.allSettled([this.#starting]);
    await this.#undo.run();
  }
}
