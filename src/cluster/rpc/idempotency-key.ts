/**
 * The RPC layer's side of idempotency keys. A caller gives a call a key, and a repeated call with the same key gets the
 * stored response instead of running the handler again. The store is supplied from outside, as a `ResponseStore`.
 */
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { ClusterError, type ErrorCode, mayHaveRun, readField } from '../../base/errors.ts';
import type { KeyScope } from './call-fields.ts';
import type { CallContext } from './service-types.ts';

/** The header that carries the option `idempotencyKey`. Every entry point strips it from the headers of clients. */
export const idempotencyHeader = 'scalebus-idempotency-key';

/**
 * The HTTP header with which a sender that delivers at least once, such as a rule, says that its `Idempotency-Key` is
 * only an offer. A console that cannot honour the key then runs the request without it, instead of refusing it.
 */
export const optionalKeyHeader = { name: 'scalebus-idempotency', value: 'optional' } as const;

/** The HTTP headers with which such a sender offers a key. */
export function toKeyHeaders(key: string): Readonly<Record<string, string>> {
  return { 'idempotency-key': key, [optionalKeyHeader.name]: optionalKeyHeader.value };
}

/** A served call with an idempotency key. */
export interface KeyedCall {
  readonly context: CallContext;
  /** The input before validation, because a schema may fill in a different default each time. */
  readonly input: unknown;
  /**
   * The method's schemas, how long its responses are stored (`keepAnswersMs`), and the function that scopes its
   * keys, for example by user.
   */
  readonly method: {
    readonly input?: StandardSchemaV1 | undefined;
    readonly output?: StandardSchemaV1 | undefined;
    readonly idempotent: boolean;
    readonly keepAnswersMs: number;
    readonly keyScope?: KeyScope | undefined;
  };
  /**
   * Runs the handler with this deadline and signal instead of the caller's, because a repeated call needs the handler's
   * real result.
   */
  readonly run: (limit: Pick<CallContext, 'signal' | 'remainingMs'>) => unknown;
}

/** Returns the stored response of a call, or runs its handler and stores the response. */
export type ResponseStore = (call: KeyedCall) => Promise<unknown>;

/**
 * The error with which a node without a `ResponseStore` rejects a call that has a key. The caller then tries another
 * instance.
 */
export function refuseKey(): ClusterError {
  const remedy = 'give the cluster a registry, and serve it with a node of scalebus, not of scalebus/core';
  return keyRefusal('unavailable', `this node has no store for idempotency keys: ${remedy}`);
}

/** Creates the error for a request that has not run, because its idempotency key cannot be honoured. */
export function keyRefusal(code: ErrorCode, message: string): ClusterError {
  return new ClusterError(code, message, { ran: false, details: { idempotency: 'unsupported' } });
}

/** Recognizes the error of `keyRefusal`. One that a handler has passed on is none, because that handler has run. */
export function isKeyRefusal(error: unknown): boolean {
  return (
    error instanceof ClusterError && readField(error.details, 'idempotency') === 'unsupported' && !mayHaveRun(error)
  );
}
