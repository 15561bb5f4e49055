import { createHash } from 'node:crypto';

/** The id of a message at RocketMQ, in the form that the clients of version 5 use. Both protocols give the same. */
export function toMessageId(id: string): string {
  return `01${digest(id)}`;
}

/** 32 hexadecimal digits. */
export function digest(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 32).toUpperCase();
}
