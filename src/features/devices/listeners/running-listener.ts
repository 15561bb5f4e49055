import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import type { GatewayStats } from '../session/gateway-counters.ts';
import type { HostNode } from '../../../host/host-node.ts';
import type { DeviceListenerOptions } from './options.ts';
import { type ListenerPlan, planListener } from './listener-plan.ts';
import { ListenerSockets } from './listener-sockets.ts';
import { type OpenDeviceListener, openDeviceListener } from './open-device-listener.ts';

/** A running listener, which connects the devices of one address to one node. `await using` stops it. */
export interface DeviceListener extends AsyncDisposable {
  /** The `host:port` that the listener listens on, or connects to. */
  readonly address: string;
  /**
   * Replaces all options. Devices stay connected if only `protocol`, `paused`, limits or the listener's own certificate
   * differ. If it rejects, the previous options stay in effect.
   */
  update(options: DeviceListenerOptions): Promise<void>;
  /** Counters of the gateway and of its transport, and the last message that was refused. */
  stats(): GatewayStats;
  /** Disconnects every device. Idempotent. A node stops its listeners when it stops. */
  stop(): Promise<void>;
}

/** A listener that survives changes of its options, by reopening its socket when necessary. */
export class RunningListener implements DeviceListener {
  readonly #node: HostNode;
  readonly #name: string | undefined;
  readonly #removeStopHook: Unlisten;
  #current: OpenDeviceListener;
  /**
   * `down` means that the socket is closed: a replacement is in progress, or both the new and the previous options
   * failed to open.
   */
  #state: 'open' | 'down' | 'stopped' = 'open';
  readonly #serialize = createSerializer();

  /** `name` is that of the listener's resource, if it has one. */
  static async start(node: HostNode, options: DeviceListenerOptions, name?: string): Promise<RunningListener> {
    return new RunningListener(node, await openDeviceListener(node, planListener(options), name), name);
  }

  constructor(node: HostNode, open: OpenDeviceListener, name: string | undefined) {
    this.#node = node;
    this.#name = name;
    this.#current = open;
    this.#removeStopHook = node.parts.onStop('listener', () => this.stop());
  }

  get address(): string {
    return this.#current.gateway.address;
  }

  stats(): GatewayStats {
    return this.#current.gateway.stats();
  }

  update(options: DeviceListenerOptions): Promise<void> {
    return this.#serialize(async () => {
      if (this.#state === 'stopped') throw new ClusterError('stopped', 'the listener has stopped: start a new one');
      const plan = planListener(options);
      if (this.#state === 'down') await this.#reopen(plan);
      else if (!(await this.#current.change(plan))) await this.#replace(plan);
    });
  }

  stop(): Promise<void> {
    return this.#serialize(() => {
      this.#state = 'stopped';
      this.#removeStopHook();
      return this.#current.stop();
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /**
   * Replaces the listener with a new one. On another port, the new one opens before the old one stops. Otherwise the
   * old one must stop first, and is reopened if the new one fails.
   */
  async #replace(plan: ListenerPlan): Promise<void> {
    const old = this.#current;
    const hasOtherPort = plan.options.listen !== undefined && !this.address.endsWith(`:${plan.address.port}`);
    if (hasOtherPort) {
      await this.#reopen(plan);
      await old.stop();
      return;
    }
    await this.#dryRun(plan);
    await old.stop();
    this.#state = 'down';
    try {
      await this.#reopen(plan);
    } catch (error) {
      await this.#reopen(old.plan);
      throw error;
    }
  }

  /** Tries the plan on a temporary port, to detect a wrong host or certificate before the devices are disconnected. */
  async #dryRun(plan: ListenerPlan): Promise<void> {
    const sockets = new ListenerSockets(this.#node.parts);
    await sockets.use(plan);
    sockets.stop();
    if (plan.options.listen === undefined) return;
    const probe = await sockets.listen({ ...plan.address, port: 0 }, (connection) => connection.destroy());
    await probe.close();
  }

  async #reopen(plan: ListenerPlan): Promise<void> {
    this.#current = await openDeviceListener(this.#node, plan, this.#name);
    this.#state = 'open';
  }
}
