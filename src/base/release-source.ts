/**
 * Sources of items that a program hands over, such as files and generators. They belong to the receiver from then on: it closes them and takes
 * their errors, whether it has read them or not.
 */

/** The part of a Node stream that is needed here. */
interface NodeStream {
  readonly errored?: unknown;
  on(event: 'error', listener: (error: unknown) => void): unknown;
  destroy(): void;
}

/**
 * Listens to the errors of a Node stream, which otherwise end the process when they come before the first read, as for a file that does not
 * exist. Does nothing for other sources: they report errors to their reader.
 */
export function hearErrors(source: unknown, listener: (error: unknown) => void): void {
  if (!isNodeStream(source)) return;
  source.on('error', listener);
  // `error` comes only once, and may have come before.
  if (source.errored !== undefined && source.errored !== null) listener(source.errored);
}

/** Closes a source that nobody will read any more, whether or not reading has begun. Never throws. */
export function releaseSource(source: unknown): void {
  try {
    if (isNodeStream(source)) {
      source.on('error', ignore);
      source.destroy();
    } else if (has(source, 'getReader') && has(source, 'cancel')) {
      // A web stream; it refuses when its reader holds it, who then has closed it.
      settle(source.cancel());
    } else if (has(source, 'next') && has(source, 'return')) {
      settle(source.return());
    }
  } catch {
    // The source failed to close. Its reader is gone, so nobody can use the error.
  }
}

/** Runs user code that closes something. What it throws, now or later, has no reader any more. */
export function settle(closing: unknown): void {
  Promise.resolve(closing).catch(ignore);
}

function isNodeStream(source: unknown): source is NodeStream {
  return has(source, 'on') && has(source, 'destroy') && has(source, 'pipe');
}

function has<Name extends string>(value: unknown, name: Name): value is Readonly<Record<Name, () => unknown>> {
  return typeof value === 'object' && value !== null && typeof Reflect.get(value, name) === 'function';
}

function ignore(): void {
  // See the callers.
}
