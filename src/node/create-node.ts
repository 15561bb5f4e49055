import { bridges } from '../features/bridges/feature.ts';
import { devices } from '../features/devices/feature.ts';
import { files } from '../features/files/feature.ts';
import { history } from '../features/history/feature.ts';
import { jobs } from '../features/jobs/feature.ts';
import { objectNodeOf } from '../features/objects/api/object-node.ts';
import { objects } from '../features/objects/feature.ts';
import { rollouts } from '../features/rollouts/feature.ts';
import { shared } from '../features/shared/feature.ts';
import type { NodeEnvironment } from '../host/environment.ts';
import type { FeatureRef } from '../host/feature.ts';
import { createWebSocketDetector } from '../io/transport/websocket-detector.ts';
import { registry } from '../state/registry/feature.ts';
import { resources } from '../state/resources/feature.ts';
import { toProgramStreams } from '../state/streams/context-streams.ts';
import { streams } from '../state/streams/feature.ts';
import { AssembledCore } from './assembled-core.ts';
import type { ClusterNode } from './cluster-node.ts';
import { features } from './features.ts';
import { guestStreams } from './guests/guest-streams.ts';
import { createNodeEnvironment, createOptionSources } from './node-environment.ts';
import { NodeHost } from './node-host.ts';
import { type NodeOptions, resolveNodeOptions, type ResolvedNodeOptions } from './options/node-options.ts';
import { rsocketLogins, withRsocketLogins } from './logins/rsocket-feature.ts';

/** Creates a node. Throws `invalid-options` or `insecure-address`. No port is opened before `start()`. */
export function createNode(options: NodeOptions = {}): ClusterNode {
  const resolved = resolveNodeOptions(options, createOptionSources());
  return new AssembledNode(createNodeEnvironment(options, resolved), resolved);
}

/** Creates a node in a given environment, as the simulator does. */
export function createNodeIn(environment: NodeEnvironment, options: ResolvedNodeOptions): ClusterNode {
  return new AssembledNode(environment, options);
}

/** Adds the APIs of the features to the public facade of a node. */
class AssembledNode extends AssembledCore<ResolvedNodeOptions> implements ClusterNode {
  readonly #host: NodeHost<ResolvedNodeOptions>;
  readonly devices: ClusterNode['devices'];
  readonly bridges: ClusterNode['bridges'];
  readonly files: ClusterNode['files'];
  readonly history: ClusterNode['history'];
  readonly rollouts: ClusterNode['rollouts'];
  readonly resources: ClusterNode['resources'];
  readonly config: ClusterNode['config'];

  constructor(environment: NodeEnvironment, options: ResolvedNodeOptions) {
    // The login callback needs the host, which needs the options, so the host is passed as a getter.
    const withLogins = withRsocketLogins({ ...options, createWebSocketDetector }, () => host);
    const host: NodeHost<ResolvedNodeOptions> = new NodeHost(environment, withLogins, [
      guestStreams,
      ...features,
      rsocketLogins,
    ]);
    super(host);
    this.#host = host;
    objectNodeOf(host, this);
    this.devices = host.api(devices);
    this.bridges = host.api(bridges);
    this.files = host.api(files);
    this.history = host.api(history);
    this.rollouts = host.api(rollouts);
    this.resources = host.api(resources);
    this.config = host.api(resources);
  }

  get streams(): ClusterNode['streams'] {
    return toProgramStreams(this.#host, this.#runningApi(streams));
  }

  get registry(): ClusterNode['registry'] {
    return this.#runningApi(registry);
  }

  get objects(): ClusterNode['objects'] {
    return this.#runningApi(objects);
  }

  get shared(): ClusterNode['shared'] {
    return this.#runningApi(shared);
  }

  get jobs(): ClusterNode['jobs'] {
    return this.#runningApi(jobs);
  }

  /** Throws `not-started` until `start()` has resolved. */
  #runningApi<Api>(feature: FeatureRef<unknown, Api>): Api {
    this.#host.running();
    return this.#host.api(feature);
  }
}
