import type { VersionMismatch } from '../cluster/bus/event-version.ts';
import type { VersionFallback } from '../cluster/rpc/calling/version-fallbacks.ts';
import type { HealthFinding } from '../host/node-health.ts';

/** Converts a version fallback of this node's calls to a notice of the health check `version`. */
export function fallbackToNotice({ service, expected, served }: VersionFallback): HealthFinding {
  return {
    kind: 'notice',
    subject: `calls of ${service} ${expected} to version ${served}`,
    message: `version ${served} has received calls of version ${expected}, and may drop their new fields`,
    remedy: `upgrade the instances of version ${served}, or set rpc.strictVersions to fail such calls`,
  };
}

/** Converts a version mismatch of typed events on this node to a notice of the health check `version`. */
export function mismatchToNotice({ event, published, subscribed }: VersionMismatch): HealthFinding {
  return {
    kind: 'notice',
    subject: `events ${event} ${published} at a receiver of version ${subscribed}`,
    message: `the receiver may not know all fields of version ${published}`,
    remedy: `deploy the receiver with version ${published} of the event`,
  };
}
