import {
  type AnyMethod,
  type MethodInput,
  type MethodOutput,
  type ContractMethods,
  defineService,
  type ServiceContract,
} from '../../cluster/rpc/contract.ts';
import type { ErrorCode } from '../../base/errors.ts';

/** A service that nodes offer to consoles, to the command line and to each other. */
export interface BuiltInService<Name extends string = string> {
  readonly name: Name;
  readonly version: string;
  /**
   * The error with which a command fails if no node has the service within `waitMs`. If undefined, every node has the
   * service.
   */
  readonly absent?: { readonly code: ErrorCode; readonly text: string; readonly waitMs?: number };
  /**
   * The methods that the browser client may call, subject to the permissions of their operations. They MUST be
   * read-only.
   */
  readonly browserMethods?: readonly string[];
}

/**
 * A typed descriptor of one method of a built-in service. Callers pass this value, which gives them the types of the
 * method.
 */
export interface Wire<
  Method extends AnyMethod = AnyMethod,
  Name extends string = string,
  ServiceName extends string = string,
> {
  readonly service: BuiltInService<ServiceName>;
  readonly name: Name;
  readonly method: Method;
}

/** The input type of a method. */
export type WireInput<W extends Wire> = MethodInput<W['method']>;

/** The result type of a method, or the item type of a stream method. */
export type WireOutput<W extends Wire> = MethodOutput<W['method']>;

/** The options of a method that may run twice without harm. */
export const idempotent = { idempotent: true } as const;

/** Declares a method of a service. */
export function defineWire<ServiceName extends string, Name extends string, Method extends AnyMethod>(
  service: BuiltInService<ServiceName>,
  name: Name,
  method: Method,
): Wire<Method, Name, ServiceName> {
  return { service, name, method };
}

/**
 * Creates a `Wire` for each method of a contract. This is for the services that every node has, whose contracts must
 * load without any operation.
 */
export function wiresOf<Methods extends ContractMethods>(
  contract: ServiceContract<Methods>,
): { readonly [Name in keyof Methods & string]: Wire<Methods[Name], Name> };
export function wiresOf({ name, version, methods }: ServiceContract): object {
  const wires = Object.entries(methods).map(([key, method]) => [key, defineWire({ name, version }, key, method)]);
  return Object.fromEntries(wires);
}

type WireIn<Entry, ServiceName extends string> = Entry extends {
  readonly wire: infer W extends Wire<AnyMethod, string, ServiceName>;
}
  ? W
  : never;

/** Builds the contract of a service from the methods of the operations that refer to it. */
export function contractOf<ServiceName extends string, Entry extends object>(
  service: BuiltInService<ServiceName>,
  entries: readonly Entry[],
): ServiceContract<{ readonly [W in WireIn<Entry, ServiceName> as W['name']]: W['method'] }>;
export function contractOf(service: BuiltInService, entries: readonly { readonly wire?: Wire }[]): object {
  const methods = entries.flatMap(({ wire }) => (wire?.service === service ? [[wire.name, wire.method] as const] : []));
  return defineService(service.name, { version: service.version, methods: Object.fromEntries(methods) });
}
