import type { AdminArea } from '../../cluster/access/api.js';
import type { MethodKind } from '../../cluster/rpc/api.js';
import type { MethodDefinition } from '../../cluster/rpc/contract.js';
import type { GivenShape, Group, ResolvedShape, Shape } from '../../config/field.js';
import { assert } from '../../base/assert.js';
import { ClusterError, readField } from '../../base/errors.js';
import type { ArgumentsOf, Command, CommandGroup, GuestWork, Lines, NoFields } from '../commands/command.js';
import type { AuditRule, SubjectField } from './audit-rule.js';
import type { Live } from './live.js';
import type { Asker, OperationRequest, RelayRequest, RightHolder } from './operation-request.js';
import type { Wire, WireInput, WireOutput } from './wire.js';
import { notForTenants, type TenantRule } from './tenant-call.js';

/** A method and a path. A part in braces is an input. */
export type Address = `${'GET' | 'POST'} /api/${string}`;

/** What `operations.ts` of a feature lists. */
export type Entry = Operation | Command | CommandGroup;

/** A command that makes one call of the method of its operation, and prints the answer. */
export interface PlainCommand<Usage = string, Flags extends Shape = Shape, Input = object, W = AnyWire> {
  /** Such as `bridge info <name>`. */
  readonly usage: Usage;
  /** @defaultValue that of the operation */
  readonly summary?: string;
  /** @defaultValue the inputs of the operation that have a flag; the arguments are then inputs too */
  readonly flags?: Group<Flags>;
  /** The input of the method. @defaultValue `send` of the operation */
  send?(input: Input, work: GuestWork): InputOf<W> | Promise<InputOf<W>>;
  /** One value for a person: the answer, or each of its rows or items. `--json` prints the value itself. */
  lines?(value: RowOf<OutputOf<W>>): Lines;
  /** What a person is told about an empty list. */
  readonly empty?: string;
  /** Prints in place of `lines`, where the JSON differs from the answer. */
  show?(work: GuestWork, output: OutputOf<W>, input: Input): void | Promise<void>;
}

type AnyWire = Wire<MethodDefinition<MethodKind, unknown, unknown>>;

/** The right for an area of the console. */
export type AreaRight = readonly ['view' | 'manage', AdminArea];

/** Asks the caller for the rights that depend on the input. Throws `unauthorized`. */
type RightCheck<Input> = { check(input: Input, caller: RightHolder): void }['check'];

/** `members`: only nodes and guests, which have the key of the cluster. `every-login`: the answer has only what the caller may see. */
type DeclaredRight<Http, Input> =
  | AreaRight
  | RightCheck<Input>
  | 'every-login'
  | (Http extends Address ? never : 'members');

interface Facts {
  /** One line for `--help`, OpenAPI and the reference. */
  readonly summary: string;
  /** A right that is enough without that for the area, and the input with the name that it must list. */
  readonly namedRight?: readonly [right: 'append' | 'start', input: string];
  /** It answers with server-sent events. The text names them. */
  readonly events?: string;
  /** Its inputs follow the question mark, and the body is any value. */
  readonly takesAnyBody?: true;
  /** It refuses a parameter that would not count. Addresses that were released without this go on ignoring it. */
  readonly hasStrictQuery?: true;
  /** The hand-written commands that do the same, for the reference. */
  readonly commands?: readonly string[];
  /** How the address differs from these commands. */
  readonly differs?: string;
}

/** What a person or a tool can ask. docs/decisions/0042-declared-operations.md explains the parts. */
export interface Operation extends Facts {
  readonly kind: 'operation';
  readonly http: Address | undefined;
  readonly input: Shape;
  /** `undefined` if it needs no area. */
  readonly right: AreaRight | undefined;
  readonly wire: AnyWire | undefined;
  /** `undefined` if it changes nothing. */
  readonly audit: AuditRule | undefined;
  readonly cli: PlainCommand | undefined;
  /** `undefined` if it refuses tenants. */
  readonly tenants?: TenantRule<unknown, unknown> | undefined;
  /** Throws `unauthorized` unless the caller may run it. */
  admit(input: object, caller: RightHolder): void;
  send(input: object, asker: Asker): unknown;
  answer(input: object, request: OperationRequest): unknown;
  /** `undefined` if the right is all that a command with a login needs to call the method. */
  relay?(input: unknown, request: RelayRequest<unknown, unknown>): unknown;
}

type FieldName<S extends Shape, W> = (keyof S | (W extends Wire ? keyof WireInput<W> : never) | 'at') & string;
type InputOf<W> = W extends Wire ? WireInput<W> : never;
type RowOf<Output> = Output extends readonly (infer Row)[] ? Row : Output;
type OutputOf<W> = W extends Wire ? WireOutput<W> : never;

