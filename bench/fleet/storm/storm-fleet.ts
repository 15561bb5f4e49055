/** Devices that behave like common firmware, and what happens to them. */
import type { SecureContext } from 'node:tls';
import { type DeviceSetup, type Ending, RoamingDevice } from '../../plant/roaming-device.ts';
import type { Server } from './server.ts';

/** What has happened in one phase. */
export interface Tally {
  /** The time of each login, in order. */
  readonly loginsMs: number[];
  readonly waitsMs: number[];
  /** `dropped` counts only connections to healthy servers. */
  readonly endings: Record<Ending, number>;
  awayMaxMs: number;
}

const reportPeriodMs = 60_000;
/** A device whose report has waited longer does not count as served. */
const lateMs = 5000;
const tickMs = 5;

export class StormFleet {
  readonly devices: readonly RoamingDevice[];
  #tally = createTally();
  #reportCount = 0;
  #ticker: NodeJS.Timeout | undefined;

  constructor(
    count: number,
    ports: readonly number[],
    servers: readonly Pick<Server, 'healthySinceMs'>[],
    tls?: SecureContext,
  ) {
    const setup: DeviceSetup = {
      ports,
      tls,
      hasOwnAddress: true,
      subscribes: true,
      isPersistent: true,
      retryMs: [1000, 5000],
      timeouts: { connectMs: 10_000, ackMs: 30_000 },
      onReady: (device) => {
        this.#tally.loginsMs.push(performance.now());
        this.#noteAbsence(device, performance.now());
        this.#report(device);
      },
      onClosed: ({ attempt }, ending) => {
        const isHealthy = attempt.startMs >= (servers[attempt.server]?.healthySinceMs ?? 0);
        if (isHealthy || ending !== 'dropped') this.#tally.endings[ending] += 1;
      },
    };
    this.devices = Array.from({ length: count }, (_, index) => new RoamingDevice(index, setup));
  }

  /** The devices arrive evenly within `spreadMs`, and report evenly from then on. */
  start(spreadMs: number): void {
    const [startMs, count] = [performance.now(), this.devices.length];
    let [arrived, turn] = [0, 0];
    this.#ticker = setInterval(() => {
      const elapsedMs = performance.now() - startMs;
      for (; arrived < count * Math.min(1, elapsedMs / spreadMs); arrived += 1) this.devices[arrived]?.roam(0);
      for (; turn < (count * elapsedMs) / reportPeriodMs; turn += 1) {
        const device = this.devices[turn % count];
        if (device !== undefined && turn % count < arrived) this.#report(device);
      }
    }, tickMs);
  }

  stop(): void {
    clearInterval(this.#ticker);
    for (const device of this.devices) device.stop();
  }

  /** The result fills until the next call. */
  beginTally(): Tally {
    this.#tally = createTally();
    for (const device of this.devices) device.waitsMs = this.#tally.waitsMs;
    return this.#tally;
  }

  /** Also adds the absences that still last to the tally. */
  sample(): { readonly servedShare: number; readonly awayCount: number } {
    const nowMs = performance.now();
    let [served, awayCount] = [0, 0];
    for (const device of this.devices) {
      this.#noteAbsence(device, nowMs);
      if (!device.isReady) awayCount += 1;
      else if (nowMs - (device.openSinceMs ?? nowMs) < lateMs) served += 1;
    }
    return { servedShare: served / this.devices.length, awayCount };
  }

  /** The numbers of the reports that have a PUBACK. */
  listAcknowledged(): readonly number[] {
    const open = new Set(this.devices.flatMap((device) => device.openNumbers));
    return Array.from({ length: this.#reportCount }, (_, n) => n).filter((n) => !open.has(n));
  }

  #noteAbsence({ awaySinceMs }: RoamingDevice, nowMs: number): void {
    this.#tally.awayMaxMs = Math.max(this.#tally.awayMaxMs, nowMs - (awaySinceMs ?? nowMs));
  }

  /** A device has at most one report in flight. */
  #report(device: RoamingDevice): void {
    if (device.openSinceMs !== undefined) return;
    device.report(this.#reportCount);
    this.#reportCount += 1;
  }
}

function createTally(): Tally {
  const endings = { connectTimeouts: 0, ackTimeouts: 0, refused: 0, unreachable: 0, dropped: 0 };
  return { loginsMs: [], waitsMs: [], endings, awayMaxMs: 0 };
}
