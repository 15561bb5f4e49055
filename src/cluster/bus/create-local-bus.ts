import { BusCore } from './bus-core.js';
import type { EventBus, EventBusOptions } from './event-bus.js';
import type { Clock } from '../../core/clock.js';
import type { GivenLogger } from '../../core/logger.js';
import type { Random } from '../../core/random.js';
import { noMetrics } from '../../io/metrics/no-metrics.js';
import { logBusFaults } from './bus-faults.js';
import { checkBusOptions } from './options.js';
import { chooseLogger } from '../../io/nodejs/choose-logger.js';
import { holdProcess, NodeClock } from '../../io/nodejs/node-clock.js';
import { createNodeRandom } from '../../io/nodejs/node-random.js';
import { checkLocalBusKinds } from '../../config/option-kinds.js';

/** Options of a bus without a node. */
export interface LocalBusOptions extends EventBusOptions {
  /** The `source` of its events. @defaultValue 'local' */
  readonly name?: string;
  /** Gets what handlers throw; `false` discards it. @defaultValue standard error, a few lines a minute */
  readonly logger?: GivenLogger | false;
  /** The clock of the bus, such as a `Simulator` in tests. @defaultValue the clock of this machine */
  readonly clock?: Clock;
  /** Chooses between the members of a group; tests give a seeded one. @defaultValue the random numbers of this machine */
  readonly random?: Random;
}

/**
 * Creates an event bus for this process alone, without a node. It opens no port and needs no start, and it behaves like the bus of a node.
 * `stop` ends every subscription. Throws `invalid-options`.
 */
export function createLocalBus(options: LocalBusOptions = {}): EventBus & { stop(): void } {
  checkLocalBusKinds(options);
  const { name = 'local', random = createNodeRandom() } = options;
  // The process runs on while a request waits for its answer or deadline.
  const clock = options.clock ?? holdProcess(new NodeClock());
  // A bus on simulated time belongs to a test, which prints nothing unless asked.
  const logger = chooseLogger(options.logger ?? (options.clock === undefined ? undefined : false), name);
  const { hooks, checkValues = false } = options;
  const busOptions = checkBusOptions(hooks === undefined ? { checkValues } : { checkValues, hooks });
  // The bus ends with its process, so one epoch is enough.
  const bus = new BusCore({ clock, random, logger, self: { name, epoch: 1 } }, busOptions);
  logBusFaults(bus, logger, noMetrics);
  return Object.assign(bus, { stop: (): void => bus.end() });
}
