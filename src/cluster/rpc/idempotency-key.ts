import type { StandardSchemaV1 } from '@standard-schema/spec';
import { ClusterError } from '../../base/errors.js';
import type { CallContext, RegisterOptions } from './service-types.js';

/** Carries the option `idempotencyKey`. Every way in removes it from the headers of clients. */
export const idempotencyHeader = 'scalebus-idempotency-key';

/** A peer without this capability would ignore the header, and run the handler again. */
export const idempotencyCapability = 'idempotency-1';

/** A served call with an idempotency key. */
export interface KeyedCall {
  readonly context: CallContext;
  /** As the caller has sent it, because a schema may fill in another default each time. */
  readonly input: unknown;
  readonly method: {
    readonly input?: StandardSchemaV1 | undefined;
    readonly idempotent: boolean;
    readonly keepAnswersMs: number;
    readonly keyScope?: RegisterOptions['keyScope'];
  };
  /** Runs the handler with this limit in place of its caller's, because a repetition needs its real answer. */
  readonly run: (limit: Pick<CallContext, 'signal' | 'remainingMs'>) => unknown;
}

/** Gives the stored answer of a call, or runs its handler and stores the answer. */
export type AnswerStore = (call: KeyedCall) => Promise<unknown>;

/** The refusal of a node without an `AnswerStore`. The caller tries another instance. */
export function refuseKey(): ClusterError {
  const remedy = 'give the cluster a registry, and serve it with a node of scalebus, not of scalebus/core';
  return new ClusterError('unavailable', `this node has no store for idempotency keys: ${remedy}`);
}
