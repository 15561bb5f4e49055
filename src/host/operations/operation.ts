/**
 * Declares operations. An operation is one request that people and tools can make to a feature, such as showing a
 * bridge. A single declaration yields its HTTP endpoint in the web console, its CLI command, its permission check and
 * its audit entry.
 *
 * Usually both the endpoint and the command call one method of a built-in RPC service. `wire` is the typed descriptor
 * of that method, and "the method" below always means it.
 *
 * A command reaches the cluster either directly, with the cluster key, or with a user's login through the console. In
 * the second case the console checks the permission, and *relays* the call to the method.
 */
import type { AdminArea } from '../../cluster/access/api.ts';
import type { MethodKind } from '../../cluster/rpc/api.ts';
import type { MethodDefinition } from '../../cluster/rpc/contract.ts';
import type { GivenShape, Group, ResolvedShape, Shape } from '../../config/field.ts';
import { assert } from '../../base/assert.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import type { ArgumentsOf, Command, CommandGroup, GuestCommandRuntime, Lines, NoFields } from '../commands/command.ts';
import type { AuditRule, SubjectField } from './audit-rule.ts';
import type { Live } from './live.ts';
import type { Requester, OperationRequest, RelayRequest, PermissionHolder } from './operation-request.ts';
import type { Wire, WireInput, WireOutput } from './wire.ts';
import { notForTenants, type TenantRule } from './tenant-call.ts';

/** An HTTP verb and a path. A segment in braces, such as `{name}`, is an input of the operation. */
export type HttpRoute = `${'GET' | 'POST'} /api/${string}`;

/** An item in the `operations.ts` of a feature. */
export type FeatureEntry = Operation | Command | CommandGroup;

/** A CLI command that makes one call to the method of its operation, and prints the result. */
export interface PlainCommand<Usage = string, Flags extends Shape = Shape, Input = object, W = AnyWire> {
  /** Such as `bridge info <name>`. */
  readonly usage: Usage;
  /** @defaultValue that of the operation */
  readonly summary?: string;
  /** @defaultValue the inputs of the operation that have a flag; the arguments are then inputs too */
  readonly flags?: Group<Flags>;
  /** Builds the input of the method. @defaultValue `toMethodInput` of the operation */
  send?(input: Input, runtime: GuestCommandRuntime): InputOf<W> | Promise<InputOf<W>>;
  /** Formats the result, or each of its rows or items, for a person. `--json` prints the value itself. */
  lines?(value: RowOf<OutputOf<W>>): Lines;
  /** The hint that is printed for an empty list. */
  readonly empty?: string;
  /** Prints instead of `lines`, for a command whose JSON output differs from the result. */
  show?(runtime: GuestCommandRuntime, output: OutputOf<W>, input: Input): void | Promise<void>;
}

type AnyWire = Wire<MethodDefinition<MethodKind, unknown, unknown>>;

/** A permission for an area, which is a part of the console such as `devices`. */
export type AreaPermission = readonly ['view' | 'manage', AdminArea];

/** Checks the caller's permissions that depend on the input. Throws `unauthorized`. */
type PermissionCheck<Input> = { check(input: Input, caller: PermissionHolder): void }['check'];

/**
 * Who may run an operation. `members`: only programs that have the cluster key, which are nodes and guests such as the
 * command line. `every-login`: everybody who is logged in, because the result contains only what the caller may see.
 */
type DeclaredPermission<Http, Input> =
  | AreaPermission
  | PermissionCheck<Input>
  | 'every-login'
  | (Http extends HttpRoute ? never : 'members');

interface OperationInfo {
  /** One line for `--help`, OpenAPI and the reference. */
  readonly summary: string;
  /**
   * An alternative to the area permission. For example, `['append', 'stream']` also admits a caller who has the
   * `append` permission for the name in the input `stream`.
   */
  readonly namedRight?: readonly [right: 'append' | 'start', input: string];
  /** Set if the operation responds with server-sent events. Describes those events. */
  readonly events?: string;
  /** The inputs are query parameters, and the body is an arbitrary value. */
  readonly takesAnyBody?: true;
  /** The handler honours `key` of its request, or throws a `keyRefusal`. Any other POST refuses an idempotency key. */
  readonly takesKey?: true;
  /** Rejects query parameters that would be ignored. Endpoints that were released without this keep ignoring them. */
  readonly hasStrictQuery?: true;
  /** The hand-written commands that do the same, for the reference. */
  readonly commands?: readonly string[];
  /** How the HTTP endpoint differs from those commands. */
  readonly differs?: string;
}

