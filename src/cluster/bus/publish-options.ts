/** Reads the options that callers pass to the publish and request methods of the bus. */
import { optionError } from '../../base/option-checks.ts';
import { isRecord } from '../../config/field-errors.ts';
import type { PublishOptions } from './api.ts';
import { checkEventOptions } from './event-options.ts';

/** The default options. The shortcuts of the publisher compare by identity. */
export const noOptions: PublishOptions = Object.freeze({});

/**
 * Reads the options of a method that sends an event or request, so that receivers accept whatever it sends. Throws
 * `invalid-options`, or `too-large` beyond a limit of `base/limits.ts`.
 */
export function readEventOptions<Options extends PublishOptions>(
  declared: { read(method: string, options: unknown): Options },
  method: string,
  given: unknown,
): Options {
  const options = declared.read(method, given);
  checkEventOptions(options);
  return options;
}

/**
 * A shortcut for `readEventOptions` on the path of every event, which even `isResolved` would slow by half. It applies
 * to valid options that need no conversion, so that the caller's object can be passed on. Returns false for all others.
 */
export function checkPlainOptions(given: PublishOptions): boolean {
  if (!isRecord(given) || given.constructor !== Object) return false;
  for (const name in given) if (name !== 'key' && name !== 'headers' && name !== 'exceptGroups') return false;
  const { key, headers, exceptGroups } = given;
  if (key !== undefined && typeof key !== 'string') return false;
  if (headers !== undefined && !isRecord(headers)) return false;
  if (exceptGroups !== undefined && !Array.isArray(exceptGroups)) return false;
  checkEventOptions(given);
  return true;
}

/** Requires an iterable object. A string would be published character by character, which is always a mistake. */
export function checkValueList(values: unknown): void {
  if (typeof values === 'object' && values !== null && Symbol.iterator in values) return;
  throw optionError('values', 'give an array or another iterable of values', values);
}
