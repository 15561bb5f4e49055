import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { thrownToFields } from '../../../base/handler-bugs.ts';
import { ClusterError } from '../../../base/errors.ts';
import { Listeners } from '../../../base/listeners.ts';
import type { Logger } from '../../../base/logger.ts';
import type { Random } from '../../../base/random.ts';
import { isSystemService } from '../../access/system-names.ts';
import { Balancer } from '../machine/balance.ts';
import { RetryPolicy } from '../machine/retry-policy.ts';
import { satisfiesVersion } from '../machine/versions.ts';
import type { Codec } from '../../../io/codec/api.ts';
import type { Links } from '../../link/api.ts';
import type { Membership } from '../../membership/api.ts';
import type { InstanceEvent, ServiceDescription, ServiceInstance } from '../api.ts';
import type { ContractMethods, ServiceContract } from '../contract.ts';
import { findMismatch, noHash } from '../mismatch.ts';
import type { InstanceDirectory } from '../instance-directory.ts';
import { createRawCodec } from '../raw-codec.ts';
import type { IncompatibleInstance } from '../rpc-manager.ts';
import type { ResolvedClientOptions, ResolvedRpcOptions } from '../rpc-options.ts';
import { noteFailedCall } from '../server-errors.ts';
import type { ServiceClient } from '../service-types.ts';
import { CallQueue } from './call-queue.ts';
import type { ServerEnd } from '../remote-error.ts';
import { noCallOptions } from './call-options.ts';
import type { CallingContext, ClientMethod } from './calling-context.ts';
import { buildClient } from './client-builder.ts';
import { LocalCheck } from './local-check.ts';
import type { Target } from './target.ts';
import { type PoolContext, TargetPool } from './target-pool.ts';
import { isPlainDataSchema } from '../plain-data.ts';

export interface RpcClientsDeps {
  readonly links: Links;
  readonly membership: Membership;
  readonly directory: InstanceDirectory;
  readonly shared: CallingContext;
  readonly codec: Codec;
  readonly random: Random;
  readonly logger: Logger;
}

/**
 * The calling side of a node's RPC. It builds clients for `NodeRpc`. Each method of a client has a `TargetPool`, which
 * chooses among the instances (registrations of the service on nodes). This class gives the pools the current
 * instances, links and member states.
 *
 * It holds no reference to a client, because a program may create one for each call. Instead of notifying pools, it
 * increments `revision` on each cluster change, and a pool refreshes at its next call. Clients of one contract without
 * options share their methods, and with them the circuit breakers, latencies and retry budget.
 */
export class RpcClients implements PoolContext {
  readonly selfName: string;
  readonly shared: CallingContext;
  /** Why this node has stopped. `undefined` while it runs. */
  stopReason: string | undefined;
  isLeaving = false;
  revision = 0;
  /** Called after instances, links or members have changed, and when this node stops. */
  readonly changed: Listeners<undefined> = new Listeners<undefined>();
  /** Notified of each instance that a client of this node cannot fully use. */
  readonly incompatible: Listeners<IncompatibleInstance> = new Listeners<IncompatibleInstance>();
  readonly #deps: RpcClientsDeps;
  readonly #options: ResolvedRpcOptions;
  /** The contracts of this node's clients, by service and hash. New instances are compared with them. */
  readonly #clientContracts = new Map<string, Map<number, ServiceDescription>>();
  /** The methods that clients without options share, by contract. */
  readonly #sharedMethods = new WeakMap<ServiceContract, ReadonlyMap<string, ClientMethod>>();
  /** Cache of the methods for calls without a client. */
  readonly #methodsByName = new BoundedMap<string, ClientMethod>(cachedMethodsMax);
  /**
   * The contract of each service's last removed instance, by service. A call by name has no contract of its own, and
   * needs one to wait for a restart. Filled only if the node's calls wait for instances.
   */
  readonly #removedContracts = new BoundedMap<string, ServiceDescription>(cachedMethodsMax);
  /** One check per method name, so that each warns only once. */
  readonly #localChecks = new Map<string, LocalCheck>();
  readonly #rawCodec = createRawCodec();

