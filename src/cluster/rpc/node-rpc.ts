import { Observable } from 'rxjs/internal/Observable';
import { onAbort } from '../../base/abort-listener.ts';
import type { Clock } from '../../base/clock.ts';
import { logHandlerBug, thrownToFields } from '../../base/handler-bugs.ts';
import { OutsiderErrors } from '../../base/outsider-errors.ts';
import { ClusterError } from '../../base/errors.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import { LiveList } from '../../base/collections/live-list.ts';
import type { Logger } from '../../base/logger.ts';
import { checkFunction } from '../../base/option-checks.ts';
import type { Random } from '../../base/random.ts';
import { TimerWheel } from '../../base/time/timer-wheel.ts';
import type { Codec } from '../../io/codec/api.ts';
import type { Startable } from '../../base/lifecycle.ts';
import { waitFor, waitUntil } from '../../base/time/waiting.ts';
import { isSystemService } from '../access/system-names.ts';
import type { Links } from '../link/api.ts';
import type { Membership } from '../membership/api.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import type { InstanceEvent, InvokeOptions, ServiceInstance } from './api.ts';
import type { SharedTable, Tables } from '../table/api.ts';
import { CallScope, isBackgroundService } from './call-scope.ts';
import type { ActiveCall } from './calling/call-queue.ts';
import { checkContract, checkService } from './calling/call-options.ts';
import type { CallingContext, CallRoutes } from './calling/calling-context.ts';
import { findForwarder } from './calling/forward-call.ts';
import { LinkRoutes } from './calling/link-routes.ts';
import { RpcClients } from './calling/rpc-clients.ts';
import { callAll, invoke, invokeStream } from './calling/untyped-calls.ts';
import { waitForInstances } from './calling/wait-for-instances.ts';
import type { ContractMethods, MethodInput, MethodOutput, ServiceContract } from './contract.ts';
import { findMismatch } from './mismatch.ts';
import type { Middleware } from './context-types.ts';
import { NodeContexts } from './node-contexts.ts';
import type { ResponseStore } from './idempotency-key.ts';
import { InstanceDirectory } from './instance-directory.ts';
import { toRowKey } from './instance-row.ts';
import { LinkCodecs } from './link-values.ts';
import type {
  ClientOptions,
  IncompatibleInstance,
  RpcManager,
  ServiceRegistration,
  WaitOptions,
} from './rpc-manager.ts';
import { RpcMetrics } from './rpc-metrics.ts';
import {
  clientOptions,
  type ResolvedRpcOptions,
  resolveRpcOptions,
  type RpcOptions,
  waitOptions,
} from './rpc-options.ts';
import { ServerErrorLog } from './server-errors.ts';
import { type RegisterOptions, registerOptions } from './call-fields.ts';
import type { CallAllResult, CallContext, CallOptions, ServiceClient, ServiceHandlers } from './service-types.ts';
import type { CallDrain } from './serving/call-drain.ts';
import { createRegistration, type Registration } from './serving/registration.ts';
import type { LinkAccounts } from './serving/link-accounts.ts';
import { RpcServer, type RpcServerDeps } from './serving/rpc-server.ts';
import type { ServedCall, ServingContext } from './serving/served-call.ts';
import { TurnClock } from '../../base/time/turn-clock.ts';
import { inSubscriberContext } from './emit-in.ts';

export interface NodeRpcDeps {
  readonly links: Links;
  readonly tables: Tables;
  readonly membership: Membership;
  readonly clock: Clock;
  readonly random: Random;
  /** Codec for calls between nodes. */
  readonly codec: Codec;
  /**
   * Codecs for RSocket clients that are not nodes. The name of a codec is its media type, and the first is the default.
   */
  readonly foreignCodecs: readonly Codec[];
  /**
   * Permissions and quotas of accounts. If undefined, RSocket clients that act as accounts may call nothing, and the
   * calls of edges (connected clusters) are not counted.
   */
  readonly accounts?: LinkAccounts;
  /**
   * The node option `rsocketForwarding`: whether a call of an RSocket client is forwarded to another node if this one
   * does not have the service.
   */
  readonly forwardsClients?: boolean | undefined;
  /**
   * Tracks the memory of handlers that still run after their call has ended, and of the stream items that are buffered
   * for each authenticated client.
   * @defaultValue nothing is counted
   */
  readonly usage?: ServingContext['usage'];
  /** How the metadata of calls is written. @defaultValue as between nodes */
  readonly routes?: CallRoutes;
  /**
   * For a client of a single RSocket server: returns the server's reason for closing the connection. @defaultValue
   * errors give none
   */
  readonly findServerEnd?: CallingContext['findCloseReason'];
  /** Tags that every instance of this node has, beside its own. @defaultValue none */
  readonly tags?: Readonly<Record<string, string>>;
  readonly metrics: Metrics;
  readonly logger: Logger;
}

