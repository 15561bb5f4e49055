import { markAsMayHaveRun, ClusterError } from '../../base/errors.ts';

/**
 * Waits until a change that is already applied is durable. If that fails, the change may still take effect, so the
 * error marks the outcome as unknown.
 */
export function storedOrUnknown(stored: Promise<unknown>): Promise<unknown> {
  return stored.catch((error: unknown) => {
    throw markAsMayHaveRun(ClusterError.from(error, 'disk-failed'));
  });
}
