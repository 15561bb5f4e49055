import type { Observable } from 'rxjs';
import { defer } from 'rxjs/internal/observable/defer';
import { takeUntil } from 'rxjs/internal/operators/takeUntil';
import { Subject } from 'rxjs/internal/Subject';
import { waitUntil } from '../base/time/waiting.ts';
import { inSubscriberContext } from '../cluster/rpc/emit-in.ts';
import type { EventBus } from '../cluster/bus/event-bus.ts';
import type { ClusterWatch, Member, PartitionState } from '../cluster/membership/api.ts';
import { type MembersEvent, membersStream, partitionStream } from '../cluster/membership/members-stream.ts';
import type { RpcManager } from '../cluster/rpc/rpc-manager.ts';
import { checkFunction } from '../base/option-checks.ts';
import { CancelSource, type CancelToken } from '../base/cancel.ts';
import type { Clock } from '../base/clock.ts';
import { ClusterError, type ErrorCode, withoutCode } from '../base/errors.ts';
import { ClockWatch } from '../host/clock-watch.ts';
import { cloneGuardOf } from '../host/clone-guard.ts';
import type { ClusterParts } from '../host/cluster-parts.ts';
import { healthOf } from '../host/node-health.ts';
import type { NodeEnvironment, OpenStorage } from '../host/environment.ts';
import { documentKindsOf, type Feature, type FeatureHost, type RunningFeature } from '../host/feature.ts';
import type { NodeState } from '../host/host-node.ts';
import { hostKey } from '../host/host-of.ts';
import type { HostParts } from '../host/host-parts.ts';
import { auditOf } from '../host/node-audit.ts';
import { NodeFeatures, type StopStep } from '../host/node-features.ts';
import { evacuationsOf, requestDrainsOf, NodeModules } from '../host/node-modules.ts';
import { NodeStartup } from '../host/node-startup.ts';
import { usageOf } from '../host/node-usage.ts';
import { StopSteps } from '../host/stop-steps.ts';
import { type RunningParts, startParts, stopParts } from './assemble.ts';
import { guestContract } from './guests/guest-contract.ts';
import { serveGuests } from './guests/guest-service.ts';
import type { TopicMeter } from './guests/topic-meter.ts';
import { HandlerDrain } from './handler-drain.ts';
import { raiseLinkWarnings } from './link-warnings.ts';
import { TaggedMembers } from './member-tags.ts';
import type { ResolvedCoreOptions } from './options/core-options.ts';
import { mismatchToNotice } from './version-notices.ts';
import { watchEndedMembers } from './watch-ended-members.ts';
import { watchHealth } from './watch-health.ts';
import { watchOldMembers } from './watch-old-members.ts';
import { checkRestoredLabel } from '../host/restore-note.ts';
import { NodeLogger } from './telemetry/node-logger.ts';

/**
 * Manages the lifecycle of a node: joins the cluster, hosts the features, and stops everything in order. Applications
 * reach it through `AssembledCore`, features as `FeatureHost`.
 *
 * It runs three kinds of components. The cluster parts (`RunningParts`) are membership, links, RPC and the bus.
 * Features are the built-in subsystems, such as streams. Modules are things that were built on the node and registered
 * with `onStop`, such as a listener. The getter `parts` is something else: the clock, logger and other facilities that
 * modules use.
 *
 * The state moves from `idle` through `starting`, `running` and `stopping` to `stopped`, and never back. A failed start
 * closes what it had opened and ends in `stopped`. `stop()` may be called in any state; it cancels a pending start and
 * waits for it.
 *
 * Start order: storage, cluster parts (`startParts`), `onLinked` hooks, wait for the peers' tables of services and
 * subscriptions, join checks, `onJoined` hooks, `onRunning` hooks.
 *
 * Each feature declares a stage in which it stops: `first` if it runs application code, `work` by default, `storage` if
 * it records the events of other features, and `last` if they may hold its locks.
 *
 * Stop order: drain the application's handlers, stop the features of the stage `first`, stop the modules,
 * wait for the last handlers, stop the other features, stop the cluster parts, close the storage. A step that fails
 * does not prevent the later ones.
 *
 * Start, drain and stop each run at most once. Repeated calls share the same promise.
 */
