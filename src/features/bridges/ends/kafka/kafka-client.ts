import type * as Library from '@platformatic/kafka';
import { ClusterError, errorText, readField } from '../../../../base/errors.js';
import type { BridgeContext } from '../../api/bridge.js';

/** The loaded client library. */
export type Kafka = typeof Library;

/** What the producer and the consumer of one link share. */
export interface KafkaClient {
  readonly kafka: Kafka;
  readonly options: Library.BaseOptions;
  readonly context: BridgeContext;
}

/** Says whether Kafka allows this name for a topic. Names with two underscores in front are Kafka's own. */
export function isKafkaTopic(name: string): boolean {
  return /^(?!\.{1,2}$|__)[\w.-]{1,249}$/.test(name);
}

/** Kafka's name and words for an error code. `isPassing`: Kafka says that it may end by itself. */
export function describeCode(kafka: Kafka, code: number): { id: string; reason: string; isPassing: boolean } {
  const id = kafka.protocolErrorsCodesById[code] ?? `error ${code}`;
  const known = kafka.protocolErrors[id];
  return { id, reason: `Kafka: ${known?.message ?? id}`, isPassing: known?.canRetry === true };
}

/** An error and all that it contains, the outermost first. */
export function nestedErrors(error: unknown): unknown[] {
  if (error === undefined || error === null) return [];
  const errors = readField(error, 'errors');
  return [error, ...(Array.isArray(errors) ? errors : [readField(error, 'cause')]).flatMap(nestedErrors)];
}

/** The message of the client says only that something failed. The reason is in its innermost error. */
export function explain(cause: unknown): ClusterError {
  if (cause instanceof ClusterError) return cause;
  const errors = nestedErrors(cause);
  const detail = readField(errors.at(-1), 'serverErrorMessage');
  const isLogin = errors.some((error) => readField(error, 'code') === 'PLT_KFK_AUTHENTICATION');
  const text = typeof detail === 'string' && detail !== '' ? detail : errorText(errors.at(-1));
  return new ClusterError(isLogin ? 'unauthorized' : 'unavailable', `Kafka: ${text}`, { cause });
}

/** Destroys the sockets of a pool when the link is given up. The client's own `close` waits for a server that hangs. */
export function destroyOnCancel(pool: Library.ConnectionPool, { cancel }: BridgeContext): void {
  // After a refused login, the client forgets the connection but leaves it open.
  pool.on('failed', ({ connection }) => connection.socket.destroy());
  cancel.listen(() => {
    const connections = [...pool];
    pool.close(() => undefined);
    for (const [, connection] of connections) destroy(connection);
  });
}

function destroy(connection: Library.Connection): void {
  // The calls that use the connection report its errors.
  connection.on('error', () => undefined);
  connection.emit('error', new ClusterError('cancelled', 'the connection was closed'));
  connection.socket.destroy();
}
