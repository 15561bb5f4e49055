import { optionError } from '../../../base/option-checks.ts';

/** The option that all built-in interceptors have. */
export interface MethodSelection {
  /** The methods that the interceptor is for: `service/method`, or `service/*` for all methods of a service. */
  readonly methods: readonly string[];
}

/** Returns a function that says whether a call is selected. Throws `invalid-options`. */
export function createMethodFilter(methods: unknown): (call: { service: string; method: string }) => boolean {
  if (!Array.isArray(methods) || methods.length === 0 || !methods.every(isMethodName)) {
    throw optionError('methods', "give a list such as ['shop/price', 'stock/*']", methods);
  }
  const names = new Set<unknown>(methods);
  return ({ service, method }) => names.has(`${service}/${method}`) || names.has(`${service}/*`);
}

function isMethodName(name: unknown): boolean {
  return typeof name === 'string' && /^[\w.-]+\/(?:[\w.-]+|\*)$/.test(name);
}