/** How long a disposal waits until the peers know of it. They confirm within a round trip, unless one has stalled. */
const withdrawMsMax = 1000;

/**
 * The RPC layer of one node, behind the public `RpcManager`. It wires together three parts: `InstanceDirectory` (which
 * node serves what), `RpcClients` (outgoing calls) and `RpcServer` (incoming calls). `start` subscribes to link and
 * membership events, which update the instances that clients can select.
 *
 * A graceful shutdown uses these steps:
 * - `drain` or `withdraw` removes this node's instances from the replicated table, and waits until the peers know it.
 *   `drain` covers only the program's services.
 * - `refuse` rejects new calls as not executed, so that callers can retry elsewhere.
 * - `finish` waits for the running handlers, and ends their calls at the timeout.
 * - `stop` fails the remaining calls in both directions. It is final and idempotent.
 *
 * Invariant: every unfinished outgoing call is reachable from `#calling.active`, so `stop` leaves no caller waiting.
 */
export class NodeRpc implements RpcManager, Startable {
  readonly partName: string = 'rpc';
  readonly contexts: NodeContexts | undefined;
  readonly outsiderErrors: OutsiderErrors;
  readonly #deps: NodeRpcDeps;
  readonly #options: ResolvedRpcOptions;
  readonly #metrics: RpcMetrics;
  readonly #scope: CallScope;
  readonly #table: SharedTable;
  readonly #directory: InstanceDirectory;
  /**
   * Cache for `instances(contract)`, valid while the directory's `changeCount` is unchanged. Features query it for each
   * batch that they send.
   */
  readonly #usableInstancesCache = new WeakMap<
    ServiceContract,
    { readonly changeCount: number; readonly instances: readonly ServiceInstance[] }
  >();
  readonly #server: RpcServer;
  readonly #serving: ServingContext;
  /** The state that all outgoing calls share. `#serving` is its counterpart for incoming calls. */
  readonly #calling: CallingContext;
  /** Each registration, with the function that stops listening to its signal. */
  readonly #registrations = new Map<Registration, Unlisten | undefined>();
  readonly #clients: RpcClients;
  /** Notified whenever a served call ends, or `#lingeringHandlerCount` changes. Only stops and disposals listen. */
  readonly #progress = new Listeners<void>();
  readonly #listenToProgress = (check: () => void): Unlisten => this.#progress.add(check);
  #unlisten: Unlisten[] = [];
  /** Number of handlers that still run although their call has ended, for example by its deadline. */
  #lingeringHandlerCount = 0;
  #stopped = false;