  constructor(deps: RpcClientsDeps, options: ResolvedRpcOptions) {
    this.#deps = deps;
    this.#options = options;
    this.selfName = deps.links.self.name;
    this.shared = deps.shared;
    deps.directory.listen((event) => this.#instanceChanged(event));
  }

  client<Methods extends ContractMethods>(
    contract: ServiceContract<Methods>,
    options: ResolvedClientOptions,
  ): ServiceClient<Methods> {
    return buildClient<Methods>(this.#methodsOf(contract, options), this.#options.clientInterceptors);
  }

  /**
   * Updates the link and the suspect status of a remote instance. Both apply only if their epoch matches, which means
   * that they belong to the same run of the node as the instance.
   */
  refresh(target: Target): void {
    target.link = this.#findLink(target.instance);
    target.isSuspect = this.#isSuspect(target.instance);
  }

  #findLink({ node, epoch }: ServiceInstance): Target['link'] {
    const link = this.#deps.links.findLink(node);
    return link?.peer.epoch === epoch ? link : undefined;
  }

  #isSuspect({ node, epoch }: ServiceInstance): boolean {
    const member = this.#deps.membership.findMember(node);
    return member?.epoch === epoch && member.status === 'suspect';
  }

  findServerEnd(): ServerEnd | undefined {
    return this.shared.findCloseReason?.();
  }

  instances(service: string): readonly ServiceInstance[] {
    return this.#deps.directory.instances(service);
  }

  /** Signals a change in the cluster. Pools refresh at their next call. */
  update(): void {
    this.revision += 1;
    this.changed.tell(undefined);
  }

  /** From now on, this node's own instances of the program's services are chosen only if there are no others. */
  leave(): void {
    this.isLeaving = true;
    this.update();
  }

  /** From now on, calls fail with `stopped` and this message. */
  stop(reason: string): void {
    this.stopReason = reason;
    this.update();
  }

  /**
   * Finds a method by its name, as some instance describes it. With the caller's `version`, the method calls only
   * instances that satisfy it. Throws `no-responders`, `not-found` or `incompatible`.
   */
  findByName(service: string, name: string, version?: string): ClientMethod {
    if (this.stopReason !== undefined) throw new ClusterError('stopped', this.stopReason, { ran: false });
    const suitable = this.instances(service).find(
      ({ service: one }) =>
        one.methods[name] !== undefined && (version === undefined || satisfiesVersion(one.version, version)),
    );
    const found = suitable?.service ?? this.#describeUnsuitable(service, name, version);
    return this.findMethod(version === undefined ? { ...found, hash: noHash } : { ...found, version }, name);
  }

  /** Finds a contract with the method among the other versions, or that of the last instance, so that a call can wait. */
  #describeUnsuitable(service: string, name: string, version: string | undefined): ServiceDescription {
    const served = this.instances(service).map((instance) => instance.service);
    const known = served.length === 0 ? [this.#removedContracts.get(service)] : served;
    const found = known.find((one) => one?.methods[name] !== undefined);
    if (found === undefined) throw noteFailedCall(service, explainNoMethod(service, name, served, version));
    return found;
  }

  /**
   * Finds the method of a contract, for calls without a client. It is cached, so that its statistics about instances
   * persist.
   */
  findMethod(expected: ServiceDescription, name: string): ClientMethod {
    const { kind, raw } = expected.methods[name] ?? { kind: '', raw: false };
    const key = `${expected.name}/${name}/${expected.version}/${kind}/${raw}/${expected.hash === noHash}`;
    const cached = this.#methodsByName.get(key);
    if (cached !== undefined) return cached;
    const method = this.#createMethod(expected, name, { retry: this.#createRetry(expected.name, {}) });
    this.#methodsByName.set(key, method);
    return method;
  }

