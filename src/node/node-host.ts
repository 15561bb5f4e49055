import type { Observable } from 'rxjs';
import { defer } from 'rxjs/internal/observable/defer';
import { takeUntil } from 'rxjs/internal/operators/takeUntil';
import { Subject } from 'rxjs/internal/Subject';
import { waitUntil } from '../base/time/waiting.js';
import { inSubscriberContext } from '../cluster/rpc/emit-in.js';
import type { EventBus } from '../cluster/bus/event-bus.js';
import type { ClusterWatch, Member, PartitionState } from '../cluster/membership/api.js';
import { type MembersEvent, membersStream, partitionStream } from '../cluster/membership/members-stream.js';
import type { RpcManager } from '../cluster/rpc/rpc-manager.js';
import { CancelSource, type CancelToken } from '../base/cancel.js';
import { after, type Clock } from '../base/clock.js';
import { ClusterError, type ErrorCode, withoutCode } from '../base/errors.js';
import { ClockWatch } from '../host/clock-watch.js';
import type { ClusterParts } from '../host/cluster-parts.js';
import { concernsOf } from '../host/concerns.js';
import type { NodeEnvironment, OpenStorage } from '../host/environment.js';
import { documentKindsOf, type Feature, type FeatureHost, type RunningFeature } from '../host/feature.js';
import type { NodeState } from '../host/host-node.js';
import { hostKey } from '../host/host-of.js';
import type { HostParts } from '../host/host-parts.js';
import { auditOf } from '../host/node-audit.js';
import { NodeFeatures, type StopStep } from '../host/node-features.js';
import { evacuationsOf, NodeModules } from '../host/node-modules.js';
import { NodeStartup } from '../host/node-startup.js';
import { usageOf } from '../host/node-usage.js';
import { StopSteps } from '../host/stop-steps.js';
import { type RunningParts, startParts, stopParts } from './assemble.js';
import { raiseCertificateConcerns } from './certificate-concerns.js';
import { guestContract } from './guests/guest-contract.js';
import { serveGuests } from './guests/guest-service.js';
import type { TopicMeter } from './guests/topic-meter.js';
import { HandlerDrain } from './handler-drain.js';
import { TaggedMembers } from './member-tags.js';
import type { ResolvedCoreOptions } from './options/core-options.js';
import { watchEndedMembers } from './watch-ended-members.js';
import { watchHealth } from './watch-health.js';
import { markNewFolder } from '../host/join-marks.js';
import { checkRestoredLabel } from '../host/restore-note.js';

/** A confirmation from another node takes far less, so a module that needs longer may wait for one that cannot come. */
const slowModuleMs = 1000;

/** The life of a node: it joins the cluster, hosts the features, and stops everything in order. */
export class NodeHost<Options extends ResolvedCoreOptions> implements FeatureHost<Options> {
  readonly environment: NodeEnvironment;
  readonly options: Options;
  readonly startup: NodeStartup;
  readonly stopAsked = new CancelSource();
  readonly #handlers: HandlerDrain;
  readonly #stopSignal = new AbortController();
  readonly #steps: StopSteps;
  readonly #declared: readonly Feature<RunningFeature, unknown, Options>[];
  readonly #features: NodeFeatures<Options>;
  readonly #modules: NodeModules;
  readonly #ended = new Subject<void>();
  #state: NodeState = 'idle';
  #parts: RunningParts | undefined;
  #featureParts: ClusterParts | undefined;
  #meter: TopicMeter | undefined;
  #storage: OpenStorage | undefined;
  #clockWatch: ClockWatch | undefined;
  #unwatchEnded: (() => void) | undefined;
  /** Why this node stopped by itself; later calls say it. */
  #endReason: string | undefined;
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;
  #draining: Promise<void> | undefined;

