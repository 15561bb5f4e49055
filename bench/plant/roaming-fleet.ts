/** The devices of the soak and of the fleet. They change their node in turn, and send a report again until it is acknowledged. */
import type { Actor, Roles } from '../harness/agent.ts';
import { pause, until } from '../harness/clock.ts';
import type { Load } from './fleet.ts';
import type { Given } from './reports.ts';
import { type DeviceSetup, RoamingDevice } from './roaming-device.ts';

/** What the devices have done. */
export interface Progress {
  sent: number;
  resent: number;
  reconnects: number;
  /** Connections that a node has ended or refused. */
  broken: number;
}

/** The devices of one process. */
export interface RoamingSetup {
  readonly ports: readonly number[];
  readonly devices: number;
  /** It has each device whose number leaves `index` when divided by `count`. One process cannot open the sockets of a large fleet. */
  readonly shard?: { readonly index: number; readonly count: number };
  /** Each device subscribes to its commands. */
  readonly subscribes?: boolean;
}

interface Pace {
  readonly rate: number;
  readonly reconnectsPerSecond: number;
}

const connectsAtOnce = 200;
const pollMs = 50;
/** Several processes share a fleet. Waking each of them every millisecond would take CPU time from the nodes. */
const tickMs = 5;

export const roles: Roles = {
  fleet: async (setup: RoamingSetup): Promise<Actor> => {
    const { devices: count, shard = { index: 0, count: 1 } } = setup;
    const progress: Progress = { sent: 0, resent: 0, reconnects: 0, broken: 0 };
    const devices = new Map<number, RoamingDevice>();
    const deviceSetup = toDeviceSetup(setup, progress);
    const isSettled = (): boolean => {
      for (const device of devices.values()) if (!device.isSettled) return false;
      return true;
    };
    for (let index = shard.index; index < count; index += shard.count) {
      const device = new RoamingDevice(index, deviceSetup);
      devices.set(index, device);
      device.roam(0);
      if (devices.size % connectsAtOnce === 0 || index + shard.count >= count) {
        await until('the connections', isSettled, 60_000, pollMs);
      }
    }
    let end = new AbortController();
    const run = async ({ rate, reconnectsPerSecond }: Pace): Promise<void> => {
      end = new AbortController();
      for (const startMs = performance.now(); !end.signal.aborted; await pause(1)) {
        const seconds = (performance.now() - startMs) / 1000;
        for (; progress.sent < seconds * rate; progress.sent += 1) {
          devices.get(progress.sent % count)?.report(progress.sent);
        }
        for (; progress.reconnects < seconds * reconnectsPerSecond; progress.reconnects += 1) {
          devices.get(progress.reconnects % count)?.roam(Math.floor(progress.reconnects / count) + 1);
        }
      }
    };
    const finish = async (): Promise<Progress> => {
      end.abort();
      await until('the acknowledgements', isSettled, shard.count > 1 ? 300_000 : 90_000, pollMs);
      return progress;
    };
    /** Makes no more reports, and does not wait for those that are open. */
    const giveUp = (): Given => {
      end.abort();
      return {
        count: progress.sent,
        broken: progress.broken,
        open: [...devices.values()].flatMap((device) => device.openNumbers),
      };
    };
    /** Resolves with the wait for each acknowledgement. */
    const report = async ({ rate, seconds, firstHot = 0 }: Load): Promise<number[]> => {
      const [first, waitsMs] = [progress.sent, new Array<number>()];
      for (const device of devices.values()) Object.assign(device, { firstHot, waitsMs });
      for (const startMs = performance.now(); progress.sent < first + Math.round(rate * seconds); await pause(tickMs)) {
        const due = first + Math.round(rate * Math.min(seconds, (performance.now() - startMs) / 1000));
        for (; progress.sent < due; progress.sent += 1) devices.get(progress.sent % count)?.report(progress.sent);
      }
      await finish();
      return waitsMs;
    };
    return {
      verbs: { start: (pace: Pace) => void run(pace), finish, giveUp, report, sent: () => progress.sent },
      countsNoBytes: true,
      stop: () => undefined,
    };
  },
};

function toDeviceSetup({ ports, shard, subscribes = false }: RoamingSetup, progress: Progress): DeviceSetup {
  return {
    ports,
    hasOwnAddress: shard !== undefined,
    subscribes,
    retryMs: [500, 1000],
    onReady: (device) => void (progress.resent += device.openNumbers.length),
    onClosed: () => void (progress.broken += 1),
  };
}
