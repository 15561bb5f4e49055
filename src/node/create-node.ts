import { bridges } from '../features/bridges/feature.js';
import { devices } from '../features/devices/feature.js';
import { files } from '../features/files/feature.js';
import { history } from '../features/history/feature.js';
import { jobs } from '../features/jobs/feature.js';
import { objects } from '../features/objects/feature.js';
import { rollouts } from '../features/rollouts/feature.js';
import { shared } from '../features/shared/feature.js';
import type { NodeEnvironment } from '../host/environment.js';
import type { FeatureRef } from '../host/feature.js';
import { createWebSocketDetector } from '../io/transport/websocket-detector.js';
import { partsOf } from '../state/placement/feature.js';
import { registry } from '../state/registry/feature.js';
import { resources } from '../state/resources/feature.js';
import { toProgramStreams } from '../state/streams/context-streams.js';
import { streams } from '../state/streams/feature.js';
import { AssembledCore } from './assembled-core.js';
import type { ClusterNode } from './cluster-node.js';
import { features } from './features.js';
import { guestStreams } from './guests/guest-streams.js';
import { createNodeEnvironment, createOptionSources } from './node-environment.js';
import { NodeHost } from './node-host.js';
import { type NodeOptions, resolveNodeOptions, type ResolvedNodeOptions } from './options/node-options.js';
import { rsocketLogins, withRsocketLogins } from './logins/rsocket-feature.js';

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
    this.devices = host.api(devices);
    this.bridges = host.api(bridges);
    this.files = host.api(files);
    this.history = host.api(history);
    this.rollouts = host.api(rollouts);
    this.resources = host.api(resources);
    this.config = host.api(resources);
  }

  override get parts(): ClusterNode['parts'] {
    return { ...partsOf(this.#host), ...this.#host.programParts };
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
