import { rejectAt } from '../../cluster/rpc/calling/caller-stack.ts';
import { AbortListener } from '../../base/abort-listener.ts';
import { CancelSource } from '../../base/cancel.ts';
import { type ErrorOrigin, toReceivedError } from '../../base/error-body.ts';
import { ClusterError, withoutCode } from '../../base/errors.ts';
import { endsInTime, waitFor } from '../../base/time/waiting.ts';
import type { ObjectCallOptions, ObjectType } from './api.ts';
import { findMissingMethod } from '../../state/placement/api/missing-method.ts';
import type { KeyCall, KeyPlacement, PlacementRole, SlotChoice } from '../../state/placement/api.ts';
import { checkTypeName } from './define-object.ts';
import { HostedType, type ObjectsDeps, typeToRole } from './hosted-type.ts';
import { withCaller } from './local-caller.ts';
import { callKinds } from './object-wire.ts';
import { objectCallOptions } from './options.ts';

/** Identifies one object in the cluster. */
export interface ObjectAddress {
  readonly type: string;
  readonly key: string;
}

/**
 * The keyed objects of a node: it hosts the types that the node has defined, and sends the node's calls to any object.
 * Calls go through placement, the layer that finds the owner node of a key. Each type is a separate key space there,
 * called a role.
 */
export class NodeObjects {
  readonly types: Map<string, HostedType> = new Map();
  /** The names of `types`, and of the types whose number of slots is still being looked up. */
  readonly #defined = new Set<string>();
  readonly #deps: ObjectsDeps;
  /** A cache of the role names by type name. */
  readonly #roles = new Map<string, string>();
  readonly #origin: ErrorOrigin;

  constructor(deps: ObjectsDeps, origin: ErrorOrigin) {
    this.#deps = deps;
    this.#origin = origin;
  }

