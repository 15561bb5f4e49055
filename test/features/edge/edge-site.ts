import assert from 'node:assert/strict';
import type { Alarm } from '../../../src/features/rules/api/rule-state.ts';
import { clusterAlarms } from '../../../src/features/rules/cluster/cluster-alarms.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import { type SimDevice, SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { EdgePair, type PairOptions } from './edge-pair.ts';

type Side = 'hub' | 'edge';

/** Returns a rule with an alarm for each leak sensor. */
export function leakRule(alarm = 'raise: value.properties.wet', name = 'leak', more = ''): string {
  const from = '"/device/leak/{device}/message/property/report"';
  return `{ kind: rule, name: ${name}, from: ${from}, each: device, alarm: { ${alarm} }, ${more} }`;
}

/** A hub and an edge that both run resources, with devices at the edge and a line that can be cut. */
export class EdgeSite extends EdgePair {
  readonly #fleet = new SimFleet(this.cluster);
  readonly #devices = new Map<string, SimDevice>();

  constructor({ account, ...options }: PairOptions = {}) {
    super(7, {
      ...options,
      account: { publish: ['/device/**', '/alarm/**'], ...account },
    });
    this.cluster.objectSlots = 4;
  }

  get hub(): ClusterNode {
    return this.cluster.node('hub');
  }

  get edge(): ClusterNode {
    return this.cluster.node('edge');
  }

  get nowMs(): number {
    return this.cluster.simulator.wallMs();
  }

  override async startEdge(): Promise<void> {
    await super.startEdge();
    await this.settle(this.edge.startup.whenReady(), 60_000);
    await this.settle(this.#fleet.open(this.edge));
    this.#devices.clear();
  }

  async apply(side: Side, ...documents: readonly string[]): Promise<void> {
    const { resources } = this[side];
    const { revision } = await this.settle(resources.apply([{ file: 'site.yaml', text: documents.join('\n---\n') }]));
    const reports = await this.settle(resources.wait(revision), 60_000);
    assert.deepEqual(
      reports.filter(({ state }) => state !== 'ready'),
      [],
    );
  }

  /** Sends a report of a device at the edge, and lets time pass after its acknowledgement. */
  async report(name: string, properties: object, thenMs = 0): Promise<void> {
    const device = this.#devices.get(name) ?? this.#fleet.connect('edge', name);
    this.#devices.set(name, device);
    assert.ok(await this.settle(device.report(properties)));
    await this.cluster.pass(thenMs);
  }

  /** Cuts the line for long enough that both sides notice it. */
  async cut(): Promise<void> {
    this.cluster.network.faults.isolate('edge');
    await this.cluster.pass(45_000);
  }

  async mend(thenMs = 30_000): Promise<void> {
    this.cluster.network.faults.heal();
    await this.cluster.pass(thenMs);
  }

  async alarms(side: Side): Promise<readonly Alarm[]> {
    return (await this.settle(clusterAlarms(this[side]).list())).alarms;
  }
}
