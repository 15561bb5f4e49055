import { createHash } from 'node:crypto';
import { defineService, type MethodDefinition, type ServiceContract, stream } from '../../cluster/rpc/contract.js';
import { topicSegment } from '../../base/topic.js';

/** One answer to a message. An error is an item too, so that the caller gets the value of NestJS's exception filter. */
export type MessageAnswer = { readonly response: unknown } | { readonly err: unknown };

/** The contract of one message pattern. */
export type MessageContract = ServiceContract<{ readonly send: MethodDefinition<'stream', unknown, MessageAnswer> }>;

/** Each message pattern is a service, so a message goes only to nodes that handle it. */
export function patternToContract(pattern: string): MessageContract {
  const readable = pattern.replaceAll(/[^\w.-]+/g, '_').slice(0, 64);
  const suffix = readable === pattern ? '' : `.${createHash('sha256').update(pattern).digest('hex').slice(0, 16)}`;
  const methods = { send: stream<unknown, MessageAnswer>() };
  return defineService(`nest.${readable}${suffix}`, { version: '1.0.0', methods });
}

/** An event pattern that begins with a slash is a topic already. */
export function patternToTopic(pattern: string): string {
  return pattern.startsWith('/') ? pattern : `/nest/${topicSegment(pattern)}`;
}

/** The other transports of NestJS send JSON. Applications rely on that for class instances and `toJSON`. */
export function toJsonData(value: unknown): unknown {
  return value === undefined ? undefined : JSON.parse(JSON.stringify(value));
}
