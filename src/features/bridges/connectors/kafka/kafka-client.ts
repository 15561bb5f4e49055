import type * as Library from '@platformatic/kafka';
import { ClusterError, errorText, readField } from '../../../../base/errors.ts';
import type { BridgeContext } from '../../api/bridge.ts';

/** The loaded client library. */
export type Kafka = typeof Library;

/**
 * The library, options and context that the producer and the consumer of one link share. A link is the connection of a
 * bridge to one Kafka cluster.
 */
export interface KafkaClient {
  readonly kafka: Kafka;
  readonly options: Library.BaseOptions;
  readonly context: BridgeContext;
}

/** True if Kafka allows this topic name. Names that begin with two underscores are reserved for Kafka. */
export function isKafkaTopic(name: string): boolean {
  return /^(?!\.{1,2}$|__)[\w.-]{1,249}$/.test(name);
}

/** Returns Kafka's name (`id`) and message for an error code, and whether Kafka marks the error as retriable. */
export function describeCode(kafka: Kafka, code: number): { id: string; reason: string; isRetriable: boolean } {
  const id = kafka.protocolErrorsCodesById[code] ?? `error ${code}`;
  const protocolError = kafka.protocolErrors[id];
  return { id, reason: `Kafka: ${protocolError?.message ?? id}`, isRetriable: protocolError?.canRetry === true };
}

/** Lists an error and all its nested errors, outermost first. */
export function nestedErrors(error: unknown): unknown[] {
  if (error === undefined || error === null) return [];
  const errors = readField(error, 'errors');
  return [error, ...(Array.isArray(errors) ? errors : [readField(error, 'cause')]).flatMap(nestedErrors)];
}

/**
 * Converts an error of the client library. Its outer message only says that something failed, so the reason is taken
 * from the innermost error.
 */
export function toClusterError(cause: unknown): ClusterError {
  if (cause instanceof ClusterError) return cause;
  const errors = nestedErrors(cause);
  const detail = readField(errors.at(-1), 'serverErrorMessage');
  const isLogin = errors.some((error) => readField(error, 'code') === 'PLT_KFK_AUTHENTICATION');
  const text = typeof detail === 'string' && detail !== '' ? detail : errorText(errors.at(-1));
  return new ClusterError(isLogin ? 'unauthorized' : 'unavailable', `Kafka: ${text}`, { cause });
}

/** Destroys the sockets of a pool when the link is cancelled. The client's own `close` would wait for a hung server. */
export function destroyOnCancel(pool: Library.ConnectionPool, { cancel }: BridgeContext): void {
  // After a rejected login, the client forgets the connection but leaves it open.
  pool.on('failed', ({ connection }) => connection.socket.destroy());
  cancel.listen(() => {
    const connections = [...pool];
    pool.close(() => undefined);
    for (const [, connection] of connections) destroy(connection);
  });
}

function destroy(connection: Library.Connection): void {
  // Errors of the connection are reported by the calls that use it.
  connection.on('error', () => undefined);
  connection.emit('error', new ClusterError('cancelled', 'the connection was closed'));
  connection.socket.destroy();
}
