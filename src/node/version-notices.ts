import type { VersionMismatch } from '../cluster/bus/event-version.ts';
import type { HealthFinding } from '../host/node-health.ts';

/** Converts a version mismatch of typed events on this node to a notice of the health check `version`. */
export function mismatchToNotice({ event, published, subscribed }: VersionMismatch): HealthFinding {
  return {
    kind: 'notice',
    subject: `events ${event} ${published} at a receiver of version ${subscribed}`,
    message: `the receiver may not know all fields of version ${published}`,
    remedy: `deploy the receiver with version ${published} of the event`,
  };
}