/** An operation without its types. docs/decisions/0042-declared-operations.md explains the design. */
export interface Operation extends OperationInfo {
  readonly kind: 'operation';
  readonly http: HttpRoute | undefined;
  readonly input: Shape;
  /** The required area permission; `undefined` if the operation needs none. */
  readonly right: AreaPermission | undefined;
  readonly wire: AnyWire | undefined;
  /** `undefined` if the operation changes nothing. */
  readonly audit: AuditRule | undefined;
  readonly cli: PlainCommand | undefined;
  /** `undefined` if the operation refuses tenants. */
  readonly tenants?: TenantRule<unknown, unknown> | undefined;
  /** Throws `unauthorized` unless the caller may run the operation. */
  checkAccess(input: object, caller: PermissionHolder): void;
  /** Builds the input of the method from that of the operation. */
  toMethodInput(input: object, requester: Requester): unknown;
  /** Handles the HTTP request, and returns the response. */
  handleHttp(input: object, request: OperationRequest): unknown;
  /**
   * Calls the method on behalf of a command that uses a login. If undefined, the console relays the call unchanged once
   * the permission check has passed.
   */
  relay?(input: unknown, request: RelayRequest<unknown, unknown>): unknown;
}

/** A name that the audit log can show: an input of the operation or of its method, or `at` for the addressed node. */
type FieldName<S extends Shape, W> = (keyof S | (W extends Wire ? keyof WireInput<W> : never) | 'at') & string;
type InputOf<W> = W extends Wire ? WireInput<W> : never;
type RowOf<Output> = Output extends readonly (infer Row)[] ? Row : Output;
type OutputOf<W> = W extends Wire ? WireOutput<W> : never;

/** The argument of `defineOperation`. `S` is the shape of the inputs, and `W` the type of `wire`. */
interface Declaration<Http, S extends Shape, W, Result, Cli> extends OperationInfo {
  readonly http?: Http;
  readonly input?: Group<S>;
  /** The permission that is checked before the operation runs. */
  readonly right: NoInfer<DeclaredPermission<Http, ResolvedShape<S>>>;
  /** The method of the built-in service. */
  readonly wire?: W;
  /** Builds the input of the method, if it differs from the input of the operation. */
  toMethodInput?(input: ResolvedShape<S>, requester: Requester): InputOf<W>;
  /** Handles the HTTP request, if that takes more than one call to the method. */
  handleHttp?(input: ResolvedShape<S>, request: OperationRequest): Result | Promise<Result>;
  /**
   * Calls the method for a command with a login, if input or output must be restricted for the caller. It MUST enforce
   * the same restrictions as `handleHttp`.
   */
  relay?(
    input: NoInfer<InputOf<W>>,
    request: NoInfer<RelayRequest<InputOf<W>, OutputOf<W>>>,
  ): NoInfer<Promise<OutputOf<W>> | AsyncIterable<unknown>>;
  /** How the operation isolates tenants. If undefined, tenant logins are refused. */
  readonly tenants?: NoInfer<TenantRule<InputOf<W>, OutputOf<W>>>;
  /**
   * The inputs that the audit log shows. Every POST is recorded, unless this is `false` because the operation is only a
   * dry run.
   */
  readonly audit?: false | readonly SubjectField<NoInfer<FieldName<S, W>>>[];
  /** Further settings for the audit log. `action` defaults to the HTTP path. */
  readonly recorded?: Partial<Omit<AuditRule, 'subject'>>;
  readonly cli?: Cli;
}

/**
 * Makes a declaration fail to compile if the default handler cannot serve it. Without a `wire` it needs `handleHttp`.
 * It needs `toMethodInput` or `handleHttp` if the method's input differs from that of the endpoint.
 */
type RequiredHandlers<S extends Shape, W, Http> = W extends Wire
  ? ResolvedShape<S> extends WireInput<W>
    ? unknown
    : undefined extends WireInput<W> | Http
      ? unknown
      : { readonly toMethodInput: unknown } | { readonly handleHttp: unknown }
  : { readonly handleHttp: unknown };

/**
 * An operation with its types, from which the service contract, the response schemas and the calls of the console page
 * are derived.
 */