  readonly use: FeatureHost['use'] = (feature) => this.#featuresWith(feature).use(feature);
  readonly find: FeatureHost['find'] = (feature) => this.#features.find(feature);
  readonly api: FeatureHost['api'] = (feature) => this.#featuresWith(feature).api(feature);
  readonly keep: FeatureHost['keep'] = (name, create) => this.#features.keep(name, create);
  readonly holdStop: FeatureHost['holdStop'] = () => this.#handlers.hold();
  readonly createKinds: FeatureHost['createKinds'] = (context) => this.#features.createKinds(context);
  readonly loadDocumentKinds: FeatureHost['loadDocumentKinds'] = () => documentKindsOf(this.#declared);
  readonly loadExtensions: FeatureHost['loadExtensions'] = (point) => this.#features.loadExtensions(point);

  constructor(
    environment: NodeEnvironment,
    options: Options,
    features: readonly Feature<RunningFeature, unknown, Options>[],
  ) {
    this.#declared = features;
    this.#features = new NodeFeatures(this, features);
    this.environment = environment;
    this.options = options;
    this.#modules = new NodeModules(environment.clock);
    this.#handlers = new HandlerDrain(environment.clock, environment.logger, options);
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
    return this.#handlers.drained;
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
    const parts = this.#parts ?? this.running();
    return (this.#featureParts ??= { ...parts, bus: parts.builtInBus });
  }

  get storage(): OpenStorage | undefined {
    return this.#storage;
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
      onStop: (name, stop) => this.#modules.add(name, stop),
      [hostKey]: this,
    };
  }

  /** `parts` for the program, whose modules get a hint that the built-in ones do not need. */
  get programParts(): HostParts {
    return { ...this.parts, onStop: (name, stop) => this.#modules.add(name, () => this.#stopWithHint(name, stop)) };
  }

  get members$(): Observable<MembersEvent> {
    return defer(() => membersStream(this.#tagged()).pipe(takeUntil(this.#ended), inSubscriberContext));
  }

  get partition$(): Observable<PartitionState> {
    return defer(() => partitionStream(this.cluster).pipe(takeUntil(this.#ended), inSubscriberContext));
  }

  members(): readonly Member[] {
    return this.#tagged().members();
  }

  /** The parts of the node. Throws `not-started` until `start()` has resolved. */
  running(): RunningParts {
    if (this.#parts !== undefined && this.#state !== 'starting') return this.#parts;
    throw new ClusterError('not-started', `node ${this.name} is ${this.#state}; await start() first`);
  }

  start(): Promise<void> {
    if (this.#state === 'stopping' || this.#state === 'stopped') return this.#refuseStart();
    this.#starting ??= this.#start();
    return this.#starting;
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#handlers.watchCaller(this.#stopping, this.#parts);
  }

  async endHandlers(): Promise<void> {
    await this.#handlers.watchCaller(this.#drain(), this.#parts);
    await this.#handlers.settle();
  }

  stopFor(reason: string): void {
    const { logger } = this.environment;
    this.#endReason = reason;
    this.stop().catch((error: unknown) => logger.error('the node stopped with an error', { node: this.name, error }));
  }

  /** A program can give a node of `scalebus/core` to a function of the main entry. */
  #featuresWith({ name }: { readonly name: string }): NodeFeatures<Options> {
    if (this.#declared.some((feature) => feature.name === name)) return this.#features;
    const text = `a node of 'scalebus/core' has no ${name}: import createNode from 'scalebus'`;
    throw new ClusterError('invalid-options', text);
  }

  /** A start that failed rejects with the same reason again. */
  #refuseStart(): Promise<void> {
    if (this.#starting !== undefined && this.#stopping === undefined) return this.#starting;
    return Promise.reject(new ClusterError('stopped', `node ${this.name} was stopped; create another`));
  }

  async #start(): Promise<void> {
    this.#state = 'starting';
    try {
      // First, so that two nodes with one folder never meet in the cluster.
      this.#storage = await this.environment.openStorage?.();
      checkRestoredLabel(this.#storage?.state, this.options.label);
      this.#reportLoss(this.#storage?.loss);
      this.#clockWatch = new ClockWatch(this, this.environment);
      markNewFolder(this);
      const parts = await startParts(this.environment, this.options, this.stopAsked, usageOf(this));
      this.#parts = parts;
      this.#unwatchEnded = watchEndedMembers(parts, this.environment);
      this.#clockWatch.start(parts.links, parts.address);
      parts.membership.listenFault((fault) => this.#endReplaced(fault));
      parts.links.watch.listen((name, via) => this.#reportRelayed(name, via));
      raiseCertificateConcerns(parts, concernsOf(this));
      parts.guesses.listen(({ way, ...refused }) => {
        auditOf(this).record({ ...refused, action: 'login', subject: way === 'console' ? '' : way });
      });
      this.#meter = serveGuests(parts, this.environment, auditOf(this));
      for (const { onLinked } of this.#declared) onLinked?.(this);
      await whenSettled(parts, this.environment.clock, this.stopAsked);
      for (const { onJoined } of this.#declared) await onJoined?.(this);
    } catch (error) {
      await this.#abandon();
      this.#state = 'stopped';
      if (this.environment.hasSiblings?.() === true) throw withAdvice(error, workerAdvice);
      throw this.options.data === undefined ? error : withAdvice(error, folderAdvice);
    }
    // `stop()` takes the parts down.
    if (this.stopAsked.cancelled) throw new ClusterError('stopped', `node ${this.name} was stopped while it started`);
    this.#state = 'running';
    watchHealth(this);
    for (const { onRunning } of this.#declared) onRunning?.(this);
  }

  #reportRelayed(name: string, via: string): () => void {
    return concernsOf(this).raise({
      check: 'link',
      kind: 'at-risk',
      subject: `link from ${this.name} to ${name}`,
      message: `the two nodes cannot reach each other, so their link goes through node ${via}`,
      remedy: 'check the network between them; the link becomes direct again by itself',
    });
  }

  #reportLoss(loss: string | undefined): void {
    if (loss === undefined) return;
    concernsOf(this).raise({
      kind: 'lost',
      subject: `stored state of node ${this.name}`,
      message: `${loss}, so changes that no other node has are lost`,
      remedy: 'check the disk of this node',
    });
  }

  /** Closes what a failed start had opened. The caller gets the reason of the start; an error in here is logged. */
  async #abandon(): Promise<void> {
    const { logger } = this.environment;
    const steps = new StopSteps(logger);
    this.#meter?.stop();
    this.#meter = undefined;
    await this.#features.stop(['first', 'work', 'storage', 'last'], this.#inTime(steps));
    const parts = this.#parts;
    this.#parts = undefined;
    if (parts !== undefined) await Promise.allSettled([stopParts(parts, 0, logger)]);
    this.#features.close();
    this.#clockWatch?.stop();
    this.#unwatchEnded?.();
    await steps.step('storage', async () => this.#storage?.close());
    this.#storage = undefined;
  }

  /** Another node has taken this name. Calls and events for the name would reach either of them, so this node stops. */
  #endReplaced(fault: ClusterError): void {
    const text = 'another node of the same name has started, so this node stops: give each node its own name';
    this.environment.logger.error(text, { node: this.name, fault });
    this.stopFor(withoutCode(fault.message));
  }

  #drain(): Promise<void> {
    // A listener of the signal may call `stop()`, so it is aborted only when the promises of the stop exist.
    this.#draining ??= Promise.resolve().then(() => this.#beginDrain());
    return this.#draining;
  }

  async #beginDrain(): Promise<void> {
    const parts = this.#parts;
    const step: StopStep = (name, run) => this.#steps.step(name, run);
    const features = {
      drain: () => this.#features.runAll(step, (feature) => feature.drain?.()),
      handOver: (drainMs: number) => this.#features.runAll(step, (feature) => feature.handOver?.(drainMs)),
    };
    this.#stopSignal.abort(new ClusterError('stopped', `node ${this.name} stops`));
    if (this.options.stopOrder === 'modules-first') {
      await this.#features.stop(['first'], step);
      await this.#stopModules();
    }
    if (parts !== undefined) await step('handlers', () => this.#handlers.begin(parts, features));
    // Jobs have `drainMs` as their own limit, which may be longer than that of a module.
    await this.#features.stop(['first'], step);
  }

  /** With `modules-first` this runs twice, because the last handlers may start further modules. */
  async #stopModules(): Promise<void> {
    const steps = this.#steps;
    for (const evacuate of evacuationsOf(this)) {
      const moving = evacuate(0);
      if (moving !== undefined) await steps.step('clients', () => moving);
    }
    await steps.step('features', () => this.#features.prepareStop());
    // Rules and bridges end their subscriptions when they stop. No event may be on its way to them then.
    if (!this.#modules.isEmpty || this.#features.hasStarted('work', 'storage')) {
      await steps.step('bus', async () => this.#parts?.bus.leaveGroups(Math.min(2000, this.drainMs)));
    }
    await this.#modules.stop(steps);
  }

  /** Other nodes no longer send what the module may wait for, so its slowness is the only sign of that. */
  async #stopWithHint(module: string, stop: () => Promise<void>): Promise<void> {
    if (this.options.stopOrder !== undefined || this.#parts === undefined || this.members().length < 2) return stop();
    const { clock, logger } = this.environment;
    const text =
      'a function of onStop still runs, and handlers get nothing more from other nodes: if it waits for an event or call, set stopOrder to modules-first, and otherwise to handlers-first';
    const cancel = clock.setTimer(after(clock.now(), slowModuleMs), () =>
      logger.warn(text, { node: this.name, module }),
    );
    return Promise.resolve().then(stop).finally(cancel);
  }

  async #finishHandlers(): Promise<void> {
    const { drainMs } = this.options;
    if ((await this.#handlers.finish()) || drainMs === 0) return;
    const text = 'handlers still run at the end of drain: raise drain, and let no handler await stop()';
    this.environment.logger.warn(text, { node: this.name, drainMs });
  }

  async #stop(): Promise<void> {
    const starting = this.#starting;
    this.#state = starting === undefined ? 'stopped' : 'stopping';
    this.stopAsked.cancel();
    this.startup.stop();
    // A start that failed has left nothing to stop, and its caller has the reason.
    await Promise.allSettled([starting]);
    const parts = this.#parts;
    const { logger } = this.environment;
    const { drainMs } = this.options;
    const steps = this.#steps;
    try {
      this.#meter?.stop();
      await this.#drain();
      await this.#stopModules();
      await steps.step('handlers', () => this.#finishHandlers());
      await this.#features.stop(['work', 'storage', 'last'], this.#inTime(steps));
      const end = { reason: this.#endReason, finishMs: this.#handlers.leftMs };
      if (parts !== undefined) await stopParts(parts, drainMs, logger, end);
    } finally {
      this.#features.close();
      this.#clockWatch?.stop();
      this.#unwatchEnded?.();
      await steps.step('storage', async () => this.#storage?.close());
      this.#state = 'stopped';
      this.#ended.next();
      this.#ended.complete();
    }
    steps.assertAllEnded();
  }

  #inTime(steps: StopSteps): StopStep {
    return (name, stop) => steps.step(name, () => this.#modules.stopInTime({ name, stop }));
  }

  #tagged(): TaggedMembers {
    const { membership, rpc } = this.running();
    return new TaggedMembers(membership, rpc);
  }
}

type Advice = Readonly<Partial<Record<ErrorCode, string>>>;

/** Who has given no name does not expect that it is taken. */
const folderAdvice: Advice = {
  'name-taken': 'A node without a given name takes the one in its data directory, also if that directory is a copy',
};

/** A reload runs the old and the new worker side by side, so the number of the instance is no remedy. */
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

/** Longest wait for links, so that a dead member which is not yet known to be dead does not delay a new node. */
const settleMsMax = 1500;

/**
 * Resolves when this node has a link to every live member that it should have one to, and holds their tables: the first publish or call
 * after `start()` then finds subscribers and services. Resolves after `settleMsMax` at the latest, and at once when cancelled.
 */
async function whenSettled(parts: RunningParts, clock: Clock, cancel: CancelToken): Promise<void> {
  const sources = [parts.links, parts.membership, parts.rpc, cancel];
  const listens = sources.map((source) => (look: () => void) => source.listen(look));
  await waitUntil(clock, settleMsMax, () => cancel.cancelled || isSettled(parts), ...listens);
}

/** Every node serves the guest contract. A peer whose guest service is known has therefore sent its tables. */
function isSettled({ membership, links, rpc }: RunningParts): boolean {
  const known = new Set(rpc.instances(guestContract.name).map((instance) => instance.node));
  const others = membership.members().filter((member) => membership.isAwaited(member));
  return others.every((member) => links.findLink(member.name) !== undefined && known.has(member.name));
}
