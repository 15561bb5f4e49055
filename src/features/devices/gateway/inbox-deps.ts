import type { Revocations } from '../../../cluster/access/revocations.ts';
import type { Clock } from '../../../base/clock.ts';
import type { DeviceClient, DeviceLogin, MessageOutcome } from '../api/device.ts';
import type { ClientCharges } from '../session/client-charges.ts';
import type { DeviceCommands } from '../session/device-commands.ts';
import type { DevicePublisher } from '../session/device-publisher.ts';
import type { DirectoryRequestDeps } from '../session/directory-requests.ts';
import type { GuardedProtocol } from './guarded-protocol.ts';

/**
 * Verifies that a client is the device that it claims to be, with a timeout. Resolves with the reason for a refusal, or
 * `undefined`.
 */
export type CheckLogin = (login: DeviceLogin, client: DeviceClient) => Promise<string | undefined>;

/** Dependencies that all inboxes of a gateway share. An inbox (`DeviceInbox`) processes the messages of one client. */
export interface InboxDeps extends DirectoryRequestDeps {
  readonly protocol: GuardedProtocol;
  readonly clock: Clock;
  /** Yields to the event loop. Resolves in a separate callback, after the node has read its sockets. */
  readonly pause: () => Promise<void>;
  /** The protocol requires each connection to begin with a login message. */
  readonly needsLogin: boolean;
  /** The clients belong to a broker, so they also use topics that belong to no device. */
  readonly isBroker: boolean;
  readonly commands: DeviceCommands;
  readonly publisher: DevicePublisher;
  /** Counts clients, devices and messages against the quotas of their logins. */
  readonly charges: ClientCharges;
  readonly login: CheckLogin | undefined;
  readonly revocations: Revocations;
  readonly onResponseFailed: (client: DeviceClient, error: unknown) => void;
  /** Counts and reports a message that was not accepted. Returns `outcome`. */
  readonly refuse: (client: DeviceClient, topic: string, outcome: MessageOutcome, why: string) => MessageOutcome;
}
