/**
 * Defines contracts. A contract is the name, version and typed methods of a service, which its server and
 * its callers share. A program builds one with `defineService`, from `call`, `stream`, `channel` and `oneWay`.
 */
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { readField } from '../../base/errors.ts';
import { addHash, hashText } from '../../base/hash.ts';
import { serviceNameBytesMax } from '../../base/limits.ts';
import { checkFlag, checkObject, optionError } from '../../base/option-checks.ts';
import { checkOptionNames } from '../../config/option-names.ts';
import type { MethodDescription, MethodKind, ServiceDescription } from './api.ts';

/** A kind of error, without its types. */
export interface ErrorDescription {
  /** Distinguishes this error from the others of its method. */
  readonly code: string;
  /** The HTTP status. */
  readonly status: number;
  /** Checks the data of the error. */
  readonly schema: unknown;
  /** Describes the error in its message and in the OpenAPI document. */
  readonly description: string | undefined;
}

/** Options of one method of a contract. */
export interface MethodOptions<In, Out> {
  /** The method may run twice without harm, so that a call is also repeated when it may have run already. @defaultValue false */
  readonly idempotent?: boolean;
  /** Checks the input on the serving side. A schema of zod, valibot, arktype or another Standard Schema library. @defaultValue no check */
  readonly input?: StandardSchemaV1<unknown, In>;
  /** Checks the output on the serving side, with a schema of a Standard Schema library. @defaultValue no check */
  readonly output?: StandardSchemaV1<unknown, Out>;
  /** Input and output are `Uint8Array`s, which are sent without a codec. @defaultValue false */
  readonly raw?: boolean;
  /** The errors of `defineError` that the handler may throw. The OpenAPI document lists them. @defaultValue none */
  readonly errors?: readonly ErrorDescription[];
}

/**
 * Method options whose schemas also determine types. A schema may transform values: the caller passes `Sent` and the
 * handler gets `In`; the handler returns `Returned` and the caller gets `Out`. The first alternative of each schema
 * lets the compiler infer `Sent` or `Returned`. The second is for a program that specifies `In` and `Out` itself.
 */
interface InferredOptions<In, Out, Sent, Returned> extends MethodOptions<In, Out> {
  readonly input?: StandardSchemaV1<Sent, In> | StandardSchemaV1<unknown, In>;
  readonly output?: StandardSchemaV1<Returned, Out> | StandardSchemaV1<unknown, Out>;
}

/** One method of a contract, with its types. The handler gets `In`, and the caller gets `Out`. */
export interface MethodDefinition<Kind extends MethodKind, In, Out> {
  readonly kind: Kind;
  readonly options: MethodOptions<In, Out>;
  /** For the compiler only; there is no such field at run time. */
  readonly types?: { readonly input: In; readonly output: Out };
}

/** A method with the types that its schemas take: the caller gives `Sent`, and the handler returns `Returned`. */
export interface InferredMethod<Kind extends MethodKind, In, Out, Sent, Returned> extends MethodDefinition<
  Kind,
  In,
  Out
> {
  /** The types before the schemas transform them. For the compiler only; there is no such field at run time. */
  readonly given?: { readonly input: Sent; readonly output: Returned };
}

/**
 * The input type for the caller of a method: `Sent` if a schema defines it, otherwise `In`. `Extract<In, Sent>` also
 * allows the fields that the schema adds, which the compiler would reject as excess properties of an object literal.
 */
export type MethodInput<Method> =
  Method extends MethodDefinition<MethodKind, infer In, unknown>
    ? | (Required<Method> extends { readonly given: { readonly input: infer Sent } } ? Sent | Extract<In, Sent> : In)
      | GenericInput<Method, In>
    : never;

/**
 * Lets a function that is generic over the method pass a value of type `In`. While `Method` is unknown, the compiler
 * accepts no value for a conditional type, but it does for this indexed access, which it treats as `In`. For a known
 * method this adds nothing to `MethodInput`.
 */
type GenericInput<Method, In> = { input: In }['given' extends keyof Method ? never : 'input'];

/** The result type for the caller of a method. */
export type MethodOutput<Method> = Method extends MethodDefinition<MethodKind, unknown, infer Out> ? Out : never;

/** The return type of the handler of a method. */
export type HandlerOutput<Method> =
  Required<Method> extends { readonly given: { readonly output: infer Returned } } ? Returned : MethodOutput<Method>;

/** A method of any types. */
export interface AnyMethod {
  readonly kind: MethodKind;
  readonly options: {
    readonly idempotent?: boolean;
    readonly input?: unknown;
    readonly output?: unknown;
    readonly raw?: boolean;
    readonly errors?: readonly ErrorDescription[];
  };
}

/** The methods of a contract by name. */
export type ContractMethods = Readonly<Record<string, AnyMethod>>;

/** A service as both sides know it. `defineService` makes it. */
export interface ServiceContract<Methods extends ContractMethods = ContractMethods> {
  readonly name: string;
  readonly version: string;
  readonly methods: Methods;
  /** The part that nodes exchange and compare. */
  readonly description: ServiceDescription;
}

/** A method with one response. */
export function call<In = void, Out = void, Sent = In, Returned = Out>(
  options: InferredOptions<In, Out, Sent, Returned> = {},
): InferredMethod<'call', In, Out, Sent, Returned> {
  checkMethodOptions(options);
  return { kind: 'call', options };
}

/** A method that returns many items, no faster than the caller reads them. */
export function stream<In = void, Out = unknown, Sent = In, Returned = Out>(
  options: InferredOptions<In, Out, Sent, Returned> = {},
): InferredMethod<'stream', In, Out, Sent, Returned> {
  checkMethodOptions(options);
  return { kind: 'stream', options };
}

