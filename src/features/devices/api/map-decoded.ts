import type { Decoded } from './device.ts';

/** Applies `map` to the result of a protocol's `decode`, without a promise if that result is none. */
export function mapDecoded<Result>(
  decoded: Decoded | Promise<Decoded>,
  map: (decoded: Decoded) => Result | Promise<Result>,
): Result | Promise<Result> {
  return decoded instanceof Promise ? decoded.then(map) : map(decoded);
}
