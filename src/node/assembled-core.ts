import { resolveKey } from '../cluster/access/node-key.ts';
import type { Member } from '../cluster/membership/api.ts';
import { noContexts } from '../cluster/rpc/node-contexts.ts';
import { bytes } from '../config/kinds.ts';
import { read } from '../config/read.ts';
import type { Given } from '../config/field.ts';
import { unlessAborted } from '../base/abort-listener.ts';
import { startOptions } from '../host/method-options.ts';
import { metricsToText } from '../io/metrics/metrics-text.ts';
import { ProcessMetrics } from '../io/metrics/process-metrics.ts';
import { createOptionSources } from './core-environment.ts';
import type { CoreNode } from './core-node.ts';
import { acceptStringKeys } from './key-ring.ts';
import type { NodeHost } from './node-host.ts';
import type { ResolvedCoreOptions } from './options/core-options.ts';

/** The public facade of every node. It delegates to the `NodeHost`. */
export class AssembledCore<Options extends ResolvedCoreOptions> implements CoreNode {
  readonly #host: NodeHost<Options>;
  readonly startup: CoreNode['startup'];

  constructor(host: NodeHost<Options>) {
    this.#host = host;
    this.startup = host.startup;
  }

  get name(): CoreNode['name'] {
    return this.#host.name;
  }

  get state(): CoreNode['state'] {
    return this.#host.state;
  }

  get address(): CoreNode['address'] {
    return this.#host.address;
  }

  get epoch(): CoreNode['epoch'] {
    return this.#host.epoch;
  }

  get bus(): CoreNode['bus'] {
    return this.#host.running().programBus;
  }

  get context(): CoreNode['context'] {
    return this.#host.running().contexts ?? noContexts;
  }

  get rpc(): CoreNode['rpc'] {
    return this.#host.rpc;
  }

  get cluster(): CoreNode['cluster'] {
    return this.#host.cluster;
  }

  get members$(): CoreNode['members$'] {
    return this.#host.members$;
  }

  get partition$(): CoreNode['partition$'] {
    return this.#host.partition$;
  }

  get parts(): CoreNode['parts'] {
    return this.#host.parts;
  }

  get gossip(): CoreNode['gossip'] {
    return this.#host.running().membership.gossip;
  }

  get stopping(): CoreNode['stopping'] {
    return this.#host.stopping;
  }

  get keyRing(): CoreNode['keyRing'] {
    const ring = this.#host.running().membership.keyRing;
    return ring === undefined ? undefined : acceptStringKeys(ring, (key) => resolveKey(key, createOptionSources()));
  }

  updateMetadata(metadata: Uint8Array): void {
    read(bytes(), metadata, { path: ['metadata'] });
    this.#host.running().membership.updateMetadata(metadata);
  }

  members(): readonly Member[] {
    return this.#host.members();
  }

  metricsText(): string {
    const { metrics } = this.#host.environment;
    return metrics instanceof ProcessMetrics ? metricsToText(metrics.snapshot()) : '';
  }

  start(options?: Given<typeof startOptions>): Promise<void> {
    return options === undefined ? this.#host.start() : this.#startUnlessAborted(options);
  }

  stop(): Promise<void> {
    return this.#host.stop();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #startUnlessAborted(options: Given<typeof startOptions>): Promise<void> {
    const { signal } = startOptions.read('node.start', options);
    const started = this.#host.start();
    if (signal === undefined || this.state !== 'starting') return started;
    try {
      return await unlessAborted(started, signal);
    } catch (error) {
      if (signal.aborted) await this.stop();
      throw error;
    }
  }
}
