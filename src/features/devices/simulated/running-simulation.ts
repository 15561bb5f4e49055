import { ClusterError, readField } from '../../../base/errors.ts';
import { Listeners } from '../../../base/listeners.ts';
import { Pending } from '../../../base/pending.ts';
import { SeededRandom, shuffle } from '../../../base/random.ts';
import { type Listen, waitUntil } from '../../../base/time/waiting.ts';
import type { Given } from '../../../config/field.ts';
import { unlessAborted } from '../../../base/abort-listener.ts';
import { findSystemCode } from '../../../io/transport/transport-errors.ts';
import { DeviceDriver, type DriverContext, type SimulationDeps } from './device-driver.ts';
import {
  type DeviceSimulation,
  onlineOptions,
  type SimulatedDevice,
  type SimulationStats,
} from './device-simulation.ts';
import { DialQueue } from './dial-queue.ts';
import type { SimulatedEvent } from './machine/device-plan.ts';
import type { SimulationSettings } from './options.ts';

/** Advice in the errors about the limit of open files. */
export const filesAdvice = 'raise the limit with ulimit -n, or divide the devices among several processes';

/** Error messages for the system error codes that mean that file descriptors or ports ran out. */
const exhaustionMessages: Readonly<Record<string, string>> = {
  EMFILE: `this process may open no more files: ${filesAdvice}`,
  ENFILE: 'this machine may open no more files: raise its limit, or use several machines',
  EADDRNOTAVAIL:
    'this machine has no free port for the broker: give more addresses of brokers, or use several machines',
};

type Counts = { -readonly [Name in Exclude<keyof SimulationStats, 'lastProblem'>]: number };

const counterByEventKind: Readonly<Partial<Record<SimulatedEvent['kind'], keyof Counts>>> = {
  online: 'connects',
  problem: 'problems',
  provisioned: 'provisioned',
  report: 'reports',
  event: 'events',
  command: 'commands',
  write: 'writes',
  refusal: 'refusals',
  updated: 'updated',
  'update-failed': 'updatesFailed',
};

/**
 * Maximum time that `stop` waits for connections to close. It exceeds both the dial timeout and the time that a closing
 * connection waits for its peer.
 */
const stopTimeoutMs = 20_000;
/** Lower bound on the number of ports that any system has for outgoing connections. */
const portsMin = 10_000;

/** The simulation that `simulateDevices` returns. It owns the driver of each device, and collects their statistics. */
export class RunningSimulation implements DeviceSimulation {
  readonly ids: readonly string[];
  readonly #context: DriverContext;
  readonly #settings: SimulationSettings;
  readonly #drivers = new Map<string, DeviceDriver>();
  /**
   * Wakes the waits in `online` and `stop`: when all devices are online, at the stop, and when no connection is left.
   */
  readonly #changes = new Listeners<void>();
  readonly #listen: Listen = (wake) => this.#changes.add(wake);
  readonly #stopped = new Pending();
  readonly #counts: Counts;
  #lastProblem: string | undefined;
  #connections = 0;
  #isStopping = false;
  /** The error that stopped the simulation, if any. */
  #error: ClusterError | undefined;