/** A method with many items in both directions, each no faster than the other side reads. */
export function channel<In = unknown, Out = unknown, Sent = In, Returned = Out>(
  options: InferredOptions<In, Out, Sent, Returned> = {},
): InferredMethod<'channel', In, Out, Sent, Returned> {
  checkMethodOptions(options);
  return { kind: 'channel', options };
}

/** A method without a response. The caller's promise resolves when the message was given to the link. */
export function oneWay<In = void, Sent = In>(
  options: InferredOptions<In, void, Sent, void> = {},
): InferredMethod<'one-way', In, void, Sent, void> {
  checkMethodOptions(options);
  if (options.errors !== undefined) throw optionError('errors', 'give none, as no caller waits', options.errors);
  return { kind: 'one-way', options };
}

function checkMethodOptions(options: AnyMethod['options']): void {
  checkOptionNames(options, methodOptionNames, 'a method');
  const { idempotent, raw, errors = [] } = options;
  if (idempotent !== undefined) checkFlag('idempotent', idempotent);
  if (raw !== undefined) checkFlag('raw', raw);
  checkSchemas(options);
  // Collect the error codes. Only the results of `defineError` have a `create` function. Any other element, or a value
  // that is not a list, yields `undefined`, which is rejected below.
  const codes = Array.isArray(errors)
    ? errors.map((definition) => readField(definition, 'create') && definition.code)
    : [undefined];
  if (codes.includes(undefined) || new Set(codes).size < codes.length) {
    throw optionError('errors', 'give a list of what defineError returns, with different codes', errors);
  }
}

/** Throws `invalid-options` unless `input` and `output` are schemas or missing. */
export function checkSchemas(schemas: { readonly input?: unknown; readonly output?: unknown }): void {
  for (const name of ['input', 'output'] as const) {
    const schema = schemas[name];
    if (schema === undefined || isSchema(schema)) continue;
    throw optionError(name, 'give a schema of a Standard Schema library, such as zod, valibot or arktype', schema);
  }
}

const methodOptionNames: ReadonlySet<string> = new Set<keyof AnyMethod['options']>([
  'idempotent',
  'input',
  'output',
  'raw',
  'errors',
]);

/** The parts of a contract. */
export interface ContractParts<Methods extends ContractMethods> {
  /** Semantic version, such as `1.0.0`. A call goes only to instances in the caret range of its caller's version. */
  readonly version: string;
  /** The methods by name. `call()`, `stream()`, `channel()` or `oneWay()` makes each of them. */
  readonly methods: Methods;
}

/**
 * Makes a contract. Names have 1 to 128 letters, digits, `.`, `_` or `-`. Throws `invalid-options` for a malformed one.
 */
export function defineService<Methods extends ContractMethods>(
  name: string,
  parts: ContractParts<Methods>,
): ServiceContract<Methods> {
  checkRpcName('the name of a service', name);
  checkOptionNames(parts, partNames, `service ${name}`);
  const { version, methods } = parts;
  if (typeof version !== 'string' || !/^\d+\.\d+\.\d+/.test(version)) {
    throw optionError(`version of service ${name}`, "give a semantic version such as '1.0.0'", version);
  }
  checkObject(`methods of service ${name}`, 'give an object of call(), stream(), channel() and oneWay()', methods);
  for (const [method, definition] of Object.entries(methods)) checkMethod(method, definition);
  return { name, version: parts.version, methods: parts.methods, description: describeService(name, parts) };
}

/** Throws `invalid-options` unless a value may be the name of a service, a method or an instance. */
export function checkRpcName(what: string, name: unknown): void {
  if (typeof name === 'string' && isRpcName(name)) return;
  throw optionError(what, 'give 1 to 128 letters, digits, ".", "_" or "-"', name);
}

function checkMethod(name: string, definition: unknown): void {
  checkRpcName('the name of a method', name);
  const isDefinition =
    typeof definition === 'object' && definition !== null && 'kind' in definition && 'options' in definition;
  if (!isDefinition) {
    throw optionError(`method ${name}`, 'give what call(), stream(), channel() or oneWay() returns', definition);
  }
}

const partNames: ReadonlySet<string> = new Set<keyof ContractParts<ContractMethods>>(['version', 'methods']);

/** Returns true if a string is a valid name for a service, a method or an instance. */
export function isRpcName(name: string): boolean {
  return name.length <= serviceNameBytesMax && /^[A-Za-z0-9_][A-Za-z0-9._-]*$/.test(name);
}

/** The major part of a semantic version. */
export function majorOf(version: string): string {
  return version.slice(0, Math.max(0, version.indexOf('.')));
}

function describeService(name: string, parts: ContractParts<ContractMethods>): ServiceDescription {
  const methods: Record<string, MethodDescription> = {};
  let hash = addHash(hashText(name), hashText(majorOf(parts.version)));
  for (const [method, { kind, options }] of Object.entries(parts.methods).toSorted(byName)) {
    const { idempotent = false, raw = false } = options;
    methods[method] = { kind, idempotent, raw };
    const schemas = `${vendorOf(options.input)} ${vendorOf(options.output)}`;
    hash = addHash(hash, hashText(`${method} ${kind} ${schemas} ${raw}`));
  }
  return { name, version: parts.version, methods, hash };
}

/** Says whether a value is a schema of a Standard Schema library. */
export function isSchema(value: unknown): value is StandardSchemaV1 {
  if (value === null || (typeof value !== 'object' && typeof value !== 'function')) return false;
  return '~standard' in value && typeof value['~standard'] === 'object';
}

function vendorOf(schema: unknown): string {
  return isSchema(schema) ? schema['~standard'].vendor : '-';
}

function byName(left: readonly [string, unknown], right: readonly [string, unknown]): number {
  return left[0] < right[0] ? -1 : 1;
}
