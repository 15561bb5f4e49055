import { callback, list, text } from '../../../config/kinds.ts';

/** The option that all built-in interceptors have. */
export const selectionFields = {
  /** The methods that the interceptor is for: `service/method`, or `service/*` for all methods of a service. */
  methods: list(text({ pattern: /^[\w.-]+\/(?:[\w.-]+|\*)$/, expected: "a name such as 'shop/price' or 'stock/*'" }), {
    min: 1,
    required: true,
  }),
};

/** The option of the interceptors that measure time. */
export const clockFields = {
  /** The clock, in milliseconds. Pass the node's clock in a simulation. @defaultValue `performance.now` */
  now: callback<() => number>(),
};

/** Returns a function that says whether a call is selected. */
export function createMethodFilter(methods: readonly string[]): (call: { service: string; method: string }) => boolean {
  const names = new Set(methods);
  return ({ service, method }) => names.has(`${service}/${method}`) || names.has(`${service}/*`);
}