  constructor(deps: SimulationDeps, ids: readonly string[], settings: SimulationSettings) {
    const { seed, failing, fails, password, behavior, rate } = settings;
    this.ids = ids;
    this.#settings = settings;
    this.#counts = { devices: ids.length, ...noCounts };
    this.#context = {
      ...deps,
      queue: new DialQueue(deps.clock, rate),
      onEvent: (id, event) => this.#count(id, event),
      onDropped: (why) => {
        this.#counts.dropped += 1;
        this.#lastProblem = why;
      },
      onDownloaded: (bytes) => void (this.#counts.downloadedBytes += bytes),
      onNetworkError: (error) => this.#failIfOutOfResources(error),
      onFatalError: (error) => this.#fail(ClusterError.from(error, 'handler-failed')),
      onConnections: (change) => {
        this.#connections += change;
        if (this.#connections === 0) this.#changes.tell();
      },
    };
    const random = new SeededRandom(seed);
    const shuffled = [...ids];
    shuffle(random, shuffled);
    const failingIds = new Set(shuffled.slice(0, Math.round(ids.length * failing)));
    for (const [index, id] of ids.entries()) {
      const traits = {
        id,
        password: typeof password === 'function' ? password(id) : password,
        fails: failingIds.has(id) ? fails : [],
        random: random.fork(id),
        behavior: behavior?.(id),
      };
      this.#drivers.set(id, new DeviceDriver(this.#context, traits, index));
    }
    // Start the devices only now, because the user's `password` and `behavior` callbacks above may throw.
    for (const driver of this.#drivers.values()) driver.tick();
  }

  stats(): SimulationStats {
    return { ...this.#counts, ...(this.#lastProblem !== undefined && { lastProblem: this.#lastProblem }) };
  }

  find(id: string): SimulatedDevice | undefined {
    const driver = this.#drivers.get(id);
    if (driver === undefined) return undefined;
    const { machine, traits } = driver;
    const isOnline = machine.isOnline && !this.#isStopping;
    return { isOnline, isFailing: traits.fails.length > 0, values: machine.values.all };
  }

  async online(options?: Given<typeof onlineOptions>): Promise<void> {
    const { timeoutMs, signal } = onlineOptions.read('simulation.online', options);
    const counts = this.#counts;
    // A device that needs provisioning connects twice.
    const waitMs = timeoutMs ?? 60_000 + Math.ceil((2000 * counts.devices) / this.#settings.rate);
    const isDone = (): boolean => counts.online === counts.devices || this.#isStopping;
    const waiting = waitUntil(this.#context.clock, waitMs, isDone, this.#listen);
    const isInTime = await (signal === undefined ? waiting : unlessAborted(waiting, signal));
    if (this.#isStopping) throw this.#error ?? new ClusterError('stopped', 'the simulation has stopped');
    if (isInTime) return;
    const text = `${counts.online} of ${counts.devices} simulated devices are online after ${waitMs} ms`;
    throw new ClusterError('deadline-exceeded', [text, this.#lastProblem ?? []].flat().join(': '));
  }

  async ended(): Promise<void> {
    await this.#stopped.promise;
    if (this.#error !== undefined) throw this.#error;
  }

  stop(): Promise<void> {
    if (this.#isStopping) return this.#stopped.promise;
    const { clock, queue, downloads } = this.#context;
    this.#isStopping = true;
    queue.stop();
    downloads.stop();
    for (const driver of this.#drivers.values()) driver.stop();
    this.#counts.online = 0;
    this.#changes.tell();
    void waitUntil(clock, stopTimeoutMs, () => this.#connections === 0, this.#listen).then(() =>
      this.#stopped.resolve(),
    );
    return this.#stopped.promise;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #count(id: string, event: SimulatedEvent): void {
    const counts = this.#counts;
    const { kind } = event;
    const name = counterByEventKind[kind];
    if (name !== undefined) counts[name] += 1;
    if (kind === 'online') counts.online += 1;
    else if (kind === 'offline') counts.online -= 1;
    else if (kind === 'updating') counts.updatingMax = Math.max(counts.updatingMax, (counts.updating += 1));
    else if (kind === 'updated' || kind === 'update-failed' || kind === 'replaced') counts.updating -= 1;
    else if (kind === 'order' && event.isRepeated) counts.repeatedOrders += 1;
    if ('why' in event) this.#lastProblem = event.why;
    if (kind === 'online' && counts.online === counts.devices) this.#changes.tell();
    this.#settings.onEvent?.(id, event);
  }

  #failIfOutOfResources(cause: unknown): void {
    const code = findSystemCode(readField(cause, 'cause') ?? cause) ?? '';
    const text = exhaustionMessages[code];
    // EADDRNOTAVAIL also occurs for an address that this machine cannot use at all. With few connections, it does not
    // mean that the ports ran out.
    if (text === undefined || (code === 'EADDRNOTAVAIL' && this.#connections < portsMin)) return;
    this.#fail(new ClusterError('overloaded', `${this.#counts.online} devices are online, and ${text}`, { cause }));
  }

  #fail(error: ClusterError): void {
    if (!this.#isStopping) this.#error = error;
    void this.stop();
  }
}

const noCounts = {
  online: 0,
  connects: 0,
  problems: 0,
  provisioned: 0,
  reports: 0,
  events: 0,
  commands: 0,
  writes: 0,
  refusals: 0,
  dropped: 0,
  updating: 0,
  updatingMax: 0,
  updated: 0,
  updatesFailed: 0,
  repeatedOrders: 0,
  downloadedBytes: 0,
};