  /**
   * Hosts a type. If its number of slots cannot be looked up now, this resolves anyway, and the type follows later: the
   * program may be about to start the very nodes that know the number.
   */
  async define(type: ObjectType): Promise<void> {
    const { name } = type;
    if (this.#defined.has(name)) {
      throw new ClusterError('in-use', `this node has defined the object type ${name} already`);
    }
    const hosting = this.#host(type);
    if (await endsInTime(this.#deps.clock, slotLookupWaitMs, hosting)) return;
    hosting.catch((error: unknown) => this.#logUnhosted(name, error));
  }

  async #host(type: ObjectType): Promise<void> {
    const { name, definition } = type;
    this.#defined.add(name);
    try {
      const choice: SlotChoice | undefined =
        definition.slots === undefined ? await this.#deps.chooseSlots(typeToRole(name)) : { slots: definition.slots };
      if (choice === undefined) return;
      const rejoin: PlacementRole['rejoin'] = (slots, records, left) => {
        this.types.delete(name);
        left.then(() => this.#rejoin(type, slots, records)).catch((error: unknown) => this.#logUnhosted(name, error));
      };
      this.types.set(
        name,
        new HostedType(type, { slots: choice.slots, ...(choice.mayBeWrong && { rejoin }) }, this.#deps),
      );
    } catch (error) {
      this.#defined.delete(name);
      throw error;
    }
  }

  /**
   * Hosts a type that was not new after all, and brings the objects that were changed here to their real owners. An
   * owner of 0.4.0 refuses that, so those objects wait for its upgrade.
   */
  async #rejoin(type: ObjectType, slots: number, records: Iterable<readonly [string, Uint8Array]>): Promise<void> {
    const { clock, logger, placement, wire, stopRequested } = this.#deps;
    const hosted = new HostedType(type, { slots }, this.#deps);
    this.types.set(type.name, hosted);
    logger.info('an object type takes the number of slots that other nodes have', { type: type.name, slots });
    const waiting = new Map(records);
    const send = async ([key, record]: readonly [string, Uint8Array]): Promise<void> => {
      const body = wire.writeCall(callKinds.merge, '', record);
      try {
        await placement.call({ role: hosted.role.name, key, body, repeat: true, timeoutMs: mergeTimeoutMs });
      } catch (error) {
        // A merge that may have run is not sent again, because a `merge` function may add.
        const willRetry = error instanceof ClusterError && error.ran === false;
        hosted.logError(`changes of an object ${willRetry ? 'wait to be' : 'may not have been'} merged`, key, error);
        if (willRetry) return;
      }
      waiting.delete(key);
    };
    while (waiting.size > 0 && !stopRequested.cancelled) {
      await Promise.all(Array.from(waiting, send));
      if (waiting.size > 0) await waitFor(clock, mergePauseMs, (listener) => stopRequested.listen(listener));
    }
    if (waiting.size === 0) return;
    logger.error('this node stops with changes of objects that were never merged', {
      type: type.name,
      objects: waiting.size,
    });
  }

  #logUnhosted(type: string, error: unknown): void {
    this.#deps.logger.error('this node cannot host an object type', { type, error });
  }

  call(
    { type, key }: ObjectAddress,
    method: string,
    input: unknown,
    callOptions?: ObjectCallOptions,
  ): Promise<unknown> {
    const { placement, wire, contexts } = this.#deps;
    // A call without options skips `#callWith`, which is faster. Inside a request context, it must go there anyway to
    // inherit the deadline and the signal, so it gets empty options.
    const options = callOptions === undefined && contexts?.current() !== undefined ? {} : callOptions;
    try {
      const request = {
        role: this.#roleOf(type),
        key,
        body: withCaller(this.#addHeaders(wire.writeCall(callKinds.method, method, input))),
        ordered: true,
      };
      return (options === undefined ? placement.call(request) : this.#callWith(request, options)).then(
        wire.readValue,
        (error: unknown) => rejectAtCaller(`${type}.${method}`, explainFailure(error, this.#origin)),
      );
    } catch (error) {
      return Promise.reject(ClusterError.from(error, 'invalid-value'));
    }
  }

  explain({ type, key }: ObjectAddress): KeyPlacement {
    return this.#deps.placement.explain(this.#roleOf(type), key);
  }

  /** Resolves when the calls that are now running or queued on this node's objects have ended. */
  async drain(): Promise<void> {
    await Promise.all(Array.from(this.types.values(), (type) => type.whenCallsEnded()));
  }

  /**
   * Hands this node's objects over to other nodes before it stops, and waits up to `drainMs` for running methods. The
   * objects of a type stay here if too few other nodes could serve them, because code on this node may still call them
   * while it shuts down.
   */
  async handOver(drainMs: number): Promise<void> {
    const roles = Array.from(this.types.values(), ({ role }) => role);
    await Promise.all(roles.filter((role) => role.hasSuccessors === true).map((role) => role.leave(drainMs)));
  }

  #addHeaders(call: Uint8Array): Uint8Array {
    const { wire, contexts } = this.#deps;
    const headers = contexts?.findHeaders();
    return headers === undefined ? call : wire.addHeaders(call, headers);
  }

  #callWith({ role, key, body }: KeyCall, options: ObjectCallOptions): Promise<Uint8Array> {
    const chosen = objectCallOptions.read('a call, which takes one input and then options,', options);
    const { timeoutMs: requestedMs, repeat } = chosen;
    const { contexts } = this.#deps;
    const signal = contexts?.joinSignal(chosen.signal) ?? chosen.signal;
    const timeoutMs = contexts?.limitMs(requestedMs) ?? requestedMs;
    if (timeoutMs === 0) throw new ClusterError('deadline-exceeded', `no time is left to call ${role}`, { ran: false });
    const request = { role, key, body, ordered: true, timeoutMs, repeat };
    if (signal === undefined) return this.#deps.placement.call(request);
    const cancel = new CancelSource();
    const listener = new AbortListener(signal);
    listener.start((reason) => cancel.cancel(reason));
    return this.#deps.placement.call({ ...request, cancel }).finally(() => listener.stop());
  }

  #roleOf(type: string): string {
    let role = this.#roles.get(type);
    if (role !== undefined) return role;
    checkTypeName(type);
    if (this.#roles.size >= rolesMax) this.#roles.clear();
    this.#roles.set(type, (role = typeToRole(type)));
    return role;
  }
}

/**
 * Converts the error of a call. An error from a local method gets the form that it would have from a remote one, and
 * the error for an unknown type gets advice.
 */
function explainFailure(error: unknown, origin: ErrorOrigin): unknown {
  const isFromLocalMethod = error instanceof ClusterError && error.ran === true && error.node === undefined;
  if (isFromLocalMethod) return toReceivedError(error, origin);
  if (!(error instanceof ClusterError) || error.code !== 'not-found' || error.ran !== false) return error;
  if (findMissingMethod(error) !== undefined) return error;
  return new ClusterError('not-found', `${withoutCode(error.message)}: call node.objects.define on a node`, {
    ran: false,
  });
}

/**
 * Rejects like a service call: the stack names the method and the functions that await it, instead of internal frames.
 */
function rejectAtCaller(title: string, error: unknown): Promise<never> {
  if (!(error instanceof ClusterError)) throw error;
  return rejectAt(`${title} (call of an object)`, error);
}

/** Maximum number of cached role names. Type names may come from untrusted input. */
const rolesMax = 1024;
/** How long `define` waits for the number of slots. A cluster that is complete has it within milliseconds. */
const slotLookupWaitMs = 1000;
/** Long enough for any failover, because a merge with an unknown outcome is not repeated. */
const mergeTimeoutMs = 300_000;
const mergePauseMs = 10_000;