  /** Passing `middleware`, even an empty list, enables context propagation. */
  constructor(deps: NodeRpcDeps, options: RpcOptions = {}, middleware?: readonly Middleware[]) {
    this.#deps = deps;
    const resolved = resolveRpcOptions(options);
    const { links, tables, clock, logger, membership, codec, random } = deps;
    const metrics = new RpcMetrics(deps.metrics);
    this.#metrics = metrics;
    this.#table = tables.open('services');
    this.#directory = new InstanceDirectory(links.self, this.#table, () => metrics.rowsMalformed.add());
    const deadlines = new TimerWheel(clock);
    const turn = new TurnClock(clock);
    const scope = new CallScope(resolved, turn);
    this.contexts = middleware && new NodeContexts(scope, clock, middleware, logger);
    this.#options = this.contexts === undefined ? resolved : withContexts(resolved, this.contexts);
    this.#scope = scope;
    const origin = { node: links.self.name, exposeStacks: this.#options.exposeStacks };
    const outsiderErrors = new OutsiderErrors(clock, logger, origin.exposeStacks);
    this.outsiderErrors = outsiderErrors;
    this.#serving = {
      clock,
      cachedClock: turn,
      scope,
      interceptors: this.#options.serverInterceptors,
      deadlines,
      activeCalls: new LiveList<ServedCall>(),
      usage: deps.usage,
      inputWindow: this.#options.inputCredit,
      onItemsDropped: (count) => metrics.itemsDropped.add(count),
      onCallEnded: () => this.#progress.tell(),
      countLate: (change) => {
        this.#lingeringHandlerCount += change;
        this.#progress.tell();
      },
      oneWayFailed: ({ service, name: method }, error) => {
        logger.error('the handler of a one-way method has thrown; its caller does not learn it', {
          service,
          method,
          ...thrownToFields(error),
        });
      },
      onHandlerError: ({ service, name: method }, error) => logHandlerBug(logger, { service, method }, error),
      serverErrors: new ServerErrorLog(clock, logger),
    };
    const { foreignCodecs, accounts, forwardsClients } = deps;
    const values = new LinkCodecs(codec);
    const forward: RpcServerDeps['findForwarder'] = (route) => findForwarder(this.#clients, route, deps.usage);
    const forClients = { foreignCodecs, accounts, forwardsClients, findForwarder: forward };
    this.#server = new RpcServer(
      { links, codec, linkCodecs: values, shared: this.#serving, origin: { ...origin, outsiderErrors }, ...forClients },
      this.#options,
    );
    this.#calling = {
      clock,
      turn,
      scope,
      contexts: this.contexts,
      deadlines,
      server: this.#server,
      values,
      routes: deps.routes ?? new LinkRoutes(),
      active: new LiveList<ActiveCall>(),
      counters: metrics.calls,
      findCloseReason: deps.findServerEnd,
      origin,
    };
    this.#clients = new RpcClients(
      { links, membership, directory: this.#directory, shared: this.#calling, codec, random, logger },
      this.#options,
    );
  }

