import type { Clock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import type { RegistryBackend } from '../api/registry-backend.ts';

/** The dependencies that the parts of a `RegistryClient` share. */
export interface ClientContext {
  readonly backend: RegistryBackend;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Aborted with the error `stopped` when the client closes. */
  readonly stopped: AbortSignal;
}
