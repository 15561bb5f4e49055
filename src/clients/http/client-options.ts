/** The options that the HTTP client reads itself. Those that it sends on, the node checks with its own declarations. */
import { timeToText } from '../../base/date-text.ts';
import type { ClusterError } from '../../base/errors.ts';
import { isRecord } from '../../config/field-errors.ts';
import { keyLengthMax } from '../../cluster/rpc/call-fields.ts';
import { callback, duration, either, text } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';
import { findGivenDurationMs, findTimeMs } from '../../config/units.ts';

export const clientOptions = methodOptions({
  /** An API token, or that of a console without accounts. A function is called for each request. @defaultValue none */
  token: either([text({ min: 0 }), callback<() => string | Promise<string>>()], { expected: 'a string or a function' }),
  /**
   * The time until a request fails with `deadline-exceeded`. A request that a stopping node refuses is repeated within
   * this time.
   */
  timeoutMs: duration({ defaultValue: '10s', max: 0x7fff_ffff }),
});

export const workOptions = methodOptions({
  /** Stops taking tasks when aborted. `work` resolves when the running ones are settled. */
  signal: signal(),
  /** Receives the errors after which the worker continues, also those of the handler. @defaultValue process.emitWarning */
  onError: callback<(error: ClusterError) => void>(),
});

/** Writes the durations and times of options as the strings that the HTTP API takes. The `input` of a run is data. */
export function toSentOptions(options: object): object {
  return Object.fromEntries(
    Object.entries({ ...options }).map(([name, value]) => [name, name === 'input' ? value : toSentValue(value)]),
  );
}

function toSentValue(value: unknown): unknown {
  if (!isRecord(value)) return value;
  if (Object.getPrototypeOf(value) === Object.prototype) return toSentOptions(value);
  const [durationMs, timeMs] = [findGivenDurationMs(value), findTimeMs(value)];
  if (durationMs !== undefined) return `${Math.ceil(durationMs)}ms`;
  return timeMs === undefined ? value : timeToText(timeMs);
}

export const clientCallOptions = methodOptions({
  /** A repeated call with this key gets the response of the first. The cluster needs a registry. */
  idempotencyKey: text({
    max: keyLengthMax,
    // It must reach the console unchanged in an HTTP header.
    pattern: /^[!#-~](?:[ -~]*[!#-~])?$/,
    expected: `1 to ${keyLengthMax} ASCII characters, without spaces or quotes around them`,
  }),
  /** The time until the call fails with `deadline-exceeded`. @defaultValue the `timeout` of the client */
  timeoutMs: duration({ max: 0x7fff_ffff }),
  /** Cancels the call. */
  signal: signal(),
});
