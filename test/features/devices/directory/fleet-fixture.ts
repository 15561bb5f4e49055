import { readField } from '../../../../src/base/errors.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { productsOf } from '../../../../src/features/devices/api/node-products.ts';
import type { DeviceProtocol } from '../../../../src/features/devices/api/device.ts';
import type { DeviceFilter, Devices } from '../../../../src/features/devices/api.ts';
import type { Checked, ProductPolicy } from '../../../../src/features/devices/api/product.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

interface FleetSetup {
  /** The policy of the product `p`. It refuses the command `wrong`. */
  readonly policy?: ProductPolicy;
  readonly options?: NodeOptions;
  readonly protocol?: DeviceProtocol;
  readonly slots?: number;
}

/** Three simulated nodes with gateways: n1, n2 and n3. `devices` and `node` belong to n1. */
export async function startFleet({ policy, options, protocol, slots }: FleetSetup = {}): Promise<{
  fleet: SimFleet;
  cluster: SimCluster;
  node: ClusterNode;
  devices: Devices;
}> {
  const names = ['n1', 'n2', 'n3'];
  const cluster = new SimCluster(5, names);
  if (slots !== undefined) cluster.deviceSlots = slots;
  const fleet = new SimFleet(cluster, protocol);
  await cluster.settle(Promise.all(names.map((name) => fleet.start(name, options))));
  await cluster.pass(7000);
  for (const name of policy === undefined ? [] : names) {
    productsOf(cluster.node(name)).add({
      model: { name: 'p', ...policy },
      checkReport: pass,
      checkEvent: (_event, data) => pass(data),
      checkRequest: (_name, input) => pass(input),
      checkCommand: (command, input) => ({ ...pass(input), isRefused: command === 'wrong' }),
    });
  }
  return { fleet, cluster, node: cluster.node('n1'), devices: cluster.node('n1').devices };
}

function pass<T>(value: T): Checked<T> {
  return { value, why: undefined, isRefused: false };
}

/** A list that grows with each state: `device state reason`. */
export function watchStates({ devices }: ClusterNode, filter?: DeviceFilter): string[] {
  const seen: string[] = [];
  void (async () => {
    for await (const { device, state, reason = '' } of devices.watch(filter)) {
      seen.push(`${device} ${state} ${reason}`.trim());
    }
  })();
  return seen;
}

/** A list that grows with the value of each event. */
export function watchTopics({ bus }: ClusterNode, ...patterns: string[]): Record<string, unknown>[] {
  const seen: Record<string, unknown>[] = [];
  bus.subscribe(patterns, ({ value }) => seen.push(value as Record<string, unknown>));
  return seen;
}

/** The status of a command, or the reason of its failure. */
export function endOf(command: Promise<{ status: string }>): Promise<unknown> {
  return command.then(
    ({ status }) => status,
    (error: unknown) => readField(readField(error, 'details'), 'reason') ?? error,
  );
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
