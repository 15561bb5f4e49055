/**
 * Maps the patterns of NestJS microservices to scalebus, for both `ScalebusClient` and `ScalebusServer`. A
 * `@MessagePattern` becomes a service with the one streaming method `send`, and an `@EventPattern` becomes a topic.
 */
import { createHash } from 'node:crypto';
import { defineService, type MethodDefinition, type ServiceContract, stream } from '../../cluster/rpc/contract.ts';
import { topicSegment } from '../../base/topic.ts';

/**
 * One response to a message. An error is sent as an item too, so that the caller gets the value of NestJS's exception
 * filter.
 */
export type MessageResponse = { readonly response: unknown } | { readonly err: unknown };

/** The contract of one message pattern. */
export type MessageContract = ServiceContract<{ readonly send: MethodDefinition<'stream', unknown, MessageResponse> }>;

/**
 * Returns the contract of a message pattern. Each pattern is a separate service, so a message goes only to nodes that
 * handle it.
 */
export function patternToContract(pattern: string): MessageContract {
  const readable = pattern.replaceAll(/[^\w.-]+/g, '_').slice(0, 64);
  const suffix = readable === pattern ? '' : `.${createHash('sha256').update(pattern).digest('hex').slice(0, 16)}`;
  const methods = { send: stream<unknown, MessageResponse>() };
  return defineService(`nest.${readable}${suffix}`, { version: '1.0.0', methods });
}

/** Returns the topic of an event pattern. A pattern that begins with a slash is already a topic. */
export function patternToTopic(pattern: string): string {
  return pattern.startsWith('/') ? pattern : `/nest/${topicSegment(pattern)}`;
}

/**
 * Passes a value through JSON, as the other transports of NestJS do. Applications rely on that for class instances and
 * `toJSON`.
 */
export function toJsonData(value: unknown): unknown {
  return value === undefined ? undefined : JSON.parse(JSON.stringify(value));
}
