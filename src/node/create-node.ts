import type { Observable } from 'rxjs';
import { defer } from 'rxjs/internal/observable/defer';
import { Subject } from 'rxjs/internal/Subject';
import { takeUntil } from 'rxjs/internal/operators/takeUntil';
import type { EventBus } from '../cluster/bus/event-bus.js';
import type { RpcManager } from '../cluster/rpc/rpc-manager.js';
import { CancelSource } from '../core/cancel.js';
import { createMsgpackCodec } from '../io/codec/msgpack-codec.js';
import { ClusterError, withoutCode } from '../core/errors.js';
import type { Devices } from '../features/devices/api.js';
import type { Jobs } from '../features/jobs/api.js';
import type { ClusterWatch, Gossip, Member, PartitionState } from '../cluster/membership/api.js';
import type { Placement } from '../state/placement/api.js';
import type { KeyedObjects } from '../features/objects/api.js';
import type { Registry } from '../state/registry/api.js';
import type { SharedData } from '../features/shared/api.js';
import type { Streams } from '../state/streams/api.js';
import type { NodeStreams } from '../state/streams/node-streams.js';
import { type RunningParts, startParts, stopParts } from './assemble.js';
import type { ClusterNode, NodeState } from './cluster-node.js';
import { createLazyDevices, loadDevices } from '../features/devices/lazy-devices.js';
import type { NodeEnvironment, OpenStorage } from './environment.js';
import { createLazyShared } from '../features/shared/lazy-shared.js';
import type { RunningPlacement } from '../state/placement/start.js';
import { awaitFirstSession } from '../state/registry/first-session.js';
import { LazyBridges } from '../features/bridges/lazy-bridges.js';
import { LazyJobs } from '../features/jobs/lazy-jobs.js';
import { LazyObjects } from '../features/objects/lazy-objects.js';
import { LazyRegistry, type RunningRegistry } from '../state/registry/lazy-registry.js';
import { LazyStreams } from '../state/streams/lazy-streams.js';
import { serveGuests } from './guests/guest-service.js';
import { acceptTexts, type KeyRing } from './key-ring.js';
import { TaggedMembers } from './member-tags.js';
import { metricsToText } from '../io/metrics/metrics-text.js';
import { type MembersEvent, membersStream, partitionStream } from './members-stream.js';
import { createNodeEnvironment, createOptionSources } from './node-environment.js';
import { checkBytes } from '../config/option-kinds.js';
import { NodeModules } from '../host/node-modules.js';
import type { NodeParts } from '../host/node-parts.js';
import { resolveKey } from '../cluster/access/node-key.js';
import { type NodeOptions, resolveNodeOptions, type ResolvedNodeOptions } from './options/node-options.js';
import { ProcessMetrics } from '../io/metrics/process-metrics.js';
import { serveOperations } from '../features/operations/serve-operations.js';
import { StopSteps } from '../host/stop-steps.js';
import type { TopicMeter } from './guests/topic-meter.js';
import { whenSettled } from './when-settled.js';
import { type ClusterConfig, LazyResources } from '../state/resources/lazy-resources.js';
import { NodeStartup } from '../host/node-startup.js';
import { auditOf } from '../host/node-audit.js';

/** Creates a node. Throws `invalid-options` or `insecure-address`. No port is opened before `start()`. */
export function createNode(options: NodeOptions = {}): ClusterNode {
  const resolved = resolveNodeOptions(options, createOptionSources());
  return new AssembledNode(createNodeEnvironment(options, resolved), resolved);
}

/** Creates a node in a given environment, as the simulator does. */
export function createNodeIn(environment: NodeEnvironment, options: ResolvedNodeOptions): ClusterNode {
  return new AssembledNode(environment, options);
}

