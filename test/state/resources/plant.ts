import assert from 'node:assert/strict';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import type { ResourceKind } from '../../../src/host/resource-kind.ts';
import type { NodeReport, ResourceCommit, Resources } from '../../../src/state/resources/api.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

/** Simulated nodes with one registry. Commands go to the node `a`. */
export class Plant extends SimCluster {
  readonly registry: MemoryRegistry = new MemoryRegistry(this.simulator);

  static async of(nodes: Readonly<Record<string, NodeOptions>>): Promise<Plant> {
    const plant = new Plant(1, Object.keys(nodes));
    for (const [name, options] of Object.entries(nodes)) await plant.add(name, options);
    await plant.pass(1000);
    return plant;
  }

  get resources(): Resources {
    return this.node('a').resources;
  }

  add(name: string, options: NodeOptions = {}): Promise<ClusterNode> {
    return this.settle(this.start(name, { registry: this.registry, ...options }));
  }

  commit(...documents: readonly string[]): Promise<ResourceCommit> {
    return this.settle(this.resources.apply([{ file: 'plant.yaml', text: documents.join('\n---\n') }]));
  }

  /** Commits, and waits for the reports. */
  async try(...documents: readonly string[]): Promise<readonly NodeReport[]> {
    return this.settle(this.resources.wait((await this.commit(...documents)).revision));
  }

  /** Commits, and asserts that each node gets ready. */
  apply(...documents: readonly string[]): Promise<void> {
    return this.done(this.resources.apply([{ file: 'plant.yaml', text: documents.join('\n---\n') }]));
  }

  async done(commit: Promise<ResourceCommit>): Promise<void> {
    const reports = await this.settle(this.resources.wait((await this.settle(commit)).revision));
    assert.deepEqual(
      reports.filter(({ state }) => state !== 'ready'),
      [],
    );
  }
}

/** A kind that writes down its starts and stops. */
export function recordingKind(calls: string[], more: Partial<ResourceKind> = {}): ResourceKind {
  return {
    check: () => undefined,
    start: ({ name, texts }) => {
      calls.push(['start', name, ...Object.values(texts)].join(' '));
      return { stop: (reason) => void calls.push(`${reason} ${name}`) };
    },
    ...more,
  };
}
