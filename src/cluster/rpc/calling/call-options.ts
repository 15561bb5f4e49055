/**
 * Validates the arguments and options with which a program creates RPC clients and makes calls. The `find…Error`
 * functions return the error, and the `check…` functions throw it.
 */

import { type ClusterError, readField } from '../../../base/errors.ts';
import { waitMaxMs } from '../../../base/limits.ts';
import {
  checkInteger,
  checkNumber,
  checkOptionNames,
  findOptionNameError,
  findStringMapError,
  optionError,
} from '../../../base/option-checks.ts';
import { isSystemService } from '../../access/system-names.ts';
import { idempotencyHeader } from '../idempotency-key.ts';
import { strategies } from '../machine/balance.ts';
import type { InvokeOptions, MethodKind } from '../api.ts';
import type { ServiceContract } from '../contract.ts';
import type { ClientOptions, WaitOptions } from '../rpc-manager.ts';
import type { CallOptions, StreamOptions } from '../service-types.ts';

/** Shared default for calls without options. It is compared by identity, to skip validation. */
export const noCallOptions: StreamOptions = Object.freeze({});

/** Validates the options of one call, and returns the first error. Allocates nothing if they are valid. */
export function findCallOptionsError(
  options: CallOptions,
  names: ReadonlySet<string> = callNames,
): ClusterError | undefined {
  const optionsError = findOptionNameError(options, names, 'a call');
  if (optionsError !== undefined) return optionsError;
  const { timeoutMs, signal, headers, select } = options;
  if (timeoutMs !== undefined && !isValidTimeout(timeoutMs)) {
    return optionError('timeoutMs', 'give milliseconds from 0 on, Infinity for no deadline', timeoutMs);
  }
  if (signal !== undefined && !isAbortSignal(signal)) {
    return optionError('signal', 'give an AbortSignal', signal);
  }
  if (select !== undefined) {
    const error = findSelectError(select);
    if (error !== undefined) return error;
  }
  // The number and size of the headers are checked when the call is planned.
  const error = headers === undefined ? undefined : findStringMapError('headers', headers);
  return error ?? findTargetError(options);
}

/** Validates the option `idempotencyKey` for a method. */
export function findIdempotencyKeyError(
  key: unknown,
  method: { readonly service: string; readonly kind: MethodKind },
): ClusterError | undefined {
  if (key === undefined) return undefined;
  // Only request-response methods (the kind `call`) of the program's own services keep responses for repeated calls.
  if (method.kind !== 'call' || isSystemService(method.service)) {
    return optionError('idempotencyKey', 'give it only to a method of the kind call, in a service of your own', key);
  }
  const isKey = typeof key === 'string' && key.length > 0 && key.length <= keyLengthMax;
  return isKey ? undefined : optionError('idempotencyKey', `give 1 to ${keyLengthMax} characters`, key);
}

/**
 * Sets the idempotency header from the option, or removes it. A handler that forwards its headers must not propagate
 * its own key.
 */
export function withKeyHeader(options: CallOptions): CallOptions {
  const { idempotencyKey: key, headers } = options;
  if (key !== undefined) return { ...options, headers: { ...headers, [idempotencyHeader]: key } };
  if (headers?.[idempotencyHeader] === undefined) return options;
  const { [idempotencyHeader]: _forwarded, ...others } = headers;
  return { ...options, headers: others };
}

/**
 * Like `findCallOptionsError`, for streams and channels, which also have the option `credit`: the number of items that
 * the handler may send ahead of the reader.
 */
export function findStreamOptionsError(options: StreamOptions): ClusterError | undefined {
  const optionsError = findCallOptionsError(options, streamNames);
  if (optionsError !== undefined) return optionsError;
  const { credit } = options;
  if (credit === undefined || isCredit(credit)) return undefined;
  return optionError('credit', `give an integer from 1 to ${creditMax}`, credit);
}

/** Throws unless `concurrency` is an integer from 1 on. */
export function checkConcurrency(concurrency: unknown): void {
  checkInteger('concurrency', concurrency, 1, creditMax);
}