interface Declaration<Http, S extends Shape, W, Answer, Cli> extends Facts {
  readonly http?: Http;
  readonly input?: Group<S>;
  /** Checked before the operation runs. */
  readonly right: NoInfer<DeclaredRight<Http, ResolvedShape<S>>>;
  /** The method of the built-in service. */
  readonly wire?: W;
  /** The input of the method, where it is not that of the operation. */
  send?(input: ResolvedShape<S>, asker: Asker): InputOf<W>;
  /** Answers over HTTP, where it takes more than one call of the method. */
  answer?(input: ResolvedShape<S>, request: OperationRequest): Answer | Promise<Answer>;
  /** Calls the method for a command with a login, where the caller limits input or output. It MUST keep to the same limits as `answer`. */
  relay?(
    input: NoInfer<InputOf<W>>,
    request: NoInfer<RelayRequest<InputOf<W>, OutputOf<W>>>,
  ): NoInfer<Promise<OutputOf<W>> | AsyncIterable<unknown>>;
  /** How it keeps tenants apart. Without it, the login of a tenant is refused. */
  readonly tenants?: NoInfer<TenantRule<InputOf<W>, OutputOf<W>>>;
  /** The inputs that the audit log shows. Every POST is recorded, unless this is `false` because it only tries something. */
  readonly audit?: false | readonly SubjectField<NoInfer<FieldName<S, W>>>[];
  /** For the audit log; `action` is the address unless given. */
  readonly recorded?: Partial<Omit<AuditRule, 'subject'>>;
  readonly cli?: Cli;
}

/** A method that takes another input than its address or command needs `send`, or `answer`. */
type Complete<S extends Shape, W, Http> = W extends Wire
  ? ResolvedShape<S> extends WireInput<W>
    ? unknown
    : undefined extends WireInput<W> | Http
      ? unknown
      : { readonly send: unknown } | { readonly answer: unknown }
  : { readonly answer: unknown };

/** An operation with its types, from which the contract of the service, the schemas of answers and the calls of the page follow. */
export interface TypedOperation<
  Http extends Address | undefined,
  Input,
  Answer,
  W extends AnyWire | undefined,
> extends Operation {
  readonly http: Http;
  readonly wire: W;
  /** Never set. It carries the types. For server-sent events, `answer` is the data of the main event. */
  readonly types?: { readonly input: Input; readonly answer: Answer extends Live<infer Item> ? Item : Answer };
}

/** Declares an operation. */
export function defineOperation<
  Http extends Address | undefined = undefined,
  S extends Shape = NoFields,
  W extends AnyWire | undefined = undefined,
  Answer = OutputOf<W>,
  Usage extends string = string,
  Flags extends Shape = S,
>(
  declaration: Declaration<
    Http,
    S,
    W,
    Answer,
    PlainCommand<Usage, Flags, ArgumentsOf<Usage> & ResolvedShape<Flags>, W>
  > &
    NoInfer<Complete<S, W, Http> & (S extends Flags ? unknown : { readonly cli: { readonly send: unknown } })>,
): TypedOperation<Http, GivenShape<S>, Answer, W>;
export function defineOperation(
  declaration: Declaration<Address | undefined, Shape, AnyWire, unknown, PlainCommand>,
): object {
  const { http, input, right, wire, audit, recorded, cli } = declaration;
  const isChange = audit !== false && (audit !== undefined || http?.startsWith('POST') === true);
  const send: Operation['send'] = (given) => (input === undefined ? undefined : given);
  const operation: Operation = {
    kind: 'operation',
    send,
    answer: (given, { ask, caller }) => {
      assert(wire !== undefined, 'an operation needs wire or answer');
      return ask(wire, operation.send(given, caller));
    },
    ...declaration,
    right: typeof right === 'object' ? right : undefined,
    admit: (given, caller) => {
      if (caller.tenant !== undefined && declaration.tenants === undefined) throw notForTenants();
      const named = findNamedRight(operation, caller);
      const name = named && readField(given, named[1]);
      if (named !== undefined && typeof name === 'string') caller.require(named[0], name);
      else admit(right, given, caller);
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

/** The `namedRight` of an operation, if the caller depends on it. */
export function findNamedRight({ right, namedRight }: Operation, caller: RightHolder): Operation['namedRight'] {
  if (namedRight === undefined || right === undefined || caller.allows(...right)) return undefined;
  return caller.principal.hasAny(namedRight[0]) ? namedRight : undefined;
}

/** The rights of an operation for OpenAPI and the reference; `undefined` if it needs no area. */
export function describeRight({ right, namedRight }: Operation): string | undefined {
  const other = namedRight === undefined ? '' : ` or \`${namedRight[0]}: [${namedRight[1].toUpperCase()}]\``;
  return right && `\`${right[0]}: [${right[1]}]\`${other}`;
}

function admit(right: DeclaredRight<undefined, object>, input: object, caller: RightHolder): void {
  if (typeof right === 'function') right(input, caller);
  else if (typeof right === 'object') caller.require(...right);
  else if (right !== 'every-login') {
    throw needsKey('this');
  }
}

/** The error for something that no right allows. */
export function needsKey(what: string): ClusterError {
  const text = `${what} needs the key of the cluster, not a login: give --node HOST:PORT and SCALEBUS_KEY`;
  return new ClusterError('unauthorized', text, { ran: false });
}