  /** Numbers of unfinished calls that this node has made and is serving. */
  get inFlight(): { readonly made: number; readonly served: number } {
    const made = this.#calling.active.all().reduce((count, entry) => count + entry.callCount, 0);
    return { made, served: this.#serving.activeCalls.size };
  }

  start(): Promise<void> {
    if (this.#unlisten.length > 0) return Promise.resolve();
    const { links, membership } = this.#deps;
    this.#unlisten = [
      this.#server.listen(),
      links.listen((event) => {
        if (event.kind === 'down') this.#calling.routes.forget(event.link);
        this.#clients.update();
      }),
      membership.listen((event) => {
        if (event.kind === 'suspect' || event.kind === 'alive') this.#clients.update();
      }),
    ];
    this.#clients.update();
    return Promise.resolve();
  }

  register<Methods extends ContractMethods>(
    contract: ServiceContract<Methods>,
    handlers: ServiceHandlers<Methods>,
    options: RegisterOptions = {},
  ): ServiceRegistration {
    if (this.#stopped) throw new ClusterError('stopped', `${contract.name} cannot be registered: this node stopped`);
    checkContract(contract);
    const resolved = registerOptions.read('rpc.register', options);
    const registration = createRegistration(contract, handlers, resolved, {
      metrics: this.#metrics,
      tags: this.#deps.tags ?? {},
    });
    if (!this.#server.add(registration)) {
      const text = `${contract.name} is registered here already with id ${registration.id}; give another id`;
      throw new ClusterError('invalid-options', text);
    }
    const stop = (): void => this.#unregister(registration);
    const { signal } = resolved;
    this.#registrations.set(registration, signal?.aborted === false ? onAbort(signal, stop) : undefined);
    if (signal?.aborted === true) stop();
    else this.#directory.add(registration);
    let disposal: Promise<void> | undefined;
    return {
      id: registration.id,
      stop,
      [Symbol.asyncDispose]: () => (disposal ??= this.#dispose(registration)),
    };
  }

  /** The contracts that this node serves, with their schemas. */
  contracts(): readonly ServiceContract[] {
    return [...new Set(this.#registrations.keys().map(({ contract }) => contract))];
  }

  client<Methods extends ContractMethods>(
    contract: ServiceContract<Methods>,
    options: ClientOptions = {},
  ): ServiceClient<Methods> {
    checkContract(contract);
    const resolved = clientOptions.read('rpc.client', options);
    // Start tracking which incoming call the running code belongs to, so that calls from a handler inherit its
    // deadline. Tracking slows down promises, and calls to the built-in background services, such as streams and
    // devices, inherit nothing. So a client of those does not enable it.
    if (!isBackgroundService(contract.description.name)) this.#scope.enableTracking();
    return this.#clients.client(contract, resolved);
  }

  async callAll<Methods extends ContractMethods, Name extends keyof Methods & string>(
    contract: ServiceContract<Methods>,
    method: Name,
    input: MethodInput<Methods[Name]>,
    options: CallOptions = {},
  ): Promise<readonly CallAllResult<MethodOutput<Methods[Name]>>[]> {
    checkContract(contract);
    if (!isBackgroundService(contract.description.name)) this.#scope.enableTracking();
    const results = await callAll(this.#clients, contract, { method, input, options });
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the contract has the types; the serving side checks values with its schemas
    return results as readonly CallAllResult<MethodOutput<Methods[Name]>>[];
  }

  instances(service?: ServiceContract | string): readonly ServiceInstance[] {
    const { changeCount } = this.#directory;
    const cached = typeof service === 'object' ? this.#usableInstancesCache.get(service) : undefined;
    if (cached?.changeCount === changeCount) return cached.instances.slice();
    if (service !== undefined) checkService(service);
    if (typeof service !== 'object') return this.#directory.instances(service);
    const instances = this.#directory.instances(service.name).filter((instance) => this.#isUsable(service, instance));
    this.#usableInstancesCache.set(service, { changeCount, instances });
    return instances.slice();
  }

  instances$(service: ServiceContract | string): Observable<InstanceEvent> {
    checkService(service);
    const name = typeof service === 'object' ? service.name : service;
    return new Observable<InstanceEvent>((subscriber) => {
      for (const instance of this.instances(service)) subscriber.next({ kind: 'added', instance });
      const unlisten = this.#directory.listen((event) => {
        if (event.instance.service.name !== name) return;
        if (typeof service === 'string' || this.#isUsable(service, event.instance)) subscriber.next(event);
      });
      const unlistenStop = this.#clients.changed.add(() => {
        if (this.#clients.stopReason !== undefined) subscriber.complete();
      });
      return () => {
        unlisten();
        unlistenStop();
      };
    }).pipe(inSubscriberContext);
  }

  async whenAvailable(contract: ServiceContract, options: WaitOptions = {}): Promise<void> {
    checkContract(contract);
    const {
      instancesMin,
      timeoutMs = this.#options.timeoutMs,
      signal,
    } = waitOptions.read('rpc.whenAvailable', options);
    return waitForInstances(this.#clients, { service: contract.description, instancesMin, timeoutMs, signal });
  }

  listenIncompatible(listener: (instance: IncompatibleInstance) => void): Unlisten {
    checkFunction('the listener', listener);
    return this.#clients.incompatible.add(listener);
  }

  /** Sets the store of responses, so that this node accepts calls with an idempotency key. */
  keepAnswers(responseStore: ResponseStore): void {
    this.#serving.responseStore = responseStore;
  }

  current(): CallContext | undefined {
    this.#scope.enableTracking();
    return this.#scope.current();
  }

  invoke(service: string, method: string, input: unknown, options: InvokeOptions = {}): Promise<unknown> {
    this.#scope.enableTracking();
    return invoke(this.#clients, { service, method, input, options });
  }

  invokeStream(
    service: string,
    method: string,
    input: unknown,
    options: InvokeOptions = {},
  ): AsyncGenerator<unknown, void, undefined> {
    this.#scope.enableTracking();
    return invokeStream(this.#clients, { service, method, input, options });
  }

  listen(listener: (event: InstanceEvent) => void): Unlisten {
    checkFunction('the listener', listener);
    return this.#directory.listen((event) => {
      try {
        listener(event);
      } catch (error) {
        this.#deps.logger.error('a listener for instances of services has thrown', thrownToFields(error));
      }
    });
  }

  /**
   * Returns the controls for draining the program's services. `onProgress` is called when a call or a handler has
   * ended.
   */
  drain(onProgress: () => void): CallDrain {
    this.#progress.add(onProgress);
    return {
      withdraw: (timeoutMs) => this.#withdrawFromPeers(timeoutMs),
      timeoutMs: this.#options.timeoutMs,
      countLate: () => this.#lingeringHandlerCount,
      list: () => this.#serving.activeCalls.all().filter(({ service }) => !isSystemService(service)),
    };
  }

  withdraw(timeoutMs: number): Promise<boolean> {
    for (const registration of this.#registrations.keys()) this.#directory.remove(registration);
    return waitFor(this.#deps.clock, timeoutMs, (done) => this.#directory.whenReplicated(done));
  }

  refuse(): void {
    this.#server.refuse();
  }

  async finish(drainMs: number): Promise<boolean> {
    const { activeCalls } = this.#serving;
    const isIdle = await waitUntil(this.#deps.clock, drainMs, () => activeCalls.size === 0, this.#listenToProgress);
    if (!isIdle) this.#endServedCalls('the node stopped before the handler ended');
    return isIdle;
  }

  stop(reason = 'this node stopped'): Promise<void> {
    if (this.#stopped) return Promise.resolve();
    this.#stopped = true;
    this.refuse();
    for (const registration of this.#registrations.keys()) this.#unregister(registration);
    this.#endServedCalls('the node stopped');
    this.#progress.tell();
    this.#clients.stop(reason);
    const stopped = new ClusterError('stopped', reason);
    for (const call of this.#calling.active.all()) call.abandon(stopped);
    this.#calling.deadlines.clear();
    for (const unlisten of this.#unlisten) unlisten();
    this.#unlisten = [];
    this.#directory.stop();
    return Promise.resolve();
  }

  async #withdrawFromPeers(timeoutMs: number): Promise<void> {
    const programRegistrations = [...this.#registrations.keys()].filter(
      ({ contract }) => !isSystemService(contract.name),
    );
    // Remove only the table rows. The instances stay in the local directory, because running handlers may call them,
    // and the other nodes may be stopping too.
    for (const { contract, id } of programRegistrations) this.#table.remove(toRowKey(contract.name, id));
    this.#clients.leave();
    if (programRegistrations.length > 0) {
      await waitFor(this.#deps.clock, timeoutMs, (done) => this.#directory.whenReplicated(done));
    }
    this.#server.beginDrain();
  }

  /** Says whether a client of the contract can call at least some methods of an instance. */
  #isUsable({ description }: ServiceContract, { service }: ServiceInstance): boolean {
    return findMismatch(description, service)?.affectsAllMethods !== true;
  }

  /**
   * Withdraws a registration and waits for its handlers. It serves until the peers know, because a one-way call that is
   * on its way would be lost. A call is awaited until its deadline, and other work for the default timeout.
   */
  async #dispose(registration: Registration): Promise<void> {
    const { clock } = this.#deps;
    const { state, contract } = registration;
    if (this.#registrations.has(registration)) {
      this.#directory.remove(registration);
      await waitFor(clock, withdrawMsMax, (done) => this.#directory.whenReplicated(done));
      this.#unregister(registration);
    }
    // A local call starts in a microtask.
    await Promise.resolve();
    const calls = this.#serving.activeCalls.all().filter((call) => call.registrationState === state);
    const limitMs = calls.reduce(
      (ms, call) => (call.deadlineAt === Infinity ? ms : Math.max(ms, call.remainingMs())),
      this.#options.timeoutMs,
    );
    const isIdle = (): boolean => {
      while (calls.at(-1)?.hasEnded === true) calls.pop();
      return this.#stopped || (calls.length === 0 && state.lateCount === 0);
    };
    if (await waitUntil(clock, limitMs, isIdle, this.#listenToProgress)) return;
    for (const call of calls) call.refuse(new ClusterError('link-lost', `${contract.name} stopped before its handler`));
  }

  #unregister(registration: Registration): void {
    this.#registrations.get(registration)?.();
    if (!this.#registrations.delete(registration)) return;
    this.#directory.remove(registration);
    this.#server.remove(registration);
  }

  /** Fails all calls that this node is serving. */
  #endServedCalls(why: string): void {
    for (const call of this.#serving.activeCalls.all()) call.refuse(new ClusterError('link-lost', why));
  }
}

/**
 * Adds the interceptors of context propagation. The first runs each handler in its request context. The second adds the
 * context's header to a call before the program's own client interceptors see it, and is needed only if there are any.
 */
function withContexts(
  options: ResolvedRpcOptions,
  { serverInterceptor, addMetaInterceptor }: NodeContexts,
): ResolvedRpcOptions {
  const { serverInterceptors, clientInterceptors } = options;
  return {
    ...options,
    serverInterceptors: [serverInterceptor, ...serverInterceptors],
    clientInterceptors: clientInterceptors.length === 0 ? [] : [addMetaInterceptor, ...clientInterceptors],
  };
}
