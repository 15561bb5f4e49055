/** The options of the methods of `node.files`. The inputs of the service are built from the same fields. */

import { boolean, callback, converted, count, duration, text } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';

/** A SHA-256 in upper or lower case, converted to lower case. */
export const sha256Field = converted(text({ pattern: /^[\da-fA-F]{64}$/, expected: '64 hexadecimal digits' }), (hex) =>
  hex.toLowerCase(),
);

export const putOptions = methodOptions({
  /** The expected SHA-256, in hexadecimal. Other content is refused. */
  sha256: sha256Field,
  /** The size, if it is known. A file that does not fit is then refused before its first byte is sent. */
  size: count({ min: 0 }),
  /**
   * Keeps an interrupted upload for an hour, and resumes an earlier one with this name and `sha256`, which is required.
   * The source must still begin with the first byte; bytes that the cluster already has are not sent again.
   */
  resume: boolean(),
  /** Called with the number of bytes that the cluster has stored. */
  onProgress: callback<(bytes: number) => void>(),
  /** Stops the upload. */
  signal: signal(),
});

export const getOptions = methodOptions({
  /** The position of the first byte to read. @defaultValue 0 */
  offset: count({ min: 0 }),
  /** The number of bytes to read. @defaultValue all up to the end */
  length: count({ min: 0 }),
  /** Fails with `conflict` if the file has a different SHA-256. Pass it with `offset` to resume a download. */
  sha256: sha256Field,
  /** Stops the download. */
  signal: signal(),
});

export const signOptions = methodOptions({
  /** How long the signed URL and its `ticket` are valid, from 1 s to 365 days. */
  expiresInMs: duration({ defaultValue: '1h', min: 1000, max: '365d' }),
});
