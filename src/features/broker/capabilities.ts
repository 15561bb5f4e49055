/**
 * Checks the messages and wills of MQTT clients against the features that the broker's options disable (`qosMax`,
 * `retainAvailable`), and decides whether a client's permissions allow its will. A `Principal` is the authenticated
 * client with its permissions.
 */
import type { Principal } from '../../cluster/access/principal.ts';
import { isBridgeStateTopic } from '../../cluster/access/system-names.ts';
import type { MessageFields } from '../../io/mqtt/machine/message.ts';
import type { Properties, WillFields } from '../../io/mqtt/machine/packets.ts';
import { codes } from '../../io/mqtt/machine/reason-codes.ts';
import type { ClientReports } from './client-reports.ts';
import type { ResolvedBrokerLimits } from './options.ts';

/** The MQTT features that a broker can disable. */
type Capabilities = Pick<ResolvedBrokerLimits, 'qosMax' | 'retainAvailable'>;

/** The reason code and message with which a connection is closed or refused. */
export interface CapabilityError {
  readonly code: number;
  readonly why: string;
}

/**
 * Returns an error if a message or a will uses a feature that the broker has disabled (MQTT 5, 3.2.2.3.4 and
 * 3.2.2.3.5).
 */
export function findCapabilityError(
  { qos, retain }: Pick<MessageFields, 'qos' | 'retain'>,
  { qosMax, retainAvailable }: Capabilities,
): CapabilityError | undefined {
  if (qos > qosMax) return qosError;
  return retain && !retainAvailable ? retainError : undefined;
}

const qosError = { code: codes.qosUnsupported, why: 'its message or will has a QoS above qosMax' };
const retainError = {
  code: codes.retainUnsupported,
  why: 'its message or will is retained, and retainAvailable is false',
};

/** Returns the error with which a client is refused because of its will, if any. */
export function findWillError(
  will: WillFields,
  limits: Capabilities & Pick<ResolvedBrokerLimits, 'payloadBytesMax'>,
): CapabilityError | undefined {
  if (will.payload.length <= limits.payloadBytesMax) return findCapabilityError(will, limits);
  return { code: codes.tooLarge, why: 'the payload of its will is larger than payloadMax' };
}

/** Returns the CONNACK properties that announce the disabled features. */
export function capabilitiesToProperties({ qosMax, retainAvailable }: Capabilities): Properties {
  return { ...(qosMax < 2 && { qosMax }), ...(!retainAvailable && { retainAvailable: 0 }) };
}

/**
 * Decides whether a client's will is accepted (`keep`), is ignored (`drop`), or makes the broker refuse the connection.
 * If the client may not publish on the will's topic, the option `forbiddenWill` decides. The exception is the will with
 * which a mosquitto bridge reports its connection state: the bridge sets it by default, so it is only dropped.
 */
export function judgeWill(
  topic: string,
  principal: Principal,
  { forbiddenWill }: Pick<ResolvedBrokerLimits, 'forbiddenWill'>,
): 'keep' | 'drop' | 'refuse' {
  // A client that may not have a session is not trusted to leave messages behind.
  if (principal.allows('mqtt-publish', topic)) return principal.hasAny('mqtt-session') ? 'keep' : 'drop';
  return isBridgeStateTopic(topic) ? 'drop' : forbiddenWill;
}

/**
 * Checks a will again when its connection ends. Returns true, and reports it, if the will must be dropped.
 *
 * Only a client whose permissions are limited to certain devices is checked. Those devices can be selected by label,
 * and removing a label takes the permission away without disconnecting the client. Any other change of permissions
 * disconnects the client, which drops its will anyway. The will of a client with an external authorizer is not checked
 * again, because the cached decision on its topic has usually expired by now.
 */
export function dropWillIfForbidden({ connect: { will }, principal, clientId, context }: EndedClient): boolean {
  if (will === undefined || principal.scope.devices === undefined) return false;
  if (principal.allows('mqtt-publish', will.topic)) return false;
  context.reports.add('willsDropped', clientId, 'the device of its will has lost a label', will.topic);
  return true;
}

interface EndedClient {
  readonly connect: { readonly will: WillFields | undefined };
  readonly principal: Principal;
  readonly clientId: string;
  readonly context: { readonly reports: ClientReports };
}
