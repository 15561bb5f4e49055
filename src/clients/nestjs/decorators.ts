import { Inject, SetMetadata } from '@nestjs/common';
import { Reflector } from '@nestjs/core';
import type { ContractMethods, ServiceContract } from '../../cluster/rpc/contract.ts';
import type { RegisterOptions } from '../../cluster/rpc/call-fields.ts';
import type { ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import type { SubscribeOptions } from '../../cluster/bus/api.ts';
import type { DefinedEvent, EventDefinition } from '../../cluster/bus/define-event.ts';

/** The injection token of the `ClusterNode`. */
export const nodeToken = 'scalebus:node';

/** Returns the injection token of a contract's client. */
export function clientToken({ name, version }: ServiceContract): string {
  return `scalebus:client:${name}@${version}`;
}

/** Injects the running `ClusterNode`. */
export function InjectNode(): PropertyDecorator & ParameterDecorator {
  return Inject(nodeToken);
}

/** Injects the client of a contract. The module must import `ScalebusModule.forClient(contract)`. */
export function InjectClient(contract: ServiceContract): PropertyDecorator & ParameterDecorator {
  return Inject(clientToken(contract));
}

/** Calls the method for each event of the patterns, like `bus.subscribe`. */
export function Subscribe(patterns: string | readonly string[], options?: SubscribeOptions): MethodDecorator;
/**
 * Calls the method for each event of a `defineEvent` definition, like its `subscribe`. The compiler checks that the
 * method takes the event.
 */
export function Subscribe<Names extends string, In, Out>(
  event: EventDefinition<Names, In, Out>,
  options?: SubscribeOptions & {
    /** Only events whose topic has these values for its names. */
    readonly where?: Readonly<Partial<Record<NoInfer<Names>, string>>>;
  },
): <Method extends (event: DefinedEvent<Names, Out>) => unknown>(
  prototype: object,
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void;
export function Subscribe(
  events: string | readonly string[] | AnyEvent,
  options: SubscribeOptions = {},
): MethodDecorator {
  return isEvent(events)
    ? addBinding({ kind: 'subscribe', patterns: events.topic, options, event: events })
    : addBinding({ kind: 'subscribe', patterns: events, options });
}

type AnyEvent = EventDefinition<string, unknown, unknown>;

function isEvent(events: string | readonly string[] | AnyEvent): events is AnyEvent {
  return typeof events === 'object' && 'subscribe' in events;
}

/** Replies to requests with what the method returns, like `bus.respond`. */
export function Respond(patterns: string | readonly string[], options: SubscribeOptions = {}): MethodDecorator {
  return addBinding({ kind: 'respond', patterns, options });
}

/** Serves a contract with the methods of a provider. The compiler checks that the class has them. */
export function Serve<Methods extends ContractMethods>(
  contract: ServiceContract<Methods>,
  options: RegisterOptions = {},
): (target: new (...args: never[]) => ServiceHandlers<Methods>) => void {
  return (target) => record(target, { kind: 'serve', contract, options });
}

/** The registration that one decorator declares. */
export type Binding =
  | { readonly kind: 'serve'; readonly contract: ServiceContract; readonly options: RegisterOptions }
  | (TopicBinding & { readonly method: string | symbol });

interface TopicBinding {
  readonly kind: 'subscribe' | 'respond';
  readonly patterns: string | readonly string[];
  readonly options: SubscribeOptions;
  /** If set, the subscription is made through this event definition instead of the bus. */
  readonly event?: AnyEvent;
}

const bindingsKey = 'scalebus:bindings';
type Class = object['constructor'];

/** Returns the bindings of a class, including the inherited ones. */
export function bindingsOf(target: Class): readonly Binding[] {
  return new Reflector().get<readonly Binding[] | undefined>(bindingsKey, target) ?? [];
}

/** Creates a method decorator. It stores the binding on the class, so other decorators may replace the method. */
function addBinding(binding: TopicBinding): MethodDecorator {
  return (prototype, method) => record(prototype.constructor, { ...binding, method });
}

function record(target: Class, binding: Binding): void {
  SetMetadata(bindingsKey, [...bindingsOf(target), binding])(target);
}