class AssembledNode implements ClusterNode {
  readonly devices: Devices;
  readonly startup: NodeStartup;
  readonly resources: LazyResources;
  readonly bridges: LazyBridges;
  readonly config: ClusterConfig;
  readonly #environment: NodeEnvironment;
  readonly #options: ResolvedNodeOptions;
  readonly #ended = new Subject<void>();
  /** Cancelled by `stop()`, so that a start which still waits for other nodes ends. */
  readonly #stopAsked = new CancelSource();
  readonly #modules: NodeModules;
  #shared: SharedData | undefined;
  readonly #jobs: LazyJobs;
  #state: NodeState = 'idle';
  #parts: RunningParts | undefined;
  #meter: TopicMeter | undefined;
  #storage: OpenStorage | undefined;
  readonly #objects = new LazyObjects(async () => {
    const { startObjects } = this.#environment.modules ?? (await import('../features/objects/start.js'));
    return startObjects(this);
  });
  readonly #streams = new LazyStreams(() => this.#loadStreams());
  readonly #registry = new LazyRegistry(() => this.#startRegistry());
  #loadingStreams: Promise<NodeStreams> | undefined;
  #placement: RunningPlacement | undefined;
  #loadingPlacement: Promise<Placement> | undefined;
  /** Why this node stopped by itself; later calls say it. */
  #endReason: string | undefined;
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;

  constructor(environment: NodeEnvironment, options: ResolvedNodeOptions) {
    this.#environment = environment;
    this.#options = options;
    this.#jobs = new LazyJobs(environment, options, this.#registry);
    this.#modules = new NodeModules(environment.clock);
    this.startup = new NodeStartup(environment);
    this.bridges = new LazyBridges(this, environment, () => this.#loadStreams(), options.resources.functions);
    this.resources = new LazyResources(async () => {
      const { startResources } = environment.modules ?? (await import('../state/resources/start.js'));
      return startResources({ node: this, bridges: this.bridges, options, loadStreams: () => this.#loadStreams() });
    }, this.startup);
    this.devices = createLazyDevices(this, environment);
    this.config = this.resources;
  }

  get name(): string {
    return this.#options.name;
  }

  get state(): NodeState {
    return this.#state;
  }

  get address(): string {
    return this.#running().address;
  }

  get epoch(): number {
    return this.#running().membership.self.epoch;
  }

  get bus(): EventBus {
    return this.#running().bus;
  }

  get streams(): Streams {
    this.#running();
    return this.#streams;
  }

  get registry(): Registry {
    this.#running();
    return this.#registry;
  }

  get objects(): KeyedObjects {
    this.#running();
    return this.#objects;
  }

  get rpc(): RpcManager {
    return this.#running().rpc;
  }

  get shared(): SharedData {
    this.#running();
    return (this.#shared ??= createLazyShared(this, this.#environment));
  }

  get jobs(): Jobs {
    this.#running();
    return this.#jobs;
  }

  get cluster(): ClusterWatch {
    return this.#running().membership.watch;
  }

  get parts(): NodeParts {
    const { clock, random, logger, metrics, deviceConnections, datagrams } = this.#environment;
    const onStop: NodeParts['onStop'] = (name, stop) => this.#modules.add(name, stop);
    const placement: NodeParts['placement'] = async () => this.#loadPlacement();
    const links: NodeParts['links'] = () => this.#running().links;
    const { access } = this.#options;
    const storage = this.#storage;
    const sockets = { deviceConnections, deviceDatagrams: this.#environment.deviceDatagrams ?? datagrams };
    return { clock, random, logger, metrics, ...sockets, access, storage, placement, links, onStop };
  }

  get members$(): Observable<MembersEvent> {
    return defer(() => membersStream(this.#tagged()).pipe(takeUntil(this.#ended)));
  }

  get partition$(): Observable<PartitionState> {
    return defer(() => partitionStream(this.#running().membership.watch).pipe(takeUntil(this.#ended)));
  }

  get gossip(): Gossip {
    return this.#running().membership.gossip;
  }

  get keyRing(): KeyRing | undefined {
    const ring = this.#running().membership.keyRing;
    return ring === undefined ? undefined : acceptTexts(ring, (key) => resolveKey(key, createOptionSources()));
  }

  updateMetadata(metadata: Uint8Array): void {
    checkBytes('metadata', metadata);
    this.#running().membership.updateMetadata(metadata);
  }

  members(): readonly Member[] {
    return this.#tagged().members();
  }

  metricsText(): string {
    const { metrics } = this.#environment;
    return metrics instanceof ProcessMetrics ? metricsToText(metrics.snapshot()) : '';
  }

  start(): Promise<void> {
    if (this.#state === 'stopping' || this.#state === 'stopped') return this.#refuseStart();
    this.#starting ??= this.#start();
    return this.#starting;
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  /** A start that failed rejects with the same reason again. */
  #refuseStart(): Promise<void> {
    if (this.#starting !== undefined && this.#stopping === undefined) return this.#starting;
    return Promise.reject(new ClusterError('stopped', `node ${this.name} was stopped; create another`));
  }

  async #start(): Promise<void> {
    this.#state = 'starting';
    const { clock } = this.#environment;
    try {
      // First, so that two nodes with one folder never meet in the cluster.
      this.#storage = await this.#environment.openStorage?.();
      const parts = await startParts(this.#environment, this.#options, this.#stopAsked);
      this.#parts = parts;
      parts.membership.listenFault((fault) => this.#endReplaced(fault));
      this.#meter = serveGuests(parts, this.#streams, this.#environment, auditOf(this));
      serveOperations({
        node: this,
        parts,
        storage: this.#storage,
        roles: () => this.#placement?.placement.info(),
        registry: this.#registry,
      });
      // The first module stops last: the others may hold locks.
      this.#modules.add('registry', () => this.#registry.stop());
      await whenSettled(parts, clock, this.#stopAsked);
      const { registry } = this.#options;
      const wasVoter = (this.#storage?.state.table('registry').size ?? 0) > 0;
      await this.#registry.attach(parts, this.#environment.logger, registry.isGiven || wasVoter);
      if (registry.isGiven) await awaitFirstSession(this.#registry, registry, this.#environment, this.#stopAsked);
      // Streams that live here record as soon as the node is back, and edges may call at once.
      const { access, edge } = this.#options;
      if (this.#storage !== undefined || access.accounts.size > 0 || edge !== undefined) await this.#loadStreams();
    } catch (error) {
      await this.#abandon();
      this.#state = 'stopped';
      throw error;
    }
    // `stop()` takes the parts down.
    if (this.#stopAsked.cancelled) throw new ClusterError('stopped', `node ${this.name} was stopped while it started`);
    this.#state = 'running';
    this.#registry.whenPresent(() => this.resources.start());
    // The voters may be away. The stored copy runs until they are back.
    if ((this.#storage?.state.table('resources').size ?? 0) > 0) this.resources.start();
  }

  /** Streams that live here must record again as soon as the node is back. On other nodes the module is loaded by its first use. */
  #loadStreams(): Promise<NodeStreams> {
    this.#loadingStreams ??= this.#startStreams();
    return this.#loadingStreams;
  }

  async #startStreams(): Promise<NodeStreams> {
    const parts = this.#parts ?? this.#running();
    const environment = this.#environment;
    const options = this.#options;
    const { startStreams } = environment.modules ?? (await import('../state/streams/start.js'));
    const codec = createMsgpackCodec(options);
    const running = await startStreams({
      parts,
      options,
      environment,
      storage: this.#storage,
      codec,
      registry: this.#registry,
      devices: this.devices,
      openDevices: async (edge) => (await loadDevices(this)).openEdge(edge),
    });
    this.#modules.add('streams', () => running.stop());
    // Bridges stop just before their queues, and so after the listeners that feed them.
    this.#modules.add('bridges', () => this.bridges.stopAll());
    return running.streams;
  }

  #loadPlacement(): Promise<Placement> {
    const parts = this.#running();
    this.#loadingPlacement ??= this.#startPlacement(parts);
    return this.#loadingPlacement;
  }

  async #startPlacement(parts: RunningParts): Promise<Placement> {
    const environment = this.#environment;
    const { startPlacement } = environment.modules ?? (await import('../state/placement/start.js'));
    const { exposeStacks, transferBytesPerSecond } = this.#options;
    const running = startPlacement({
      parts,
      environment,
      exposeStacks,
      transferBytesPerSecond,
      startup: this.startup,
      state: this.#storage?.state,
      registry: () => this.#registry,
    });
    this.#placement = running;
    this.#modules.add('placement', () => running.stop());
    return running.placement;
  }

  async #startRegistry(): Promise<RunningRegistry> {
    const parts = this.#parts ?? this.#running();
    const environment = this.#environment;
    const { startRegistry } = environment.modules ?? (await import('../state/registry/start.js'));
    const stopNode = (reason: string): void => {
      environment.logger.error(`this node stops: ${reason}`, { node: this.name });
      this.#stopFor(reason);
    };
    return startRegistry({ parts, options: this.#options, environment, storage: this.#storage, stopNode });
  }

  /** Closes what a failed start had opened. The caller gets the reason of the start; an error in here is logged. */
  async #abandon(): Promise<void> {
    const parts = this.#parts;
    this.#parts = undefined;
    this.#meter?.stop();
    this.#meter = undefined;
    await Promise.allSettled([this.#registry.stop()]);
    if (parts !== undefined) await Promise.allSettled([stopParts(parts, 0, this.#environment.logger)]);
    await Promise.allSettled([this.#storage?.close()]);
    this.#storage = undefined;
  }

  /** Another node has taken this name. Calls and events for the name would reach either of them, so this node stops. */
  #endReplaced(fault: ClusterError): void {
    const { logger } = this.#environment;
    logger.error('another node of the same name has started, so this node stops: give each node its own name', {
      node: this.name,
      fault,
    });
    this.#stopFor(withoutCode(fault.message));
  }

  #stopFor(reason: string): void {
    const { logger } = this.#environment;
    this.#endReason = reason;
    this.stop().catch((error: unknown) => logger.error('the node stopped with an error', { node: this.name, error }));
  }

  async #stop(): Promise<void> {
    const starting = this.#starting;
    this.#state = starting === undefined ? 'stopped' : 'stopping';
    this.#stopAsked.cancel();
    this.startup.stop();
    // A start that failed has left nothing to stop, and its caller has the reason.
    await Promise.allSettled([starting]);
    const parts = this.#parts;
    const steps = new StopSteps(this.#environment.logger);
    try {
      this.#meter?.stop();
      // First, because running jobs may use every module.
      await steps.step('jobs', () => this.#jobs.stop());
      // Rules and bridges end their subscriptions when they stop. No event may be on its way to them then.
      if (this.#modules.hasOtherThan('registry')) {
        await steps.step('bus', async () => parts?.bus.leaveGroups(Math.min(2000, this.#options.drainMs)));
      }
      await this.#modules.stop(steps);
      if (parts !== undefined) await stopParts(parts, this.#options.drainMs, this.#environment.logger, this.#endReason);
    } finally {
      this.#placement?.close();
      await steps.step('storage', async () => this.#storage?.close());
      this.#state = 'stopped';
      this.#ended.next();
      this.#ended.complete();
    }
    steps.assertAllEnded();
  }

  #tagged(): TaggedMembers {
    const { membership, rpc } = this.#running();
    return new TaggedMembers(membership, rpc);
  }

  #running(): RunningParts {
    if (this.#parts !== undefined && this.#state !== 'starting') return this.#parts;
    throw new ClusterError('not-started', `node ${this.name} is ${this.#state}; await start() first`);
  }
}
