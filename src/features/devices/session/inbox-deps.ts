import type { Revocations } from '../../../cluster/access/revocations.ts';
import type { Clock } from '../../../base/clock.ts';
import type { DeviceLogin, MessageOutcome } from '../api/device.ts';
import type { LoginResult } from '../directory/device-logins.ts';
import type { ClientCharges } from './client-charges.ts';
import type { DeviceCommands } from './device-commands.ts';
import type { DevicePublisher } from './device-publisher.ts';
import type { DirectoryRequestDeps } from './directory-requests.ts';
import type { SessionClient } from './session-client.ts';

/** Verifies that a client is the device that it claims to be, with a timeout. */
export type CheckLogin = (login: DeviceLogin, client: SessionClient) => Promise<LoginResult>;

/** Dependencies that all inboxes of a hub share. An inbox (`SessionInbox`) processes the messages of one client. */
export interface InboxDeps extends DirectoryRequestDeps {
  readonly clock: Clock;
  /** Yields to the event loop. Resolves in a separate callback, after the node has read its sockets. */
  readonly pause: () => Promise<void>;
  /** Each client must begin with a login. */
  readonly needsLogin: boolean;
  /** The clients belong to a broker, so they also use topics that belong to no device. */
  readonly isBroker: boolean;
  readonly commands: DeviceCommands;
  readonly publisher: DevicePublisher;
  /** Counts clients, devices and messages against the quotas of their logins. */
  readonly charges: ClientCharges;
  readonly login: CheckLogin | undefined;
  readonly revocations: Revocations;
  /** Counts and reports a message that was not accepted. Returns `outcome`. */
  readonly refuse: (client: SessionClient, topic: string, outcome: MessageOutcome, why: string) => MessageOutcome;
  readonly refuseLogin: (client: SessionClient, topic: string, why: string) => MessageOutcome;
}
