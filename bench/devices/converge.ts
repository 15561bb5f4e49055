import { after } from '../../src/base/clock.ts';
import { readField } from '../../src/base/errors.ts';
import { bytesToText } from '../../src/base/text.ts';
import type { TransportMessage } from '../../src/features/devices/api/device.ts';
import { SimDevice, SimFleet } from '../../test/testing/scenarios/devices/sim-fleet.ts';
import type { Counter, Gauge, Histogram, MetricLabels, Metrics } from '../../src/io/metrics/api.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

/** What it took to bring all devices of one label to a desired value. Times are simulated. */
export interface Convergence {
  readonly inSync: number;
  readonly convergedMs: number;
  /** The commands that all devices got, also in the time after. */
  readonly writes: number;
  /** The most commands that were open together. */
  readonly openMax: number;
  /** The most devices that one node had in memory for their writes, and those of all nodes at the end. */
  readonly waitingMax: number;
  readonly waitingAtEnd: number;
  /** Callbacks of all nodes in a quiet time, before anything was wanted and when all were in sync. */
  readonly quietCallbacks: readonly [before: number, after: number];
}

/** A device of the JSON protocol that takes each `write`, and then reports its values. */
class ObedientDevice extends SimDevice {
  static readonly counts = { writes: 0, open: 0, openMax: 0 };

  override async send({ payload }: TransportMessage): Promise<void> {
    const { counts } = ObedientDevice;
    const command: unknown = JSON.parse(bytesToText(payload));
    const { clock } = this.node.parts;
    counts.writes += 1;
    counts.open += 1;
    counts.openMax = Math.max(counts.openMax, counts.open);
    clock.setTimer(after(clock.now(), 200), () => {
      counts.open -= 1;
      this.publish('reply', { id: readField(command, 'id') }).publish('report', readField(command, 'input'));
    });
  }
}

/** Follows the two numbers of a node that the measurement needs. */
class Readings implements Metrics {
  waiting = 0;
  waitingMax = 0;
  unsent = 0;

  counter(): Counter {
    return { add: () => undefined };
  }

  histogram(): Histogram {
    return { observe: () => undefined };
  }

  gauge(name: string, _help: string, _labels?: MetricLabels): Gauge {
    return {
      set: (value) => {
        if (name === 'scalebus_devices_unsent') this.unsent = value;
        if (name === 'scalebus_devices_wanted_waiting') this.waiting = value;
        this.waitingMax = Math.max(this.waitingMax, this.waiting);
      },
    };
  }
}

const names = ['n1', 'n2', 'n3'];
const quietMs = 60_000;

/** Connects devices with one label to three simulated nodes, and wants a value of that label. `onPhase` runs before that, each second, and at the end. */
export async function converge(
  count: number,
  slots: number,
  onPhase?: (phase: 'before' | 'during' | 'after') => void,
): Promise<Convergence> {
  const cluster = new SimCluster(1, names);
  const fleet = new SimFleet(cluster);
  const readings = names.map(() => new Readings());
  const counts = Object.assign(ObedientDevice.counts, { writes: 0, open: 0, openMax: 0 });
  cluster.deviceSlots = slots;
  await cluster.settle(
    Promise.all(names.map((name, at) => fleet.start(name, { metrics: readings[at] ?? new Readings() }))),
  );
  await cluster.pass(8000);
  const { devices } = cluster.node('n1');
  let next = 0;
  const addSome = async (): Promise<void> => {
    while (next < count) {
      const [name, node] = [`meter/m${next}`, `n${1 + (next % 3)}`];
      next += 1;
      await devices.put(name, { labels: { site: 'north' } });
      const device = new ObedientDevice(fleet, cluster.node(node), name);
      fleet.accept(node, device);
      device.subscribe();
    }
  };
  await cluster.settle(Promise.all(Array.from({ length: 512 }, addSome)), 600_000);
  const countQuiet = async (): Promise<number> => {
    await cluster.pass(quietMs);
    await cluster.until(() => readings.every(({ unsent }) => unsent === 0), 600_000);
    let callbacks = 0;
    cluster.simulator.mark = () => void (callbacks += 1);
    await cluster.pass(quietMs);
    return callbacks;
  };
  const before = await countQuiet();
  onPhase?.('before');
  let synced = 0;
  cluster.node('n1').bus.subscribe('/device-state/*/*', ({ value }) => {
    if (readField(readField(value, 'wanted'), 'state') === 'in-sync') synced += 1;
  });
  const begunMs = cluster.simulator.now();
  await cluster.settle(devices.want('site=north', { limit: 80 }));
  const isDone = (): boolean => synced >= count;
  for (let second = 0; second < 600 && !(await cluster.simulator.runUntil(isDone, 1000)); second += 1) {
    onPhase?.('during');
  }
  const convergedMs = Math.round(cluster.simulator.now() - begunMs);
  const { online: inSync } = await cluster.settle(devices.count({ wanted: 'in-sync' }));
  const quietCallbacks = [before, await countQuiet()] as const;
  onPhase?.('after');
  return {
    inSync,
    convergedMs,
    writes: counts.writes,
    openMax: counts.openMax,
    waitingMax: Math.max(...readings.map(({ waitingMax }) => waitingMax)),
    waitingAtEnd: readings.reduce((sum, { waiting }) => sum + waiting, 0),
    quietCallbacks,
  };
}
