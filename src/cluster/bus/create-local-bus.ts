import { BusCore } from './bus-core.ts';
import type { EventBus } from './event-bus.ts';
import type { Clock } from '../../base/clock.ts';
import { limitStacks } from '../../base/handler-bugs.ts';
import type { Random } from '../../base/random.ts';
import { noMetrics } from '../../io/metrics/no-metrics.ts';
import { logBusErrors } from './bus-errors.ts';
import { eventBusFields } from './options.ts';
import { chooseLogger, loggerField } from '../../io/nodejs/choose-logger.ts';
import { withProcessKeptAlive, NodeClock } from '../../io/nodejs/node-clock.ts';
import { createNodeRandom } from '../../io/nodejs/node-random.ts';
import type { Given } from '../../config/field.ts';
import { fields, text, withMethods } from '../../config/kinds.ts';
import { read } from '../../config/read.ts';

const localBusFields = fields({
  /** The `source` of its events. */
  name: text({ defaultValue: 'local', min: 0 }),
  ...eventBusFields.shape,
  /** Receives the errors that handlers throw; `false` discards them. @defaultValue standard error, a few lines a minute */
  logger: loggerField,
  /** The clock of the bus, such as a `Simulator` in tests. @defaultValue the clock of this machine */
  clock: withMethods<Clock>('a clock, such as a Simulator of scalebus/testing', [
    'now',
    'setTimer',
    'afterTurn',
    'wallMs',
  ]),
  /**
   * The random generator that selects a group member. Pass a seeded one in tests.
   * @defaultValue the random numbers of this machine
   */
  random: withMethods<Random>('a Random', ['below', 'fork']),
});

/** Options of a bus without a node. */
export interface LocalBusOptions extends Given<typeof localBusFields> {}

/**
 * Creates an event bus for this process alone, without a node. It opens no port and needs no start, and it behaves like
 * the bus of a node. `stop` ends every subscription. Throws `invalid-options`.
 */
export function createLocalBus(input: LocalBusOptions = {}): EventBus & Disposable & { stop(): void } {
  const options = read(localBusFields, input, { ownerName: 'createLocalBus' });
  const { name, random = createNodeRandom() } = options;
  // Keep the process alive while a request waits for its response or deadline.
  const clock = options.clock ?? withProcessKeptAlive(new NodeClock());
  // A bus with its own clock is usually part of a test, so it logs nothing by default.
  const baseLogger = chooseLogger(options.logger ?? (options.clock === undefined ? undefined : false), name);
  const logger = limitStacks(baseLogger, clock);
  // The epoch tells restarts of a node apart. This bus ends with its process, so it is constant.
  const bus = new BusCore({ clock, random, logger, self: { name, epoch: 1 } }, options);
  logBusErrors(bus, logger, noMetrics);
  const stop = (): void => bus.end();
  return Object.assign(bus, { stop, [Symbol.dispose]: stop });
}