  /** Creates the pool of instances on which `method` can be called, or any method if that is `undefined`. */
  createPool(expected: ServiceDescription, method: string | undefined): TargetPool {
    const { breaker, inFlightMax } = this.#options;
    const balancer = new Balancer(this.#deps.random);
    return new TargetPool(this, { expected, method, limits: { breaker, inFlightMax }, balancer });
  }

  #methodsOf(contract: ServiceContract, options: ResolvedClientOptions): ReadonlyMap<string, ClientMethod> {
    const isShared = Object.keys(options).length === 0;
    const cached = isShared ? this.#sharedMethods.get(contract) : undefined;
    if (cached !== undefined) return cached;
    this.#addClientContract(contract.description);
    const parts = { ...options, retry: this.#createRetry(contract.name, options) };
    const methods = new Map<string, ClientMethod>();
    for (const [name, method] of Object.entries(contract.methods)) {
      const hasPlainInput = isPlainDataSchema(method.options.input);
      methods.set(name, this.#createMethod(contract.description, name, { ...parts, hasPlainInput }));
    }
    if (isShared) this.#sharedMethods.set(contract, methods);
    return methods;
  }

  #addClientContract(description: ServiceDescription): void {
    const { name, hash } = description;
    const expected = this.#clientContracts.get(name) ?? new Map<number, ServiceDescription>();
    if (expected.has(hash)) return;
    this.#clientContracts.set(name, expected.set(hash, description));
    for (const instance of this.instances(name)) this.#reportMismatch(description, instance);
  }

  #instanceChanged({ kind, instance }: InstanceEvent): void {
    const { name } = instance.service;
    if (kind === 'added') {
      for (const expected of this.#clientContracts.get(name)?.values() ?? []) this.#reportMismatch(expected, instance);
    } else if (this.#options.waitsForInstance && !isSystemService(name)) {
      this.#removedContracts.set(name, instance.service);
    }
    this.update();
  }

  #reportMismatch(expected: ServiceDescription, instance: ServiceInstance): void {
    const mismatch = findMismatch(expected, instance.service);
    if (mismatch === undefined) return;
    const { why, affectsAllMethods: isComplete } = mismatch;
    const fields = { service: expected.name, node: instance.node, id: instance.id, why };
    const { logger } = this.#deps;
    if (isComplete) {
      logger.warn('a service has another contract than its client here; deploy the server before its callers', fields);
    } else {
      logger.info('some methods of a client here are not served by an instance', fields);
    }
    this.incompatible.tellEach({ instance, why }, (error) => {
      logger.error('a listener for incompatible instances has thrown', thrownToFields(error));
    });
  }

  #createMethod(
    expected: ServiceDescription,
    name: string,
    parts: {
      retry: RetryPolicy;
      select?: ResolvedClientOptions['select'];
      timeoutMs?: number;
      hasPlainInput?: boolean;
    },
  ): ClientMethod {
    const description = expected.methods[name];
    if (description === undefined) throw new ClusterError('not-found', `${expected.name} has no method ${name}`);
    const timeoutMs = parts.timeoutMs ?? this.#options.timeoutMs;
    const { shared } = this;
    const queue = new CallQueue(shared);
    const codec = description.raw ? this.#rawCodec : this.#deps.codec;
    return {
      service: expected.name,
      name,
      kind: description.kind,
      idempotent: description.idempotent,
      codec,
      hasPlainInput: parts.hasPlainInput === true,
      local: this.#findLocalCheck(expected.name, name, codec),
      pool: this.createPool(expected, name),
      retry: parts.retry,
      select: parts.select ?? this.#options.select,
      timeoutMs,
      defaultPlan: { options: noCallOptions, timeoutMs, depth: 1, headers: undefined, queue, abort: undefined },
      shared,
    };
  }

  #findLocalCheck(service: string, method: string, codec: Codec): LocalCheck {
    const name = `${service}.${method}`;
    const isStrict = this.#options.checkValues === true && !isSystemService(service);
    const check = this.#localChecks.get(name) ?? new LocalCheck(name, codec, this.#deps.logger, isStrict);
    this.#localChecks.set(name, check);
    return check;
  }

  #createRetry(service: string, options: ResolvedClientOptions): RetryPolicy {
    const clientOverrides = options.retry ?? {};
    // The callers of built-in services handle a missing instance themselves, for example by finding the next leader.
    const waitsForInstance =
      clientOverrides.attempts !== undefined || (this.#options.waitsForInstance && !isSystemService(service));
    return new RetryPolicy({ ...this.#options.retry, ...clientOverrides }, this.#deps.random, waitsForInstance);
  }
}

/** Maximum number of cached methods for calls without a client. */
const cachedMethodsMax = 256;

function explainNoMethod(
  service: string,
  name: string,
  served: readonly ServiceDescription[],
  version: string | undefined,
): ClusterError {
  if (served.length === 0) {
    const text = `no node serves ${service}; start a node that registers it, and check seeds and key`;
    return new ClusterError('no-responders', text);
  }
  const methods = new Set(served.flatMap((one) => Object.keys(one.methods)));
  const text = `${service} has no method ${name}; it has ${[...methods].join(', ')}`;
  return version === undefined
    ? new ClusterError('not-found', text)
    : new ClusterError('incompatible', `${text}; deploy the server before its callers`);
}
