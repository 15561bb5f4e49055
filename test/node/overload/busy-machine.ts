import { type CancelTimer, toMonotonicMs } from '../../../src/base/clock.ts';
import { endTurnWith } from '../../../src/base/time/slices.ts';
import type { CpuThrottling } from '../../../src/io/nodejs/read-throttling.ts';
import { ByteQueue } from '../../../src/io/transport/byte-queue.ts';
import type { Connection, ConnectionHandlers } from '../../../src/io/transport/connections.ts';
import { ReadTimeSlice } from '../../../src/io/transport/read-time-slice.ts';
import { deviceReading, readingMsMax, receiveBufferBytes } from '../../../src/io/transport/transport-defaults.ts';
import { beginStarvation } from '../../testing/gray-failures.ts';
import type { SimCluster } from '../../../src/testing/sim-cluster.ts';
import type { SimMachine } from '../../../src/testing/sim-network.ts';

const quotaPeriodMs = 100;

/**
 * A simulated machine on which work takes time, as the time slices of a node need it: its clock moves during an event, and its connections are read
 * like sockets. A plain simulated machine has one queue for all packets, in which nothing can come first. Create it before its node starts.
 */
export class BusyMachine {
  /** CPU time for each byte that it reads, so that a batch is not free. */
  byteCostMs = 0;
  /** CPU time for each timer, packet and completed write. */
  eventCostMs = 0.05;
  /** A CPU limit: the process is stopped when it has used this much CPU time in a period of 100 ms. */
  quotaMs: number | undefined;
  readonly #cluster: SimCluster;
  readonly #machine: SimMachine;
  #busyUntil = 0;
  #busyMs = 0;
  #cpuMs = 0;
  #period = 0;
  #usedInPeriodMs = 0;
  #throttledPeriods = 0;
  #isReading = true;

  constructor(cluster: SimCluster, name: string) {
    this.#cluster = cluster;
    this.#machine = cluster.network.machine(name, {
      arrivalsPerTurn: 1024,
      onEvent: () => this.spend(this.eventCostMs),
      onProcess: (clock) => ({
        ...clock,
        now: () => toMonotonicMs(Math.max(clock.now(), this.#busyUntil)),
        busyMs: () => this.#busyMs,
        cpuMs: () => this.#cpuMs,
      }),
    });
    const { clock, connections } = this.#machine;
    const links = { slice: new ReadTimeSlice(clock, readingMsMax), bytesMax: receiveBufferBytes };
    const devices = {
      slice: new ReadTimeSlice(clock, deviceReading.readingMsMax),
      bytesMax: deviceReading.receiveBytesMax,
    };
    const [listen, dial] = [connections.listen.bind(connections), connections.dial.bind(connections)];
    connections.listen = (local, accept) =>
      listen(local, (connection) => accept(this.#readInSlices(connection, local.port === 1883 ? devices : links)));
    connections.dial = async (to, options) => this.#readInSlices(await dial(to, options), links);
  }

  spend(durationMs: number): void {
    const now = this.#machine.clock.now();
    const elapsedMs = durationMs + this.#chargeQuota(now, durationMs);
    this.#busyUntil = now + elapsedMs;
    this.#busyMs += elapsedMs;
    this.#cpuMs += durationMs;
    this.#machine.loop.spend(elapsedMs);
  }

  /** From now on each turn of the event loop takes this long. */
  slowDown(turnMs: number): void {
    endTurnWith(this.#machine.clock, () => {
      this.spend(turnMs);
      this.slowDown(turnMs);
    });
  }

  /** Lets the process run for only `runMs` of each `periodMs`, until the returned function is called. */
  starve(runMs: number, periodMs: number): CancelTimer {
    return beginStarvation(this.#cluster, this.#machine.name, runMs, periodMs);
  }

  /** What Linux would report about the cgroup. */
  readThrottling(): CpuThrottling | undefined {
    if (this.quotaMs === undefined) return undefined;
    return {
      periods: this.#period,
      throttledPeriods: this.#throttledPeriods,
      limitCores: this.quotaMs / quotaPeriodMs,
    };
  }

  /** From now on it leaves all that arrives on its connections unread. It still sends, and gets datagrams. */
  stopReading(): void {
    this.#isReading = false;
  }

  /** Returns how long the process is stopped after this work, which must be shorter than the quota. */
  #chargeQuota(now: number, durationMs: number): number {
    if (this.quotaMs === undefined) return 0;
    const period = Math.floor(now / quotaPeriodMs);
    if (period > this.#period) [this.#period, this.#usedInPeriodMs] = [period, 0];
    this.#usedInPeriodMs += durationMs;
    if (this.#usedInPeriodMs < this.quotaMs) return 0;
    this.#usedInPeriodMs -= this.quotaMs;
    this.#throttledPeriods += 1;
    this.#period += 1;
    return Math.max(0, this.#period * quotaPeriodMs - now - durationMs);
  }

  #readInSlices(connection: Connection, reading: { slice: ReadTimeSlice; bytesMax: number }): Connection {
    const listen = connection.listen.bind(connection);
    const held = new ByteQueue();
    let { slice } = reading;
    let handlers: ConnectionHandlers | undefined;
    let isPaused = false;
    let isPlanned = false;
    const read = (): void => {
      isPlanned = false;
      if (isPaused || !this.#isReading || held.length === 0) return;
      const bytes = new Uint8Array(Math.min(held.length, reading.bytesMax));
      held.takeInto(bytes, bytes.length);
      this.spend(bytes.length * this.byteCostMs);
      handlers?.onBytes(bytes);
      plan();
    };
    const plan = (): void => {
      if (isPlanned || isPaused || held.length === 0) return;
      isPlanned = true;
      slice.readLater(read);
    };
    connection.reserveReadTime = () => void (slice = slice.reserved);
    connection.pause = () => void (isPaused = true);
    connection.resume = () => {
      isPaused = false;
      plan();
    };
    connection.listen = (given) => {
      handlers = given;
      listen({
        onBytes: (bytes) => {
          held.push(bytes.slice());
          plan();
        },
        onDrain: () => given.onDrain(),
        onClosed: (reason) => {
          read();
          held.clear();
          given.onClosed(reason);
        },
      });
    };
    return connection;
  }
}
