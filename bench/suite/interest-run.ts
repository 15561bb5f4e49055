import { SimCluster } from '../../src/testing/sim-cluster.ts';

/** What it cost to tell a cluster about many subscriptions. */
export interface InterestCost {
  readonly nodes: number;
  readonly subscriptions: number;
  /** Simulated time from the first subscription until all other nodes know all of them. */
  readonly convergedMs: number;
  /** Bytes that one node sent to each peer, without the idle traffic of the same time. */
  readonly bytesPerPeer: number;
  /** Events on topics that no node wants and that were sent because of hash collisions, of `unwantedAsked`. */
  readonly unwanted: number;
  readonly unwantedAsked: number;
}

/** One subscription for each device, or one with a set of devices. */
export type InterestForm = 'each' | 'set';

/**
 * Subscribes to many devices on one node of a simulated cluster. Measures the traffic to the other nodes and when
 * they know all subscriptions. Counts the bytes of connections and datagrams of all nodes.
 */
export async function measureInterest(nodes: number, subscriptions: number, form: InterestForm): Promise<InterestCost> {
  const names = Array.from({ length: nodes }, (_, index) => `n${index + 1}`);
  const cluster = new SimCluster(1, names);
  for (const name of names) await cluster.settle(cluster.start(name), 30_000);
  await cluster.pass(5000);
  const bytes = (): number => cluster.network.faults.counts.streamBytes;
  const idleFrom = bytes();
  await cluster.pass(idleMs);
  const idleBytesPerMs = (bytes() - idleFrom) / idleMs;
  const beganBytes = bytes();
  const beganMs = cluster.simulator.now();
  const { bus } = cluster.node('n1');
  if (form === 'set') {
    const values = new Set(Array.from({ length: subscriptions }, (_, index) => `d${index}`));
    bus.subscribe('/device/{id}/up', () => undefined, { only: { capture: 'id', values } });
  } else {
    for (let index = 0; index < subscriptions; index += 1) bus.subscribe(`/device/d${index}/up`, () => undefined);
  }
  const others = names.slice(1).map((name) => cluster.node(name).bus);
  // Subscriptions travel in any order, so a thousandth of the devices, spread over all, is a sufficient sample.
  const asked = Array.from({ length: samples }, (_, index) => Math.floor((index * subscriptions) / samples));
  const isKnown = (): boolean =>
    others.every((other) => asked.every((index) => other.explain(`/device/d${index}/up`).nodes.length === 1));
  while (!isKnown()) {
    await cluster.pass(10);
    if (cluster.simulator.now() - beganMs > patienceMs) throw new Error(`not known within ${patienceMs} ms`);
  }
  const convergedMs = cluster.simulator.now() - beganMs;
  await cluster.pass(2000);
  const tookMs = cluster.simulator.now() - beganMs;
  const sent = bytes() - beganBytes - idleBytesPerMs * tookMs;
  let unwanted = 0;
  for (let index = 0; index < unwantedAsked; index += 1) {
    unwanted += others[0]?.explain(`/device/x${index}/up`).nodes.length ?? 0;
  }
  const bytesPerPeer = Math.round(sent / (nodes - 1));
  return { nodes, subscriptions, convergedMs, bytesPerPeer, unwanted, unwantedAsked };
}

const idleMs = 10_000;
const patienceMs = 120_000;
const samples = 2000;
const unwantedAsked = 10_000;
