import type { AdminArea } from '../../cluster/access/api.js';
import type { MethodKind } from '../../cluster/rpc/api.js';
import type { MethodDefinition } from '../../cluster/rpc/contract.js';
import type { GivenShape, Group, ResolvedShape, Shape } from '../../config/field.js';
import { assert } from '../../core/assert.js';
import type { Command, CommandGroup, GuestWork, Lines, NoFields } from '../commands/command.js';
import type { AuditRule, SubjectField } from './audit-rule.js';
import type { Live } from './live.js';
import type { Asker, OperationRequest } from './operation-request.js';
import type { Wire, WireInput, WireOutput } from './wire.js';

/** A method and a path. A part in braces is an input. */
export type Address = `${'GET' | 'POST'} /api/${string}`;

/** What `operations.ts` of a feature lists. */
export type Entry = Operation | Command | CommandGroup;

/** A command that sends its arguments and flags to the method of its operation, and prints the answer. */
export interface PlainCommand<Input = object, Output = unknown> {
  /** Such as `bridge info <name>`. Each argument is an input, and so is each flag. */
  readonly usage: string;
  /** One value for a person: the answer, or each row if it is a list. `--json` prints the value itself. */
  lines?(value: Output extends readonly (infer Row)[] ? Row : Output): Lines;
  /** What a person is told about an empty list. */
  readonly empty?: string;
  /** Prints in place of `lines`, where the JSON differs from the answer. */
  show?(work: GuestWork, output: Output, input: Input): void;
}

type AnyWire = Wire<MethodDefinition<MethodKind, unknown, unknown>>;

interface Facts {
  /** One line for `--help`, OpenAPI and the reference. */
  readonly summary: string;
  /** Checked before the operation runs. Without it, `answer` asks the caller for rights that depend on the input. */
  readonly right?: readonly ['view' | 'manage', AdminArea];
  /** It answers with server-sent events. The text names them. */
  readonly events?: string;
  /** Its inputs follow the question mark, and the body is any value. */
  readonly takesAnyBody?: true;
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
  readonly wire: AnyWire | undefined;
  /** `undefined` if it changes nothing. */
  readonly audit: AuditRule | undefined;
  readonly cli: PlainCommand | undefined;
  send(input: object, asker: Asker): unknown;
  answer(input: object, request: OperationRequest): unknown;
}

type FieldName<S extends Shape, W> = (keyof S | (W extends Wire ? keyof WireInput<W> : never) | 'at') & string;
type OutputOf<W> = W extends Wire ? WireOutput<W> : never;

interface Declaration<Http, S extends Shape, W, Answer> extends Facts {
  readonly http?: Http;
  readonly input?: Group<S>;
  /** The method of the built-in service. */
  readonly wire?: W;
  /** The input of the method, where it is not that of the operation. */
  send?(input: ResolvedShape<S>, asker: Asker): W extends Wire ? WireInput<W> : never;
  /** Answers over HTTP, where it takes more than one call of the method. */
  answer?(input: ResolvedShape<S>, request: OperationRequest): Answer | Promise<Answer>;
  /** The inputs that the audit log shows. Every POST is recorded, unless this is `false` because it only tries something. */
  readonly audit?: false | readonly SubjectField<NoInfer<FieldName<S, W>>>[];
  /** For the audit log; `action` is the address unless given. */
  readonly recorded?: Partial<Omit<AuditRule, 'subject'>>;
  readonly cli?: PlainCommand<ResolvedShape<S>, OutputOf<W>>;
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
>(
  declaration: Declaration<Http, S, W, Answer> & NoInfer<Complete<S, W, Http>>,
): TypedOperation<Http, GivenShape<S>, Answer, W>;
export function defineOperation(declaration: Declaration<Address, Shape, AnyWire, unknown>): object {
  const { http, input, wire, audit, recorded, cli } = declaration;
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
