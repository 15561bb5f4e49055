import { ClusterError, readField } from '../../../../src/base/errors.ts';
import { after } from '../../../../src/base/clock.ts';
import { bytesToText, textToBytes } from '../../../../src/base/text.ts';
import type { DeviceClientHandlers, TransportMessage } from '../../../../src/features/devices/api/device.ts';
import type { SimFleet } from '../devices/sim-fleet.ts';
import type { RolloutChecker } from './rollout-checker.ts';

/**
 * How a device handles an update. After its first progress event, `slow` is silent for a long time, and `hangs`
 * forever. `deaf` ignores its orders.
 */
export type UpdateBehaviour = 'quick' | 'slow' | 'fails' | 'refuses' | 'hangs' | 'deaf';

/** The environment that all devices of a simulation share. */
export interface UpdateWorld {
  readonly fleet: SimFleet;
  readonly checker: Pick<RolloutChecker, 'onOrder' | 'onProgress' | 'onEnd'>;
  /** Picks a running node. */
  readonly pickNode: () => string;
}

const slowMs = 70_000;
const networkMs = 5;

/**
 * A simulated device for tests of firmware rollouts, which speaks the JSON device protocol. When it gets an order,
 * which is the command `firmware` with the version to install, it reacts according to its `behaviour` and reports to
 * the checker. It restarts between its last progress event and reporting the new version.
 */
export class UpdatingDevice {
  readonly name: string;
  /** The input of each order that the device has received. */
  readonly orders: unknown[] = [];
  behaviour: UpdateBehaviour;
  version: string;
  node: string | undefined;
  readonly #world: UpdateWorld;
  #handlers: DeviceClientHandlers | undefined;
  #orderId: string | undefined;
  /** The last event, until it is acknowledged. It is resent after a reconnect, like a QoS 1 message. */
  #unacknowledgedEvent: object | undefined;

  constructor(world: UpdateWorld, name: string, behaviour: UpdateBehaviour = 'quick', version = '1') {
    this.#world = world;
    this.name = name;
    this.behaviour = behaviour;
    this.version = version;
  }

  connect(node = this.#world.pickNode()): this {
    // The handlers of this connection. If `#handlers` differs, the connection has ended or was replaced.
    let connectionHandlers: DeviceClientHandlers | undefined;
    this.node = node;
    this.#world.fleet.accept(node, {
      clientId: this.name,
      remote: '10.0.0.1:1',
      user: undefined,
      allows: () => true,
      listen: (handlers) => void (this.#handlers = connectionHandlers = handlers),
      send: async (message) => {
        if (connectionHandlers !== this.#handlers) throw new ClusterError('unavailable', 'the device has gone');
        const copy = { ...message, payload: message.payload.slice() };
        this.#later(networkMs, () => (connectionHandlers === this.#handlers ? this.#onCommand(copy) : undefined));
      },
      close: (reason) => {
        if (connectionHandlers !== this.#handlers) return;
        this.#handlers = undefined;
        connectionHandlers?.onClosed(reason);
        this.onNodeLost(1000);
      },
    });
    this.#handlers?.onSubscribe(`${this.name}/command/+`);
    this.#publish('report', { firmware: this.version });
    return this;
  }

  disconnect(): void {
    const handlers = this.#handlers;
    [this.#handlers, this.node] = [undefined, undefined];
    handlers?.onClosed('lost');
  }

  /** Drops the connection, and reconnects to a running node after `pauseMs`. */
  onNodeLost(pauseMs: number): void {
    [this.#handlers, this.node] = [undefined, undefined];
    this.#later(pauseMs, () => {
      if (this.node === undefined) this.connect();
      if (this.#unacknowledgedEvent !== undefined) void this.#sendEvent(this.#unacknowledgedEvent);
    });
  }

  #onCommand({ topic, payload }: TransportMessage): void {
    const { fleet, checker } = this.#world;
    const command: unknown = JSON.parse(bytesToText(payload));
    const [id, order] = [readField(command, 'id'), readField(command, 'input')];
    if (topic.endsWith('/read')) {
      this.#publish('reply', { id, output: { firmware: this.version } });
      return;
    }
    if (!topic.endsWith('/firmware')) {
      this.#publish('reply', { id, error: 'unknown command' });
      return;
    }
    const orderId = String(readField(order, 'id'));
    this.orders.push(order);
    checker.onOrder(this.name, orderId, fleet.cluster.simulator.now());
    if (this.behaviour === 'deaf') return;
    this.#publish('reply', this.behaviour === 'refuses' ? { id, error: 'battery low' } : { id, output: null });
    if (this.behaviour === 'refuses') checker.onEnd(this.name);
    else if (orderId !== this.#orderId) this.#update(orderId, String(readField(order, 'version')));
  }

  #update(id: string, version: string): void {
    const { checker } = this.#world;
    const { behaviour } = this;
    const reportProgress = (event: object): void => {
      checker.onProgress(this.name);
      void this.#sendEvent({ id, ...event });
    };
    this.#orderId = id;
    this.#later(200, () => reportProgress({ state: 'downloading', percent: 10 }));
    if (behaviour === 'hangs') return;
    this.#later(behaviour === 'slow' ? slowMs : 600, () => {
      if (behaviour === 'fails') {
        checker.onEnd(this.name);
        reportProgress({ state: 'failed', error: 'wrong checksum' });
        return;
      }
      reportProgress({ state: 'installing' });
      this.disconnect();
      this.#later(400, () => {
        [this.version, this.#unacknowledgedEvent] = [version, undefined];
        checker.onEnd(this.name);
        this.disconnect();
        this.connect();
      });
    });
  }

  async #sendEvent(event: object): Promise<void> {
    const handlers = this.#handlers;
    this.#unacknowledgedEvent = event;
    const outcome = await handlers?.onMessage(this.#toMessage('event/firmware', event, 1));
    if (outcome === undefined || handlers !== this.#handlers || event !== this.#unacknowledgedEvent) return;
    // The node could not store the event, so reconnect and resend it.
    if (outcome === 'retry') {
      this.disconnect();
      this.onNodeLost(1000);
    } else this.#unacknowledgedEvent = undefined;
  }

  #publish(kind: string, value: unknown): void {
    void this.#handlers?.onMessage(this.#toMessage(kind, value, 0));
  }

  #toMessage(kind: string, value: unknown, qos: 0 | 1): TransportMessage {
    return { topic: `${this.name}/${kind}`, payload: textToBytes(JSON.stringify(value)), qos, headers: {} };
  }

  #later(delayMs: number, run: () => void): void {
    const { simulator } = this.#world.fleet.cluster;
    simulator.setTimer(after(simulator.now(), delayMs), run);
  }
}
