import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { PacketConnection } from '../../../io/mqtt/packet-owner.ts';
import { expectedAtStop } from '../../../base/expected-at-stop.ts';
import type { LimitedLog } from '../../../base/limited-log.ts';

/** The reason codes of MQTT 5, section 2.4, by the names that appear in logs. */
export const reasonCodes = {
  malformed: codes.malformed,
  'protocol-error': codes.protocolError,
  'version-unsupported': codes.versionUnsupported,
  'client-id-invalid': codes.clientIdInvalid,
  'bad-credentials': codes.badCredentials,
  'not-authorized': codes.notAuthorized,
  unavailable: codes.unavailable,
  busy: codes.busy,
  stopping: codes.stopping,
  'auth-method': codes.authMethod,
  'keep-alive': codes.keepAlive,
  'taken-over': codes.takenOver,
  'filter-invalid': codes.filterInvalid,
  'topic-invalid': codes.topicInvalid,
  'receive-maximum': codes.receiveMaximum,
  'topic-alias': codes.topicAlias,
  'too-large': codes.tooLarge,
  quota: codes.quota,
  'payload-invalid': codes.payloadInvalid,
  'shared-unsupported': 0x9e,
  'identifier-unsupported': 0xa1,
};

interface Refusal {
  readonly clientId: string;
  readonly code: number;
  readonly reason: string;
  readonly connack: Uint8Array | undefined;
}

/**
 * Counts and logs a refusal, and ends the connection. A transient refusal gets no CONNACK, because many clients never
 * reconnect after a negative one.
 */
export function refuseClient(
  { counters, log }: { readonly counters: Record<'refused' | 'postponed', number>; readonly log: LimitedLog },
  connection: PacketConnection,
  { clientId, code, reason, connack }: Refusal,
): void {
  const fields = { clientId, remote: connection.remote, reason };
  if (code === codes.unavailable || code === codes.busy) {
    counters.postponed += 1;
    log.warn('an MQTT client cannot be admitted now; it must connect again', expectedAtStop(fields));
  } else {
    counters.refused += 1;
    log.warn('an MQTT client was refused', fields);
    if (connack !== undefined) connection.send(connack);
  }
  connection.end();
}

/** Why the gateway refuses a request or closes a connection. */
export type MqttReason = keyof typeof reasonCodes;