/** Throws `invalid-options` for unknown or impossible options of a client. */
export function checkClientOptions(options: ClientOptions): void {
  checkOptionNames(options, clientNames, 'a client');
  const { timeoutMs, select } = options;
  if (timeoutMs !== undefined && !isValidTimeout(timeoutMs)) {
    throw optionError('timeoutMs', 'give milliseconds from 0 on, Infinity for no deadline', timeoutMs);
  }
  if (select !== undefined) checkSelect(select);
}

/** Throws `invalid-options` unless a value is a strategy or a function. */
function checkSelect(select: unknown): void {
  const error = findSelectError(select);
  if (error !== undefined) throw error;
}

/** Throws `invalid-options` for unknown or impossible options of `whenAvailable`. */
export function checkWaitOptions(options: WaitOptions): void {
  checkOptionNames(options, waitNames, 'whenAvailable');
  const { instancesMin, timeoutMs } = options;
  if (instancesMin !== undefined) checkInteger('instancesMin', instancesMin, 1, Number.MAX_SAFE_INTEGER);
  if (timeoutMs !== undefined) checkNumber('timeoutMs', timeoutMs, 0, waitMaxMs);
}

/** Throws `invalid-options` for a call by name without a name, or with unknown options. */
export function checkInvocation(service: unknown, method: unknown, options: InvokeOptions): void {
  if (typeof service !== 'string') throw optionError('service', 'give the name of a service', service);
  if (typeof method !== 'string') throw optionError('method', 'give the name of a method', method);
  checkOptionNames(options, invokeNames, 'invoke');
  const cancel: unknown = options.cancel;
  const isToken = typeof cancel === 'object' && cancel !== null && 'listen' in cancel;
  if (cancel === undefined || isToken) return;
  throw optionError('cancel', 'give a CancelToken here, or an AbortSignal as signal', cancel);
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

/** The maximum credit that RSocket can express: REQUEST_N has 31 bits. */
const creditMax = 0x7fff_ffff;

const keyLengthMax = 255;

const sharedNames: readonly (keyof CallOptions & keyof StreamOptions & string)[] = [
  'timeoutMs',
  'signal',
  'headers',
  'select',
  'key',
  'node',
  'instanceId',
  'tags',
];
const callNames: ReadonlySet<string> = new Set<keyof CallOptions & string>([...sharedNames, 'idempotencyKey']);
const streamNames: ReadonlySet<string> = new Set<keyof StreamOptions & string>([...sharedNames, 'credit']);
const clientNames: ReadonlySet<string> = new Set<keyof ClientOptions>(['select', 'timeoutMs', 'retry']);
const waitNames: ReadonlySet<string> = new Set<keyof WaitOptions>(['instancesMin', 'timeoutMs']);
const invokeNames: ReadonlySet<string> = new Set([
  'node',
  'timeoutMs',
  'headers',
  'cancel',
  'signal',
  'holdItems',
  'idempotencyKey',
]);

const strategyNames: ReadonlySet<string> = new Set(strategies);

/** Also accepts signals of another realm or of a library. */
export function isAbortSignal(signal: unknown): boolean {
  if (signal instanceof AbortSignal) return true;
  return (
    typeof readField(signal, 'aborted') === 'boolean' && typeof readField(signal, 'addEventListener') === 'function'
  );
}

function isValidTimeout(timeoutMs: unknown): boolean {
  if (typeof timeoutMs !== 'number' || !(timeoutMs >= 0)) return false;
  return timeoutMs <= Number.MAX_SAFE_INTEGER || timeoutMs === Number.POSITIVE_INFINITY;
}

function isCredit(credit: unknown): boolean {
  return Number.isInteger(credit) && Number(credit) >= 1 && Number(credit) <= creditMax;
}

function findTargetError({ key, node, instanceId, tags }: CallOptions): ClusterError | undefined {
  const error =
    findStringError('key', key) ?? findStringError('node', node) ?? findStringError('instanceId', instanceId);
  return error ?? (tags === undefined ? undefined : findStringMapError('tags', tags));
}

function findSelectError(select: unknown): ClusterError | undefined {
  if (typeof select === 'function' || (typeof select === 'string' && strategyNames.has(select))) return undefined;
  const names = strategies.filter((name) => name !== 'rendezvous').join(', ');
  return optionError('select', `give one of ${names}, or a function`, select);
}

function findStringError(option: string, value: unknown): ClusterError | undefined {
  return value === undefined || typeof value === 'string' ? undefined : optionError(option, 'give a string', value);
}
