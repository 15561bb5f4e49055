/**
 * Helpers for item sources that user code hands over, such as file streams and generators. The receiver owns such a
 * source: it must close it and handle its errors, even if it never reads it.
 */

/** The part of a Node stream that is needed here. */
interface NodeStream {
  readonly errored?: unknown;
  on(event: 'error', listener: (error: unknown) => void): unknown;
  destroy(): void;
}

/**
 * Listens for the errors of a Node stream. Without a listener, an error before the first read, such as a missing file,
 * would crash the process. Does nothing for other sources, which report errors to their reader.
 */
export function listenForErrors(source: unknown, listener: (error: unknown) => void): void {
  if (!isNodeStream(source)) return;
  source.on('error', listener);
  // `error` is emitted only once, and that may already have happened.
  if (source.errored !== undefined && source.errored !== null) listener(source.errored);
}

/** Closes a source that nobody will read any more, whether or not reading has begun. Never throws. */
export function releaseSource(source: unknown): void {
  try {
    if (isNodeStream(source)) {
      source.on('error', ignore);
      source.destroy();
    } else if (hasMethod(source, 'getReader') && hasMethod(source, 'cancel')) {
      // A web stream. `cancel` rejects if a reader has locked the stream, but then that reader has closed it.
      ignoreRejection(source.cancel());
    } else if (hasMethod(source, 'next') && hasMethod(source, 'return')) {
      ignoreRejection(source.return());
    }
  } catch {
    // The source failed to close. Its reader is gone, so nobody can use the error.
  }
}

/** Ignores the outcome of user code that closes something, so that a failure does not become an unhandled rejection. */
export function ignoreRejection(closing: unknown): void {
  Promise.resolve(closing).catch(ignore);
}

function isNodeStream(source: unknown): source is NodeStream {
  return hasMethod(source, 'on') && hasMethod(source, 'destroy') && hasMethod(source, 'pipe');
}

function hasMethod<Name extends string>(value: unknown, name: Name): value is Readonly<Record<Name, () => unknown>> {
  return typeof value === 'object' && value !== null && typeof Reflect.get(value, name) === 'function';
}

function ignore(): void {
  // The callers have nobody to report the error to.
}