export class NodeHost<Options extends ResolvedCoreOptions> implements FeatureHost<Options> {
  readonly environment: NodeEnvironment;
  readonly options: Options;
  readonly startup: NodeStartup;
  readonly stopRequested = new CancelSource();
  readonly #handlerDrain: HandlerDrain;
  readonly #stopSignal = new AbortController();
  readonly #steps: StopSteps;
  readonly #declaredFeatures: readonly Feature<RunningFeature, unknown, Options>[];
  readonly #features: NodeFeatures<Options>;
  readonly #modules: NodeModules;
  readonly #stopped$ = new Subject<void>();
  #state: NodeState = 'idle';
  #stopBegunAt = 0;
  /** Set once `startParts` has succeeded, and cleared only if the start then fails. */
  #runningParts: RunningParts | undefined;
  /** Cache of `clusterParts`. */
  #cachedClusterParts: ClusterParts | undefined;
  #topicMeter: TopicMeter | undefined;
  #storage: OpenStorage | undefined;
  #clockWatch: ClockWatch | undefined;
  #unwatchEndedMembers: (() => void) | undefined;
  #unwatchClones: (() => void) | undefined;
  /** Why this node stopped by itself. Later calls fail with this reason. */
  #endReason: string | undefined;
  #failure: ClusterError | undefined;
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;
  #draining: Promise<void> | undefined;

