import { createHash } from 'node:crypto';

/** Derives the RocketMQ id of a message, in the format of the version 5 clients. It is the same for both protocols. */
export function toMessageId(id: string): string {
  return `01${digest(id)}`;
}

/** Hashes a string to 32 hexadecimal digits. */
export function digest(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 32).toUpperCase();
}
