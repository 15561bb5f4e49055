import { after } from '../../src/base/clock.ts';
import { SimFleet } from '../../test/testing/scenarios/devices/sim-fleet.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

/** What a watcher on another node saw after one of three nodes was killed. Times are simulated. */
export interface LostNodeResult {
  readonly lost: number;
  /** Devices of the dead node that were reported `node-lost`. */
  readonly reported: number;
  /** All states and all `offline` events after the kill. */
  readonly states: number;
  readonly events: number;
  readonly detectionMs: number;
  readonly lastReportMs: number;
  /** Responders that the three nodes added for their gateways and devices. */
  readonly responders: number;
  readonly eventsPerCallbackMax: number;
}

const names = ['n1', 'n2', 'n3'];

/** Connects devices to three simulated nodes and kills one. `onCallback` runs before each callback of a node. */
export async function loseNode(
  count: number,
  slots: number,
  onCallback?: (phase: string) => void,
): Promise<LostNodeResult> {
  const cluster = new SimCluster(1, names);
  const { simulator } = cluster;
  const fleet = new SimFleet(cluster);
  const seen = { responders: 0, states: 0, events: 0, eventsPerCallbackMax: 0 };
  cluster.deviceSlots = slots;
  for (const node of await cluster.startAll()) {
    const respond = node.bus.respond.bind(node.bus);
    node.bus.respond = (...given) => {
      seen.responders += 1;
      return respond(...given);
    };
    await fleet.open(node);
  }
  await cluster.pass(8000);
  const node = cluster.node('n1');
  const reported = new Set<string>();
  node.bus.subscribe('/device/*/*/offline', () => (seen.events += 1));
  void (async () => {
    for await (const status of node.devices.watch()) {
      seen.states += 1;
      if (status.reason === 'node-lost' && status.node === 'n3') reported.add(status.device);
    }
  })();
  let phase = 'connect';
  let before = 0;
  simulator.mark = () => {
    seen.eventsPerCallbackMax = Math.max(seen.eventsPerCallbackMax, seen.events - before);
    before = seen.events;
    onCallback?.(phase);
  };
  const connect = (index: number): void => {
    fleet.connect(`n${1 + (index % 3)}`, `meter/m${index}`).subscribe();
    if (index + 1 < count) simulator.setTimer(after(simulator.now(), 0.002), () => connect(index + 1));
  };
  connect(0);
  await cluster.until(() => seen.states === count);
  await cluster.pass(2000);
  phase = 'kill';
  const lost = Math.floor(count / 3);
  const killedAt = simulator.now();
  cluster.kill('n3', 'reset');
  await cluster.until(() => node.members().length === 2);
  const detectionMs = Math.round(simulator.now() - killedAt);
  await cluster.until(() => reported.size >= lost);
  const lastReportMs = Math.round(simulator.now() - killedAt);
  await cluster.pass(5000);
  return { ...seen, states: seen.states - count, lost, reported: reported.size, detectionMs, lastReportMs };
}