  /**
   * These implement `FeatureHost`. `use` starts a feature on demand, `find` returns it only if it has started, `api`
   * returns its public API, and `keep` creates a value once per node. `holdStop` makes a stop wait briefly for a held
   * lock.
   */
  readonly use: FeatureHost['use'] = (feature) => this.#featuresWith(feature).use(feature);
  readonly find: FeatureHost['find'] = (feature) => this.#features.find(feature);
  readonly api: FeatureHost['api'] = (feature) => this.#featuresWith(feature).api(feature);
  readonly keep: FeatureHost['keep'] = (name, create) => this.#features.keep(name, create);
  readonly holdStop: FeatureHost['holdStop'] = () => this.#handlerDrain.trackLock();
  readonly createKinds: FeatureHost['createKinds'] = (context) => this.#features.createKinds(context);
  readonly loadDocumentKinds: FeatureHost['loadDocumentKinds'] = () => documentKindsOf(this.#declaredFeatures);
  readonly loadExtensions: FeatureHost['loadExtensions'] = (point) => this.#features.loadExtensions(point);

  constructor(
    environment: NodeEnvironment,
    options: Options,
    features: readonly Feature<RunningFeature, unknown, Options>[],
  ) {
    this.#declaredFeatures = features;
    this.#features = new NodeFeatures(this, features);
    this.environment = environment;
    this.options = options;
    this.#modules = new NodeModules(environment.clock);
    this.#handlerDrain = new HandlerDrain(environment.clock, environment.logger, options);
    this.#steps = new StopSteps(environment.logger);
    this.startup = new NodeStartup(environment);
  }

  get name(): string {
    return this.options.name;
  }

  get state(): NodeState {
    return this.#state;
  }

  get address(): string {
    return this.running().address;
  }

  get epoch(): number {
    const { membership } = this.running();
    return membership.ownEpoch ?? membership.self.epoch;
  }

  get bus(): EventBus {
    return this.running().builtInBus;
  }

  get stopping(): AbortSignal {
    return this.#stopSignal.signal;
  }

  get drained(): AbortSignal {
    return this.#handlerDrain.drained;
  }

  get drainMs(): number {
    return this.options.drainMs;
  }

  get rpc(): RpcManager {
    return this.running().rpc;
  }

  get cluster(): ClusterWatch {
    return this.running().membership.watch;
  }

  get clusterParts(): ClusterParts {
    const parts = this.#runningParts ?? this.running();
    return (this.#cachedClusterParts ??= { ...parts, bus: parts.builtInBus });
  }

  get storage(): OpenStorage | undefined {
    return this.#storage;
  }

  get failure(): ClusterError | undefined {
    return this.#failure;
  }

  get parts(): HostParts & { readonly [hostKey]: FeatureHost } {
    const { clock, random, logger, metrics, deviceConnections, datagrams } = this.environment;
    return {
      clock,
      random,
      logger,
      metrics,
      deviceConnections,
      deviceDatagrams: this.environment.deviceDatagrams ?? datagrams,
      unread: this.environment.unread,
      access: this.options.access,
      storage: this.#storage,
      links: () => this.running().links,
      onStop: (name, stop) => {
        checkFunction('stop of onStop(name, stop)', stop);
        return this.#modules.add(name, stop);
      },
      [hostKey]: this,
    };
  }

  get members$(): Observable<MembersEvent> {
    return defer(() => membersStream(this.#taggedMembers()).pipe(takeUntil(this.#stopped$), inSubscriberContext));
  }

  get partition$(): Observable<PartitionState> {
    return defer(() => partitionStream(this.cluster).pipe(takeUntil(this.#stopped$), inSubscriberContext));
  }

  members(): readonly Member[] {
    return this.#taggedMembers().members();
  }

  /** The parts of the node. Throws `not-started` until `start()` has resolved. */
  running(): RunningParts {
    if (this.#runningParts !== undefined && this.#state !== 'starting') return this.#runningParts;
    throw new ClusterError('not-started', `node ${this.name} is ${this.#state}; await start() first`);
  }

  start(): Promise<void> {
    if (this.#state === 'stopping' || this.#state === 'stopped') return this.#refuseStart();
    this.#starting ??= this.#start();
    return this.#starting;
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#handlerDrain.exemptAwaitingHandler(this.#stopping, this.#runningParts);
  }

  /**
   * Runs only the drain of a stop: the running handlers finish, and the node then serves only its own calls and events.
   */
  async endHandlers(): Promise<void> {
    await this.#handlerDrain.exemptAwaitingHandler(this.#drain(), this.#runningParts);
    await this.#handlerDrain.settle();
  }

  /** Stops the node on its own initiative. Later calls fail with `reason`. */
  stopFor(reason: string): void {
    const { logger } = this.environment;
    this.#endReason = reason;
    this.stop().catch((error: unknown) => logger.error('the node stopped with an error', { node: this.name, error }));
  }

  fail(error: ClusterError): void {
    const reason = withoutCode(error.message);
    this.#failure = error;
    this.environment.logger.error(`this node stops, because ${reason}`, { node: this.name });
    this.stopFor(reason);
  }

  /**
   * Throws if the feature is not declared, which happens when an application passes a `scalebus/core` node to a
   * function of the main entry point.
   */
  #featuresWith({ name }: { readonly name: string }): NodeFeatures<Options> {
    if (this.#declaredFeatures.some((feature) => feature.name === name)) return this.#features;
    const text = `a node of 'scalebus/core' has no ${name}: import createNode from 'scalebus'`;
    throw new ClusterError('invalid-options', text);
  }

  /** Rejects a start after the node has stopped. If the first start failed, rejects with the same error again. */
  #refuseStart(): Promise<void> {
    if (this.#starting !== undefined && this.#stopping === undefined) return this.#starting;
    return Promise.reject(new ClusterError('stopped', `node ${this.name} was stopped; create another`));
  }

  async #start(): Promise<void> {
    this.#state = 'starting';
    try {
      // Open the storage first, so that two nodes that share a data directory never meet in the cluster.
      this.#storage = await this.environment.openStorage?.();
      checkRestoredLabel(this.#storage?.state, this.options.label);
      this.#reportLoss(this.#storage?.loss);
      this.#clockWatch = new ClockWatch(this, this.environment);
      const cloneGuard = cloneGuardOf(this);
      cloneGuard.open();
      const inputs = { usage: usageOf(this), listTraits: () => cloneGuard.listTraits() };
      const parts = await startParts(this.environment, this.options, this.stopRequested, inputs);
      this.#runningParts = parts;
      this.#unwatchClones = cloneGuard.watch(parts.links, (refusal) => this.#stopBecauseClone(refusal));
      this.#unwatchEndedMembers = watchEndedMembers(parts, this.environment);
      this.#clockWatch.start(parts.links, parts.address);
      parts.membership.listenError((cause) => this.#stopBecauseReplaced(cause));
      parts.links.watch.listen((name, via) => this.#reportRelayed(name, via));
      raiseLinkWarnings(parts, healthOf(this));
      const checkOldMembers = watchOldMembers(parts);
      healthOf(this).addCheck(() => parts.bus.versionMismatches.list().map(mismatchToNotice), 'version');
      // Record refused logins in the audit log, with their entry point, such as RSocket.
      parts.guesses.listen(({ way: entryPoint, ...refused }) => {
        auditOf(this).record({ ...refused, action: 'login', subject: entryPoint === 'console' ? '' : entryPoint });
      });
      this.#topicMeter = serveGuests(parts, this.environment, auditOf(this));
      for (const { onLinked } of this.#declaredFeatures) onLinked?.(this);
      await waitForPeers(parts, this.environment.clock, this.stopRequested);
      checkOldMembers();
      // A clone that has met its original by now never opens its voter and its replicas.
      cloneGuard.check();
      if (this.#storage !== undefined) await this.#checkJoin();
      this.#clockWatch.startStoring();
      for (const { onJoined } of this.#declaredFeatures) await onJoined?.(this);
      cloneGuard.check();
    } catch (error) {
      await this.#cleanUpFailedStart();
      this.#state = 'stopped';
      throw this.#explainFailedStart(error);
    }
    // The pending `stop()` shuts the parts down.
    if (this.stopRequested.cancelled) {
      throw this.#failure ?? new ClusterError('stopped', `node ${this.name} was stopped while it started`);
    }
    this.#state = 'running';
    watchHealth(this);
    for (const { onRunning } of this.#declaredFeatures) onRunning?.(this);
  }

  async #checkJoin(): Promise<void> {
    for (const { loadJoinCheck } of this.#declaredFeatures) {
      const check = await loadJoinCheck?.();
      await check?.(this);
    }
  }

  #explainFailedStart(error: unknown): unknown {
    if (this.#failure !== undefined) return this.#failure;
    if (this.environment.hasSiblings?.() === true) return withAdvice(error, workerAdvice);
    return this.options.data === undefined ? error : withAdvice(error, dataDirectoryAdvice);
  }

  #reportRelayed(name: string, via: string): () => void {
    return healthOf(this).raise({
      check: 'link',
      kind: 'at-risk',
      subject: `link from ${this.name} to ${name}`,
      message: `the two nodes cannot reach each other, so their link goes through node ${via}`,
      remedy: 'check the network between them; the link becomes direct again by itself',
    });
  }

  #reportLoss(loss: string | undefined): void {
    if (loss === undefined) return;
    healthOf(this).raise({
      kind: 'lost',
      subject: `stored state of node ${this.name}`,
      message: `${loss}, so changes that no other node has are lost`,
      remedy: 'check the disk of this node',
    });
  }

  /**
   * Closes what a failed start had opened. Errors here are only logged, because the caller gets the error of the start.
   */
  async #cleanUpFailedStart(): Promise<void> {
    const { logger } = this.environment;
    const steps = new StopSteps(logger);
    this.#topicMeter?.stop();
    this.#topicMeter = undefined;
    await this.#features.stop(['first', 'work', 'storage', 'last'], this.#withTimeout(steps));
    const parts = this.#runningParts;
    this.#runningParts = undefined;
    if (parts !== undefined) await Promise.allSettled([stopParts(parts, 0, logger)]);
    this.#features.close();
    this.#clockWatch?.stop();
    this.#unwatchEndedMembers?.();
    this.#unwatchClones?.();
    await steps.step('storage', async () => this.#storage?.close());
    this.#storage = undefined;
  }

  /**
   * Stops this node because another one has taken its name. Otherwise calls and events for that name could reach either
   * node.
   */
  #stopBecauseReplaced(cause: ClusterError): void {
    const text = 'another node of the same name has started, so this node stops: give each node its own name';
    this.environment.logger.error(text, { node: this.name, fault: cause });
    this.stopFor(withoutCode(cause.message));
  }

  /** Stops a node whose data directory has turned out to be a copy. A node that is starting fails its start instead. */
  #stopBecauseClone(refusal: ClusterError): void {
    if (this.#state === 'running') this.fail(refusal);
  }

  #drain(): Promise<void> {
    // Defer by a microtask: a listener of the `stopping` signal may call `stop()`, so the promises of the stop must
    // exist before the signal is aborted.
    this.#draining ??= Promise.resolve().then(() => this.#beginDrain());
    return this.#draining;
  }

  async #beginDrain(): Promise<void> {
    const parts = this.#runningParts;
    const step: StopStep = (name, run) => this.#steps.step(name, run);
    const features = {
      drain: () => this.#features.runAll(step, (feature) => feature.drain?.()),
      handOver: (drainMs: number) => this.#features.runAll(step, (feature) => feature.handOver?.(drainMs)),
    };
    this.#stopBegunAt = this.environment.clock.now();
    this.#stopSignal.abort(new ClusterError('stopped', `node ${this.name} stops`));
    if (parts !== undefined) await step('handlers', () => this.#handlerDrain.begin(parts, features));
    // Unlike the later stages, this one does not get the stop timeout of modules. It waits for running jobs, whose own
    // limit is `drainMs`, and that may be longer.
    await this.#features.stop(['first'], step);
  }

  async #stopModules(): Promise<void> {
    const steps = this.#steps;
    // First let modules such as the MQTT broker move their clients to other nodes. The argument is the time that they
    // get in addition to their own limit.
    for (const evacuate of evacuationsOf(this)) {
      const moving = evacuate(0);
      if (moving !== undefined) await steps.step('clients', () => moving);
    }
    // Requests must not begin once a rule or broker that they need may have stopped.
    const requestsMs = Math.max(0, this.#stopBegunAt + this.options.callDrainMs - this.environment.clock.now());
    await Promise.all([...requestDrainsOf(this)].map((drain) => steps.step('requests', () => drain(requestsMs))));
    await steps.step('features', () => this.#features.prepareStop());
    // Rules and bridges share events with other nodes through subscription groups, and unsubscribe when they stop. An
    // event that is in flight to them at that point would be lost, so first make the peers choose other members.
    if (!this.#modules.isEmpty || this.#features.hasStarted('work', 'storage')) {
      await steps.step('bus', async () => this.#runningParts?.bus.leaveGroups(Math.min(2000, this.drainMs)));
    }
    await this.#modules.stop(steps);
  }

  async #finishHandlers(): Promise<void> {
    const { drainMs } = this.options;
    if ((await this.#handlerDrain.finish()) || drainMs === 0) return;
    const text = 'handlers still run at the end of drain: raise drain, and let no handler await stop()';
    this.environment.logger.warn(text, { node: this.name, drainMs });
  }

  async #stop(): Promise<void> {
    const starting = this.#starting;
    this.#state = starting === undefined ? 'stopped' : 'stopping';
    const { logger } = this.environment;
    if (logger instanceof NodeLogger) logger.isStopping = true;
    this.stopRequested.cancel();
    this.startup.stop();
    // A failed start has left nothing to stop, and its error went to its own caller.
    await Promise.allSettled([starting]);
    const parts = this.#runningParts;
    const { drainMs } = this.options;
    const steps = this.#steps;
    try {
      this.#topicMeter?.stop();
      await this.#drain();
      await this.#stopModules();
      await steps.step('handlers', () => this.#finishHandlers());
      await this.#features.stop(['work', 'storage', 'last'], this.#withTimeout(steps));
      const end = { reason: this.#endReason, finishMs: this.#handlerDrain.leftMs };
      if (parts !== undefined) await stopParts(parts, drainMs, logger, end);
    } finally {
      this.#features.close();
      this.#clockWatch?.stop();
      this.#unwatchEndedMembers?.();
      this.#unwatchClones?.();
      await steps.step('storage', async () => this.#storage?.close());
      this.#state = 'stopped';
      this.#stopped$.next();
      this.#stopped$.complete();
    }
    steps.assertAllEnded();
  }

  #withTimeout(steps: StopSteps): StopStep {
    return (name, stop) => steps.step(name, () => this.#modules.stopInTime({ name, stop }));
  }

  #taggedMembers(): TaggedMembers {
    const { membership, rpc } = this.running();
    return new TaggedMembers(membership, rpc);
  }
}

type Advice = Readonly<Partial<Record<ErrorCode, string>>>;

/** Advice for a node with a data directory. A user who gave no name does not expect the name to be taken. */
const dataDirectoryAdvice: Advice = {
  'name-taken':
    'If one data directory is a copy of the other, as on a cloned machine, also move the copy aside, and keep it, because it may have data that the other lacks. If the node has moved, stop it on its old machine instead. A node without a given name takes the one in its directory',
};

/**
 * Advice for workers of PM2 or `node:cluster`. A reload runs the old and the new worker side by side, so the instance
 * number would not make the name unique.
 */
const workerAdvice: Advice = {
  'name-taken': 'Each worker of PM2 or node:cluster is a node: leave out the option name, or add process.pid to it',
  'address-in-use':
    'Each worker of PM2 or node:cluster is a node: leave out the option port, and give the profile several ports, as in { ...lan(), ports: local().ports }',
  'in-use': 'Workers of PM2 or node:cluster cannot share a data directory: use runProcesses, in the fork mode of PM2',
};

function withAdvice(error: unknown, byCode: Advice): unknown {
  if (!(error instanceof ClusterError)) return error;
  const advice = byCode[error.code];
  if (advice === undefined) return error;
  return new ClusterError(error.code, `${withoutCode(error.message)}. ${advice}`, { details: error.details });
}

/** Maximum wait for links, so that a dead member that has not been detected yet does not delay a new node. */
const settleMsMax = 1500;

/**
 * Resolves when this node has the expected links to all live members and has received their tables, so that the first
 * publish or call after `start()` finds subscribers and services. Resolves after `settleMsMax` at the latest, and
 * immediately when cancelled.
 */
async function waitForPeers(parts: RunningParts, clock: Clock, cancel: CancelToken): Promise<void> {
  const sources = [parts.links, parts.membership, parts.rpc, cancel];
  const listens = sources.map((source) => (check: () => void) => source.listen(check));
  await waitUntil(clock, settleMsMax, () => cancel.cancelled || arePeersReady(parts), ...listens);
}

/**
 * Every node registers the built-in service `guestContract`. A peer whose instance of it is known has therefore sent
 * its tables.
 */
function arePeersReady({ membership, links, rpc }: RunningParts): boolean {
  const nodesWithTables = new Set(rpc.instances(guestContract.name).map((instance) => instance.node));
  const others = membership.members().filter((member) => membership.isAwaited(member));
  return others.every((member) => links.findLink(member.name) !== undefined && nodesWithTables.has(member.name));
}