export interface TypedOperation<
  Http extends HttpRoute | undefined,
  Input,
  Result,
  W extends AnyWire | undefined,
> extends Operation {
  readonly http: Http;
  readonly wire: W;
  /** Never set: it only carries the types. For server-sent events, `answer` is the data of the main event. */
  readonly types?: { readonly input: Input; readonly answer: Result extends Live<infer Item> ? Item : Result };
}

/** Declares an operation. */
export function defineOperation<
  Http extends HttpRoute | undefined = undefined,
  S extends Shape = NoFields,
  W extends AnyWire | undefined = undefined,
  Result = OutputOf<W>,
  Usage extends string = string,
  Flags extends Shape = S,
>(
  declaration: Declaration<
    Http,
    S,
    W,
    Result,
    PlainCommand<Usage, Flags, ArgumentsOf<Usage> & ResolvedShape<Flags>, W>
  > &
    // A command with flags of its own needs its own `toMethodInput`.
    NoInfer<RequiredHandlers<S, W, Http> & (S extends Flags ? unknown : { readonly cli: { readonly send: unknown } })>,
): TypedOperation<Http, GivenShape<S>, Result, W>;
export function defineOperation(
  declaration: Declaration<HttpRoute | undefined, Shape, AnyWire, unknown, PlainCommand>,
): object {
  const { http, input, right, wire, audit, recorded, cli } = declaration;
  // An operation is audited if it lists inputs for the audit log or is a POST, unless it opts out.
  const isChange = audit !== false && (audit !== undefined || http?.startsWith('POST') === true);
  // The defaults, which the declaration can override: pass the input on unchanged, and respond with the method's
  // result.
  const send: Operation['toMethodInput'] = (parsedInput) => (input === undefined ? undefined : parsedInput);
  const operation: Operation = {
    kind: 'operation',
    toMethodInput: send,
    handleHttp: (parsedInput, { invoke, caller }) => {
      assert(wire !== undefined, 'an operation needs wire or answer');
      return invoke(wire, operation.toMethodInput(parsedInput, caller));
    },
    ...declaration,
    right: typeof right === 'object' ? right : undefined,
    checkAccess: (parsedInput, caller) => {
      if (caller.tenant !== undefined && declaration.tenants === undefined) throw notForTenants();
      const namedPermission = findNamedPermission(operation, caller);
      const name = namedPermission && readField(parsedInput, namedPermission[1]);
      if (namedPermission !== undefined && typeof name === 'string') caller.require(namedPermission[0], name);
      else checkPermission(right, parsedInput, caller);
    },
    http,
    wire,
    cli,
    input: input?.shape ?? {},
    audit: isChange
      ? { action: http?.replace(/^\w+ \/api\//, '') ?? '', subject: audit ?? [], ...recorded }
      : undefined,
  };
  return operation;
}

/**
 * Returns the operation's permission for a single name, such as `append` for one stream, if it has to be checked
 * instead of the area permission. That is the case if the caller does not have the area permission, but has the other
 * one for some name.
 */
export function findNamedPermission(
  { right, namedRight }: Operation,
  caller: PermissionHolder,
): Operation['namedRight'] {
  if (namedRight === undefined || right === undefined || caller.allows(...right)) return undefined;
  return caller.principal.hasAny(namedRight[0]) ? namedRight : undefined;
}

/**
 * Describes the permissions of an operation for OpenAPI and the reference; `undefined` if it needs no area permission.
 */
export function describePermissions({ right, namedRight }: Operation): string | undefined {
  const other = namedRight === undefined ? '' : ` or \`${namedRight[0]}: [${namedRight[1].toUpperCase()}]\``;
  return right && `\`${right[0]}: [${right[1]}]\`${other}`;
}

function checkPermission(
  permission: DeclaredPermission<undefined, object>,
  input: object,
  caller: PermissionHolder,
): void {
  if (typeof permission === 'function') permission(input, caller);
  else if (typeof permission === 'object') caller.require(...permission);
  else if (permission !== 'every-login') {
    throw needsKey('this');
  }
}

/** Creates the error for something that requires the cluster key, so that no permission allows it. */
export function needsKey(what: string): ClusterError {
  const text = `${what} needs the key of the cluster, not a login: give --node HOST:PORT and SCALEBUS_KEY`;
  return new ClusterError('unauthorized', text, { ran: false });
}
