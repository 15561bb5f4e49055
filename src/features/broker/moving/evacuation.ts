import { sleep } from '../../../base/time/waiting.ts';
import type { HostNode } from '../../../host/host-node.ts';
import type { Broker } from '../broker.ts';
import { MovePace } from '../machine/move-pace.ts';
import { moveStepMs, readLoads } from './broker-loads.ts';

/**
 * The evacuation ends when this many clients remain, because any cluster can handle that many logins concurrently. They
 * stay connected until the broker stops.
 */
const remainingClientsMax = 200;

/**
 * Moves the MQTT clients off a node that is about to stop, gradually, so that their logins do not overload the other
 * brokers. The node closes its ports first, but still fully serves the remaining clients. See
 * docs/decisions/0140-moving-clients.md.
 */
export class Evacuation {
  readonly #node: HostNode;
  readonly #broker: Broker;
  readonly #closePorts: () => Promise<void>;
  /** The deadline on the monotonic clock, or `Infinity` before the first call of `run`. */
  #untilMs = Infinity;
  #running: Promise<void> | undefined;

  constructor(node: HostNode, broker: Broker, closePorts: () => Promise<void>) {
    this.#node = node;
    this.#broker = broker;
    this.#closePorts = closePorts;
  }

  get hasBegun(): boolean {
    return this.#running !== undefined;
  }

  /**
   * Starts the evacuation, which may take `moveClientsMs` plus `extraMs`. A later call can only bring the deadline
   * forward. Returns `undefined` if there are too few clients to need an evacuation.
   */
  run(extraMs: number): Promise<void> | undefined {
    const { clients, limits } = this.#broker;
    const untilMs = this.#node.parts.clock.now() + extraMs + limits.moveClientsMs;
    this.#untilMs = Math.min(this.#untilMs, untilMs);
    if (clients.size > remainingClientsMax) this.#running ??= this.#run();
    return this.#running;
  }

  async #run(): Promise<void> {
    const { clock, logger } = this.#node.parts;
    const { clients, mover } = this.#broker;
    await this.#closePorts();
    logger.info('the MQTT broker has closed its ports, and disconnects its clients', { clients: clients.size });
    const pace = new MovePace(clock.now());
    while (clients.size > remainingClientsMax) {
      const { nodes, pressure } = await readLoads(this.#node);
      const targetNodes = nodes.filter((node) => node !== this.#node.name);
      const leftMs = this.#untilMs - clock.now();
      if (targetNodes.length === 0 || leftMs <= 0) return;
      // `pace` adapts the number of clients per step to the login queues of the other brokers (`pressure`). The last
      // argument is the rate, in clients per second, that is needed to meet the deadline.
      const count = pace.take(clock.now(), pressure, (1000 * clients.size) / (leftMs + moveStepMs));
      mover.move({ count, to: targetNodes, withWills: true }, 'stop');
      await sleep(clock, Math.min(moveStepMs, leftMs));
    }
  }
}
