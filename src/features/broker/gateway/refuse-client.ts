import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { PacketConnection } from '../../../io/mqtt/packet-owner.ts';
import { expectedAtStop } from '../../../base/expected-at-stop.ts';
import type { LimitedLog } from '../../../base/limited-log.ts';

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
