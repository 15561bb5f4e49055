import type { Revocations } from '../../../cluster/access/revocations.js';
import type { Clock } from '../../../core/clock.js';
import type { DeviceClient, DeviceLogin, MessageOutcome, Sessions } from '../api/device.js';
import type { Products } from '../api/node-products.js';
import type { GatewayHost } from '../directory/gateway-host.js';
import type { ClientShares } from './client-shares.js';
import type { DeviceCommands } from './device-commands.js';
import type { DevicePublisher } from './device-publisher.js';
import type { AskDirectory } from './directory-questions.js';
import type { GatewayCounters } from './gateway-counters.js';
import type { GuardedProtocol } from './guarded-protocol.js';
import type { OnlineDevices } from './online-devices.js';

/** Checks a client's claim to be a device, within a limited time. Resolves with the reason of a refusal, or `undefined`. */
export type CheckLogin = (login: DeviceLogin, client: DeviceClient) => Promise<string | undefined>;

/** What the inboxes of a gateway share. */
export interface InboxDeps {
  readonly protocol: GuardedProtocol;
  readonly clock: Clock;
  /** Resolves in a callback of its own, after the node has read its sockets. */
  readonly pause: () => Promise<void>;
  readonly needsLogin: boolean;
  readonly isShared: boolean;
  /** The topics of the protocol may also be ordinary topics of a broker. */
  readonly hasPlainTopics: boolean;
  readonly host: GatewayHost;
  readonly products: Products | undefined;
  readonly sessions: Sessions;
  readonly devices: OnlineDevices;
  readonly commands: DeviceCommands;
  readonly publisher: DevicePublisher;
  readonly counters: GatewayCounters;
  readonly shares: ClientShares;
  readonly login: CheckLogin | undefined;
  readonly ask?: AskDirectory | undefined;
  readonly revocations: Revocations;
  readonly onAnswerFailed: (client: DeviceClient, error: unknown) => void;
  /** Counts and reports a message that was not accepted; returns `outcome`. */
  readonly refuse: (client: DeviceClient, topic: string, outcome: MessageOutcome, why: string) => MessageOutcome;
}
