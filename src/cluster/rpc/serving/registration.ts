/**
 * Turns the arguments of `register`, a contract and its handlers, into the validated form in which `RpcServer` looks up
 * and runs methods. Each registration is one *instance* of a service on this node.
 */
import { isPlainObject } from '../../../base/data.ts';
import { ClusterError } from '../../../base/errors.ts';
import { checkObject, optionError } from '../../../base/option-checks.ts';
import type { Resolved } from '../../../config/field.ts';
import type { Counter } from '../../../io/metrics/api.ts';
import type { Latency } from '../../../io/metrics/latency.ts';
import type { MethodKind } from '../api.ts';
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { type AnyMethod, checkRpcName, isSchema, type ServiceContract } from '../contract.ts';
import type { RpcMetrics } from '../rpc-metrics.ts';
import type { KeyScope, registerOptions } from '../call-fields.ts';
import type { CallContext } from '../service-types.ts';

/** One method that this node serves. */
export interface ServedMethod {
  readonly service: string;
  readonly instanceId: string;
  readonly name: string;
  readonly kind: MethodKind;
  readonly input: StandardSchemaV1 | undefined;
  readonly output: StandardSchemaV1 | undefined;
  /** True if input and output are bytes that bypass the codec. */
  readonly raw: boolean;
  readonly idempotent: boolean;
  /** How long the response to a call with an idempotency key is stored. */
  readonly keepAnswersMs: number;
  readonly keyScope?: KeyScope | undefined;
  /** True for a stream or channel that may never end by itself. A stopping node waits for it only briefly. */
  readonly isOpenEnded: boolean;
  /**
   * Set if the handler forwards the call to another node, which validates the input and stores the response for an
   * idempotency key.
   */
  readonly isForwarder?: true;
  /** The state of the method's registration, shared by all its methods. */
  readonly state?: Registration['state'];
  readonly handler: (input: unknown, context: CallContext) => unknown;
  /** Metrics: the calls that reached the handler, and those that failed. */
  readonly served: Counter;
  readonly failed: Counter;
  readonly latency?: Latency | undefined;
}

/** One registration of a service at this node. */
export interface Registration {
  readonly contract: ServiceContract;
  readonly id: string;
  readonly tags: Readonly<Record<string, string>>;
  readonly methods: ReadonlyMap<string, ServedMethod>;
  /** `lateCount` is the number of handlers that still run although their calls have ended. */
  readonly state: { isStopped: boolean; lateCount: number };
}

/**
 * Marks a stream handler whose items are the finite response to a request, so that a stopping node waits for it as for
 * a call. The symbol is global, because the NestJS entry points can import only what the package exports.
 */
const finiteKey = Symbol.for('scalebus.finite');

/**
 * Builds a registration. Throws `invalid-options` when a handler is missing or belongs to no method, and for a
 * malformed name.
 */
export function createRegistration(
  contract: ServiceContract,
  handlers: object,
  options: Resolved<typeof registerOptions>,
  shared: { readonly metrics: RpcMetrics; readonly tags: Readonly<Record<string, string>> },
): Registration {
  const { id } = options;
  checkRpcName('id', id);
  checkHandlers(contract, handlers);
  const methods = new Map<string, ServedMethod>();
  const state = { isStopped: false, lateCount: 0 };
  for (const [name, definition] of Object.entries(contract.methods)) {
    const handler: unknown = Reflect.get(handlers, name);
    if (!isHandler(handler)) throw optionError(`handlers of ${contract.name}`, `give a function for ${name}`, handler);
    methods.set(name, {
      service: contract.name,
      instanceId: id,
      name,
      kind: definition.kind,
      ...readSchemas(definition),
      raw: definition.options.raw ?? false,
      idempotent: definition.options.idempotent ?? false,
      keepAnswersMs: options.keepAnswersMs,
      keyScope: options.keyScope,
      isOpenEnded: (definition.kind === 'stream' || definition.kind === 'channel') && !(finiteKey in handler),
      state,
      // Called on `handlers`, which may be an instance of a class.
      handler: (input, context) => handler.call(handlers, input, context),
      ...shared.metrics.served(contract.name, name),
    });
  }
  return { contract, id, tags: { ...shared.tags, ...options.tags }, methods, state };
}

/** Rejects a handler that matches no method. A misspelt one would otherwise never be called, without any error. */
function checkHandlers(contract: ServiceContract, handlers: object): void {
  checkObject(`handlers of ${contract.name}`, 'give an object with a function for each method', handlers);
  // An instance of a class may have other methods too.
  if (!isPlainObject(handlers)) return;
  const names = Object.keys(contract.methods);
  for (const [name, handler] of Object.entries(handlers)) {
    if (names.includes(name) || typeof handler !== 'function') continue;
    const methodsHint = `its methods are ${names.join(', ')}`;
    throw new ClusterError('invalid-options', `handlers of ${contract.name}: it has no method ${name}; ${methodsHint}`);
  }
}

function readSchemas({ options }: AnyMethod): Pick<ServedMethod, 'input' | 'output'> {
  const { input, output } = options;
  return { input: isSchema(input) ? input : undefined, output: isSchema(output) ? output : undefined };
}

type AnyHandler = (input: unknown, context: CallContext) => unknown;

function isHandler(value: unknown): value is AnyHandler {
  return typeof value === 'function';
}
