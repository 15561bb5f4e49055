/** Reads the arguments and options of calls. */
import { ClusterError } from '../../../base/errors.ts';
import { optionError } from '../../../base/option-checks.ts';
import { isSystemService } from '../../access/system-names.ts';
import { callOptions, streamOptions } from '../call-fields.ts';
import { idempotencyHeader, keyRefusal } from '../idempotency-key.ts';
import { retriedByCaller } from '../machine/retry-policy.ts';
import type { MethodKind } from '../api.ts';
import type { ServiceContract } from '../contract.ts';
import { type CallOptions, passedOn, type ResolvedCallOptions } from '../service-types.ts';

/** Shared default for calls without options. It is compared by identity, to skip validation. */
export const noCallOptions: ResolvedCallOptions = Object.freeze({});

/** Checks and converts the options of a call of this method, or returns the error. */
export function readCallOptions(
  { service, kind }: { readonly service: string; readonly kind: MethodKind },
  options: CallOptions,
): ResolvedCallOptions | ClusterError {
  if (options === noCallOptions) return noCallOptions;
  const declared = kind === 'call' || kind === 'one-way' ? callOptions : streamOptions;
  if (declared.isResolved(options) && !('idempotencyKey' in options)) return options;
  let resolved: ResolvedCallOptions;
  try {
    resolved = declared.read('a call', options);
  } catch (error) {
    return ClusterError.from(error, 'invalid-options');
  }
  if (resolved.idempotencyKey !== undefined && (kind !== 'call' || isSystemService(service))) {
    return keyRefusal(
      'invalid-options',
      'an idempotency key needs a method of the kind call, in a service of your own',
    );
  }
  if (options[passedOn] === undefined && options[retriedByCaller] === undefined) return resolved;
  // `read` copies no symbols, and its result is ours.
  return Object.assign(resolved, { [passedOn]: options[passedOn], [retriedByCaller]: options[retriedByCaller] });
}

/**
 * Sets the idempotency header from the option, or removes it. A handler that forwards its headers must not propagate
 * its own key.
 */
export function withKeyHeader(options: ResolvedCallOptions): ResolvedCallOptions {
  const { idempotencyKey: key, headers } = options;
  if (key !== undefined) return { ...options, headers: { ...headers, [idempotencyHeader]: key } };
  if (headers?.[idempotencyHeader] === undefined) return options;
  const { [idempotencyHeader]: _forwarded, ...others } = headers;
  return { ...options, headers: others };
}

/** Throws `invalid-options` unless a value is a contract. Programs in JavaScript often give its name. */
export function checkContract(contract: unknown): asserts contract is ServiceContract {
  const isContract =
    typeof contract === 'object' && contract !== null && 'description' in contract && 'methods' in contract;
  if (!isContract) throw optionError('contract', 'give what defineService returned', contract);
}

/** Throws `invalid-options` unless a value is a contract or the name of a service. */
export function checkService(service: unknown): void {
  if (typeof service !== 'string') checkContract(service);
}
