import { begun, ClusterError } from '../../base/errors.js';

/** Waits until a change that was made already is stored. If that fails, the change may still take effect, and the error says so. */
export function storedOrUnknown(stored: Promise<unknown>): Promise<unknown> {
  return stored.catch((error: unknown) => {
    throw begun(ClusterError.from(error, 'disk-failed'));
  });
}
