/** Validates the options that callers pass to the publish and request methods of the bus. */
import { waitMaxMs } from '../../base/limits.ts';
import { checkNumber, checkOptionNames, checkWord, optionError } from '../../base/option-checks.ts';
import type { ConfirmLevel, ConfirmOptions, PublishOptions } from './api.ts';
import type { BusRequestManyOptions, BusRequestOptions } from './event-bus.ts';
import { checkEventOptions, eventOptionNames } from './event-options.ts';
import type { PublishFromOptions } from './publish-from.ts';

/** The default options. The shortcuts of the publisher compare by identity. */
export const noOptions: PublishOptions = Object.freeze({});

/**
 * Validates the options of an event that is published on this node, so that receivers accept whatever it sends. Throws
 * `invalid-options`, or `too-large` beyond a limit of `base/limits.ts`.
 */
export function checkPublishOptions(options: PublishOptions): void {
  checkOptionNames(options, publishNames, 'publish');
  checkEventOptions(options);
}

/** Checks options that a hook changed. They may belong to a confirmed publish. */
export function checkHookedOptions(options: PublishOptions): void {
  checkOptionNames(options, confirmNames, 'publish');
  checkEventOptions(options);
}

export function checkRequestOptions(options: BusRequestOptions): void {
  checkOptionNames(options, requestNames, 'request');
  checkCommonRequestOptions(options);
}

export function checkRequestManyOptions(options: BusRequestManyOptions): void {
  checkOptionNames(options, requestManyNames, 'requestMany');
  const { stallMs, answersMax } = options;
  checkCommonRequestOptions(options);
  if (stallMs !== undefined) checkNumber('stallMs', stallMs, 0, waitMaxMs);
  if (answersMax !== undefined && !(typeof answersMax === 'number' && answersMax >= 1)) {
    throw optionError('answersMax', 'give a number of at least 1', answersMax);
  }
}

export function checkConfirmOptions(options: ConfirmOptions): void {
  checkOptionNames(options, confirmNames, 'publishConfirmed');
  const { level, timeoutMs } = options;
  if (level !== undefined) checkWord('level', level, levels);
  if (timeoutMs !== undefined) checkNumber('timeoutMs', timeoutMs, 0, waitMaxMs);
  checkEventOptions(options);
}

const commonRequestNames: readonly (keyof BusRequestOptions)[] = [...eventOptionNames, 'timeoutMs', 'signal', 'cancel'];
const publishNames: ReadonlySet<string> = new Set<keyof PublishOptions>(eventOptionNames);
const confirmNames: ReadonlySet<string> = new Set<keyof ConfirmOptions>([...eventOptionNames, 'level', 'timeoutMs']);
const requestNames: ReadonlySet<string> = new Set<keyof BusRequestOptions>(commonRequestNames);
const requestManyNames: ReadonlySet<string> = new Set<keyof BusRequestManyOptions>([
  ...commonRequestNames,
  'answersMax',
  'stallMs',
]);

const levels: ReadonlySet<string> = new Set<ConfirmLevel>(['written', 'delivered', 'handled']);

function checkCommonRequestOptions(options: BusRequestOptions): void {
  const { timeoutMs, signal } = options;
  const cancel: unknown = options.cancel;
  checkEventOptions(options);
  if (timeoutMs !== undefined) checkNumber('timeoutMs', timeoutMs, 0, waitMaxMs);
  if (signal !== undefined && !isAbortSignal(signal)) {
    throw optionError('signal', 'give an AbortSignal', signal);
  }
  if (cancel === undefined) return;
  // Callers often pass an AbortSignal as `cancel`; the error names the right option.
  if (typeof cancel !== 'object' || cancel === null || !('listen' in cancel)) {
    throw optionError('cancel', 'give a CancelToken here, or an AbortSignal as signal', cancel);
  }
}

/** True for AbortSignals of any realm, such as those that Jest gives to tests. */
function isAbortSignal(value: unknown): boolean {
  return typeof value === 'object' && value !== null && 'aborted' in value && 'addEventListener' in value;
}

/** Requires an iterable object. A string would be published character by character, which is always a mistake. */
export function checkValueList(values: unknown): void {
  if (typeof values === 'object' && values !== null && Symbol.iterator in values) return;
  throw optionError('values', 'give an array or another iterable of values', values);
}

/** Extracts the options that apply to each event of `publishFrom`. */
export function toPublishOptions(options: PublishFromOptions): PublishOptions {
  const { key, headers, ttlMs, exceptGroups } = options;
  return {
    ...(key === undefined ? {} : { key }),
    ...(headers === undefined ? {} : { headers }),
    ...(ttlMs === undefined ? {} : { ttlMs }),
    ...(exceptGroups === undefined ? {} : { exceptGroups }),
  };
}
